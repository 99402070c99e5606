"""After a restore, a replica may have data on a node that has not connected yet."""

from dataclasses import replace

import pytest

from controlplane.autoscale.load import Workload
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.state.choices import ChooseReplicas
from controlplane.state.view import View
from orb.autoscale import Autoscale
from tests.factories import a_service_key
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_return_to_own_volume import service

WEB = a_service_key()


@pytest.mark.parametrize(
    ("volumes", "has_had", "why", "chosen"),
    [
        (["data"], 1, "waits", []),
        (["data"], 2, "waits", [2]),
        (["data"], 3, "waits", [3]),
        (["data"], 1, "", [3]),
        ([], 1, "waits", [3]),
    ],
)
def test_only_replicas_whose_data_is_known_are_added(volumes, has_had, why, chosen):
    toy = Real()
    scales = Autoscale(least=1, most=3, requests=10)
    toy.apply_app(replace(service("web", *volumes), replicas=has_had, autoscale=scales))
    toy.run(20, 2_000)
    if has_had > 1:
        toy.do(ChooseReplicas(service=WEB, old=has_had, new=1))
    toy.run(20, 2_000)
    view = View(state=toy.state, workloads={WEB: Workload(least=3)}, why_data_waits=why)
    assert [one.new for one in autoscale(look(view, toy.now))] == chosen
