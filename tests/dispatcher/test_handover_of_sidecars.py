"""A sidecar may serve the port of the task that it joins, so it waits for that task's requests."""

from dataclasses import replace

from controlplane.state import indexes
from orb.ids import TaskId
from orb.lifecycle import Desired, TaskState
from tests.dispatcher.test_handover import GRACE_MS, Scene
from tests.dispatcher.traffic_scene import move, proxied, serving
from tests.factories import NOW, a_service, a_state_with, a_task, joining


def with_sidecars(replicas: int, *more: tuple[int, int]) -> Scene:
    """Tasks 1, 2, … of `web` with the sidecars 11, 12, …, and *more* as (sidecar, web)."""
    numbers = range(1, replicas + 1)
    sidecars = (
        replace(a_task(task, f"side/{web}", node="n1"), beside=(TaskId(web),), served_since=NOW)
        for task, web in (*((10 + number, number) for number in numbers), *more)
    )
    web = replace(a_service("web", replicas=replicas), place=2)
    side = replace(a_service("side", spec=joining(replicas=replicas)), place=3)
    scene = Scene(a_state_with(web, side, proxied("n1"), *map(serving, numbers), *sidecars))
    scene.connect("n1")
    scene.say("n1", 100)
    return scene


def test_a_sidecar_stops_when_its_replica_has_left_the_route_and_has_answered() -> None:
    scene = with_sidecars(2)
    assert scene.stop(11)
    assert scene.released() == []
    scene.say("n1", 101, settled=100, busy=(1,))
    assert scene.released() == []
    scene.say("n1", 101)
    assert scene.released() == [11]


def test_it_waits_no_longer_than_its_grace_period() -> None:
    scene = with_sidecars(2)
    scene.stop(11)
    scene.say("n1", 101, settled=100, busy=(1,))
    assert [scene.released(after) for after in (0, GRACE_MS - 1, 1)] == [[], [], [11]]


def test_it_waits_for_a_task_that_stops_with_it() -> None:
    scene = with_sidecars(2)
    move(scene.state, 1, desired=Desired.STOP)
    scene.stop(11)
    scene.say("n1", 102, settled=100, busy=(1,))
    assert scene.released() == []
    scene.say("n1", 102)
    assert scene.released() == [11]


def test_it_does_not_wait_for_a_replica_that_stays_in_the_route() -> None:
    scene = with_sidecars(1)
    scene.say("n1", 99, settled=98, busy=(1,))
    scene.stop(11)
    assert scene.released() == [11]


def test_it_does_not_keep_the_port_from_a_successor_that_runs_already() -> None:
    scene = with_sidecars(2, (21, 1))
    move(scene.state, 1, ready=False)
    assert not scene.stop(11)


def test_it_is_told_to_stop_if_a_successor_waits_for_its_room() -> None:
    scene = with_sidecars(2)
    assert scene.stop(11)
    successor = replace(a_task(21, "side/1", node=None), state=TaskState.NEW, beside=(TaskId(1),))
    indexes.put_task(scene.state, successor)
    assert [scene.released(), scene.released()] == [[11], []]
    assert not scene.handover.holds(scene.state.tasks[TaskId(11)])


def test_it_waits_under_a_new_leader_too() -> None:
    before = with_sidecars(2)
    before.stop(11)
    scene = Scene(before.state)
    scene.connect("n1")
    assert scene.handover.holds(scene.state.tasks[TaskId(11)])
    scene.say("n1", 101, settled=100, busy=(1,))
    assert scene.released() == []
    scene.say("n1", 101)
    assert scene.released() == [11]
