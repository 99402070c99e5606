"""A drain is not done while a replica that it has stopped may still need the image of the node."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import node_view
from controlplane.state.tables import Task
from orb.ids import NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import UpdateConfig, UpdateOrder
from orb.work import Report
from tests.api.looks import a_look
from tests.api.test_drained_databases import drain
from tests.factories import a_service_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_several_folders import release

WEB = a_service_spec(replicas=1, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))


def started(nodes: int = 2) -> tuple[Real, NodeName]:
    toy = Real(nodes=nodes)
    release(toy, WEB)
    return toy, NodeName(toy.where("web/1")[0])


def seen(toy: Real, name: NodeName) -> tuple[int, tuple[str, ...]]:
    view = node_view(a_look(toy.state), toy.state.nodes[name])
    return view.tasks, view.moving


def pulls(task: Task) -> Report:
    return Report(task=task.id, state=TaskState.PREPARING)


def test_it_waits_for_the_pull() -> None:
    toy, own = started()
    usual, toy.behaviour = toy.behaviour, pulls
    toy.set_availability(own, Availability.DRAINING)
    toy.run(60, step_ms=1_000)
    assert seen(toy, own) == (1, ("shop.web/1",))
    toy.behaviour = usual
    assert (drain(toy, own), seen(toy, own)) == ((), (0, ()))


def test_it_does_not_wait_for_a_replica_that_is_no_longer_wanted() -> None:
    toy, own = started()
    toy.behaviour = pulls
    toy.set_availability(own, Availability.DRAINING)
    toy.run(5, step_ms=1_000)
    release(toy, replace(WEB, replicas=0))
    assert seen(toy, own) == (0, ())


@pytest.mark.parametrize("nodes", [2, 3, 9])
def test_it_fails_if_no_other_node_gets_the_image(nodes: int) -> None:
    toy, own = started(nodes)
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.FAILED, image_missing=True, message="no room"
    )
    why = (
        "shop.web/1 is down: it has stopped there, and cannot start on another node: no room. "
        f"`orbctl uncordon {own}` lets it return"
    )
    assert drain(toy, own) == (why,)
    toy.run(600, step_ms=2_000)
    assert drain(toy, own) == (why,)
