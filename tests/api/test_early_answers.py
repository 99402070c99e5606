"""HAProxy 2 loses the results of some gRPC calls, which `apply` says once."""

from dataclasses import replace

import pytest

from controlplane.api.spec_notes import notes_on_spec
from controlplane.state.commands import RegisterNode
from orb.spec import Port
from tests.factories import a_service_spec, a_task_spec, an_app_spec, some_facts
from tests.reconcilers.join_histories import SHOP
from tests.reconcilers.test_joiners import Real

WARNING = (
    "warning: n2 has HAProxy 2, which cancels a gRPC call if web ends it before the client has "
    "finished sending, and counts an error. For client streams and large calls, install HAProxy 3.2"
)


@pytest.mark.parametrize(
    ("version", "http2", "said"), [("2.6", True, (WARNING,)), ("2.6", False, ()), ("3.2", True, ())]
)
def test_the_first_port_for_calls_gets_a_warning(version, http2, said):
    toy, web = Real(), a_service_spec(task=a_task_spec(ports=(Port(target=80, http2=http2),)))
    toy.do(RegisterNode(facts=replace(some_facts("n2"), proxy=f"haproxy {version}")))
    assert notes_on_spec(toy.state, SHOP, an_app_spec(web)) == said
    toy.apply_app(web)
    assert notes_on_spec(toy.state, SHOP, an_app_spec(web)) == ()
