"""A drain is not done while a replica that it has stopped may still need the image of the node."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import node_view
from controlplane.state.tables import Task
from orb.ids import NodeName
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import FailureAction, Priority, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.api.looks import a_look
from tests.api.test_drained_databases import drain
from tests.factories import a_service_spec, a_task_spec, joining, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_several_folders import release

WEB = a_service_spec(replicas=1, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
SIDE = joining("side", "web", replicas=1)
BIG = replace(WEB, task=a_task_spec(needs=some_resources(cpus=40)))


def started(nodes: int = 2) -> tuple[Real, NodeName]:
    toy = Real(nodes=nodes)
    release(toy, WEB)
    return toy, NodeName(toy.where("web/1")[0])


def seen(toy: Real, name: NodeName) -> tuple[int, tuple[str, ...]]:
    view = node_view(replace(a_look(toy.state), now=toy.now), toy.state.nodes[name])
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


def test_it_does_not_wait_for_the_sidecar_of_a_service_without_replicas() -> None:
    toy, own = started()
    release(toy, WEB, SIDE)
    release(toy, replace(WEB, replicas=0), SIDE)
    toy.set_availability(own, Availability.DRAINING)
    assert (seen(toy, own), toy.living()) == ((0, ()), ["side/1@None r2 NEW"])


def test_it_waits_for_the_sidecar_of_a_service_that_has_pulled_for_long() -> None:
    toy, own = started()
    release(toy, WEB, SIDE)
    toy.behaviour = pulls
    toy.set_availability(own, Availability.DRAINING)
    toy.run(60, step_ms=1_000)
    toy.behaviour = lambda task: pulls(task) if task.replica.service == "side" else None
    toy.run(60, step_ms=1_000)
    assert seen(toy, own) == (1, ("shop.side/1",))


class SlowWeb(Real):
    """The tasks of `web` take 30 s to stop."""

    def _step(self, task: Task) -> Report | None:
        if task.replica.service == "web" and not task.wanted:
            if task.state is not TaskState.STOPPING:
                return Report(task=task.id, state=TaskState.STOPPING)
            if self.now - task.since < 30_000:
                return None
        return super()._step(task)


def test_a_sidecar_that_waits_for_a_slow_stop_is_no_obstacle() -> None:
    toy = SlowWeb(nodes=2)
    release(toy, WEB, SIDE)
    own = NodeName(toy.where("web/1")[0])
    toy.set_availability(own, Availability.DRAINING)
    for _ in range(12):
        toy.run(5, step_ms=5_000)
        look = replace(a_look(toy.state), now=toy.now)
        look = replace(look, pending=dict.fromkeys(toy.state.unplaced, "why"))
        assert not node_view(look, toy.state.nodes[own]).obstacles
    assert seen(toy, own) == (0, ())


def test_it_does_not_wait_for_a_replica_that_was_preempted_before() -> None:
    toy, low = Real(nodes=2), replace(BIG, priority=Priority.LOW, replicas=2)
    release(toy, low)
    release(toy, low, replace(BIG, name="api", priority=Priority.HIGH))
    own = NodeName(toy.where("api/1")[0])
    toy.set_availability(own, Availability.DRAINING)
    toy.run(30, step_ms=1_000)
    assert (seen(toy, own), toy.where("web/1"), toy.where("web/2")) == ((0, ()), ["-"], ["-"])


def test_it_says_if_a_replica_that_it_has_stopped_finds_no_node() -> None:
    toy, own = started()
    toy.behaviour = pulls
    toy.set_availability(own, Availability.DRAINING)
    toy.run(3)
    toy.silent = [name for name in toy.state.nodes if name != own]
    toy.run(200, step_ms=2_000)
    look = replace(a_look(toy.state), now=toy.now, pending=dict.fromkeys(toy.state.unplaced, "why"))
    view = node_view(look, toy.state.nodes[own])
    assert (view.tasks, view.obstacles) == (1, ("no other node takes web/1: why",))


def test_it_waits_for_the_old_version_in_a_paused_release() -> None:
    toy, _ = started()
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    update = replace(WEB.update, failure_action=FailureAction.PAUSE)
    bad = replace(WEB, task=a_task_spec(image="app:v2"), update=update)
    assert release(toy, bad) is ReleaseStatus.PAUSED
    own = NodeName(toy.where("web/1")[0])
    usual, toy.behaviour = toy.behaviour, pulls
    toy.set_availability(own, Availability.DRAINING)
    toy.run(60, step_ms=1_000)
    assert seen(toy, own) == (1, ("shop.web/1",))
    toy.behaviour = usual
    assert drain(toy, own) == ()


def test_it_waits_for_a_sidecar_that_is_preempted_before_it_has_run_on_its_new_node() -> None:
    toy, large = Real(nodes=2), replace(SIDE.task, reservations=BIG.task.reservations)
    services = [replace(one, priority=Priority.LOW) for one in (WEB, replace(SIDE, task=large))]
    release(toy, *services)
    own, usual = NodeName(toy.where("web/1")[0]), toy.behaviour
    toy.behaviour = lambda task: pulls(task) if task.replica.service == "side" else usual(task)
    toy.set_availability(own, Availability.DRAINING)
    toy.run(20, step_ms=1_000)
    release(toy, *services, replace(BIG, name="api", priority=Priority.HIGH))
    toy.run(120, step_ms=1_000)
    assert seen(toy, own) == (1, ("shop.side/1",))


@pytest.mark.parametrize("order", [UpdateOrder.START_FIRST, UpdateOrder.STOP_FIRST])
@pytest.mark.parametrize("joins", ["web", "vpn"])
@pytest.mark.parametrize("has_run", [False, True])
def test_it_waits_for_a_sidecar_that_is_preempted_before_it_is_ready(
    *, order: UpdateOrder, joins: str, has_run: bool
) -> None:
    def starts(task: Task) -> Report | None:
        runs = Report(task=task.id, state=TaskState.RUNNING, started_at=task.created_at)
        is_slow = task.replica.service == "side" and task.node != own
        return (runs if has_run else pulls(task)) if is_slow else None

    toy, side = Real(nodes=2), replace(joining("side", joins, replicas=1), update=WEB.update)
    side = replace(side, task=replace(side.task, reservations=BIG.task.reservations))
    web, vpn = replace(WEB, update=UpdateConfig(order=order)), joining("vpn", "web", replicas=1)
    services = [replace(one, priority=Priority.LOW) for one in (web, vpn, side)]
    release(toy, *services)
    own, toy.behaviour = NodeName(toy.where("web/1")[0]), starts
    toy.set_availability(own, Availability.DRAINING)
    toy.run(20, step_ms=1_000)
    toy.stops_slowly = True
    toy.apply_app(*services, replace(BIG, name="api", priority=Priority.HIGH))
    for _ in range(30):
        toy.run(2, step_ms=2_000)
        assert seen(toy, own) == (1, ("shop.side/1",))
