"""A plan says if a global service would run on no node."""

from dataclasses import replace

import pytest

from orb.spec import Mode, Placement, UpdateConfig, UpdateOrder
from tests.factories import a_service_spec
from tests.rehearse.test_play import a_toy, applied, planned


@pytest.mark.parametrize("order", [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST])
def test_a_constraint_that_no_node_meets_holds_up_a_global_service(order: UpdateOrder) -> None:
    spec = a_service_spec(mode=Mode.GLOBAL, update=UpdateConfig(order=order))
    placement = Placement(constraints=("node.labels.typo == 1",))
    nowhere = replace(spec, task=replace(spec.task, placement=placement))
    toy = a_toy(spec)
    plan = planned(toy, applied(nowhere))
    assert (plan.down, plan.notes) == ((), ("the release would not finish in the present state",))


def test_a_global_job_that_no_node_suits_is_stopped() -> None:
    spec = a_service_spec(mode=Mode.GLOBAL)
    task = replace(spec.task, placement=Placement(constraints=("node.labels.typo == 1",)))
    nowhere = replace(spec, task=task, mode=Mode.GLOBAL_JOB)
    toy = a_toy(spec)
    assert planned(toy, applied(nowhere)).down == (
        "web: no node meets its `placement`, so all its replicas stop",
    )
    toy.apply_app(nowhere)
    toy.run(60)
    assert planned(toy, applied(nowhere, a_service_spec("api"))).down == ()
