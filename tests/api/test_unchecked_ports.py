"""`plan` and `apply` say if a host name gets a port that the service does not declare."""

from dataclasses import replace

import pytest

from controlplane.api.changes import Changes
from orb.clock import SystemClock
from orb.spec import Ingress, Port, ServiceSpec
from tests.api.test_majorities import Server
from tests.api.test_replaced_data import request, said
from tests.factories import a_service_spec
from tests.reconcilers.test_joiners import Real

WARNING = (
    "warning: requests for shop.test/ go to port 8001 of web from now on, which is not in its "
    "`ports` or `expose`. They fail if nothing listens there"
)


def web(port: int) -> ServiceSpec:
    spec = a_service_spec(replicas=1)
    task = replace(spec.task, ports=(Port(target=8000),))
    return replace(spec, task=task, ingress=(Ingress(host="shop.test", port=port, tls="off"),))


@pytest.mark.parametrize(
    ("old", "new", "expected"), [(0, 8001, [WARNING]), (0, 8000, []), (8001, 8001, []), (81, 0, [])]
)
async def test_another_port_of_a_host_name(old: int, new: int, expected: list[str]) -> None:
    server = Server(Real(nodes=1))
    await Changes(server, server, SystemClock()).apply(request(web(old)), "ann", "")
    server.toy.run(60, step_ms=2_000)
    assert await said(server, web(new)) == expected


async def test_the_same_port_moves_from_expose_to_the_rule() -> None:
    server, new = Server(Real(nodes=1)), web(8000)
    await Changes(server, server, SystemClock()).apply(request(web(0)), "ann", "")
    server.toy.run(60, step_ms=2_000)
    assert await said(server, replace(new, task=replace(new.task, ports=()))) == []
