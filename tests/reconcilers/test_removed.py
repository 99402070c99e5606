"""Services that a release removes: they serve until it is done, and it never waits for them."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.joined_containers import joiners
from controlplane.state.commands import StopTasks
from controlplane.state.tables import Task
from orb.ids import Millis, TaskId
from orb.lifecycle import ReleaseStatus
from orb.spec import Placement, ServiceSpec
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import (
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    a_volume,
    joining,
)
from tests.reconcilers.seeing import seen_by
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_joiners import Real, newest

WEB = a_service_spec("web", replicas=1)


def on(node: str, spec: ServiceSpec) -> ServiceSpec:
    placement = Placement(constraints=(f"node.name == {node}",))
    return replace(spec, task=replace(spec.task, placement=placement))


def with_data(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, mounts=(a_volume(),))
    return replace(spec, task=replace(spec.task, container=container))


def test_its_data_hold_nobody_on_their_node() -> None:
    cluster = Real(nodes=2)
    cluster.apply_app(on("n2", WEB), with_data(joining("side", "web", replicas=1)))
    cluster.run(20)
    cluster.apply_app(on("n1", WEB))
    cluster.run(60)
    assert cluster.living() == ["web/1@n1 r2 RUNNING"]
    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_its_old_task_stops_if_there_is_no_room_for_it_beside_the_new_version() -> None:
    web, side = a_service("web", spec=WEB, release=2, revision=2), joining(replicas=1)
    old, waiting = a_task(3, "side/1", node="n1"), a_task(4, "side/1")
    state = a_state_with(
        a_node("n1"),
        web,
        a_service("side", spec=side),
        *(a_task(number, "web/1", node="n1", revision=number) for number in (1, 2)),
        replace(old, beside=(TaskId(1),)),
        waiting,
    )
    assert seen_by(joiners, state) == []
    (app,) = state.apps.values()
    state.apps[app.key] = replace(app, outgoing=("side",))
    why = "no room beside web/1, and the release removes it"
    assert seen_by(joiners, state) == [StopTasks(tasks=(old.id,), reason=why)]


def test_data_that_an_older_version_never_had_hold_nobody() -> None:
    """The task that runs has no volume yet, so its node has none of the data."""
    cluster = Real(nodes=2)
    side = joining("side", "web", replicas=1)
    cluster.apply_app(on("n2", WEB), side)
    cluster.run(20)
    cluster.apply_app(on("n1", WEB), with_data(side))
    cluster.run(90)
    assert newest(cluster, "side/1").node == "n1"
    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_a_version_that_never_served_is_not_tried_again_once_its_service_is_removed() -> None:
    """No release of the app was ever done, so there is no good version to return to."""
    toy = Toy(behaviour=lambda task: failed(task) if "crash" in image_of(toy, task) else None)
    late = a_service_spec("late", replicas=1, image="crash:v1")
    toy.apply_app(WEB, late)
    toy.run(20)
    toy.apply_app(a_service_spec("web", replicas=1, image="crash:v2"), late)
    toy.run(1)
    toy.apply_app(late)
    toy.run(1)
    made = [task.id for task in toy.state.tasks.values() if task.replica.service == "web"]
    toy.run(60)
    tasks = [task for task in toy.state.tasks.values() if task.replica.service == "web"]
    assert [task.id for task in tasks if task.id not in made] == []
    assert [task.revision for task in tasks if task.wanted and task.ready] == [1]


def image_of(toy: Toy, task: Task) -> str:
    return toy.state.spec_of(task).container.image


def test_a_removed_service_frees_a_volume_that_only_its_older_tasks_have() -> None:
    def fails(task: Task) -> Report | None:
        return failed(task) if task.revision == 2 else None

    toy = Toy(nodes=1, behaviour=fails)
    toy.apply_app(a_service_spec(replicas=2, mounts=(a_volume("x"),)))
    toy.run(1)
    toy.apply_app(a_service_spec(replicas=2, mounts=(a_volume("y"),)))
    toy.run(8)
    assert toy.living() == ["web/2@n1 r1 RUNNING"]
    toy.apply_app(a_service_spec("db", replicas=1, mounts=(a_volume("x"),)))
    toy.run(60)
    assert toy.living() == ["db/1@n1 r3 RUNNING"]
    assert toy.release()[1] is ReleaseStatus.DONE


@pytest.mark.parametrize("steps", [(), (50, 100)], ids=["at once", "in steps"])
def test_its_old_task_stops_if_it_fails_beside_the_new_version(steps: tuple[int, ...]) -> None:
    """The new version listens on the port of the sidecar, for example."""
    cluster = Real(nodes=1)
    cluster.apply_app(WEB, joining("side", "web", replicas=1))
    cluster.run(20)
    old, side = newest(cluster, "web/1"), newest(cluster, "side/1")
    cluster.behaviour = lambda task: failed(task) if task.beside not in {(), (old.id,)} else None
    new = a_service_spec("web", replicas=1, image="app:v2")
    cluster.apply_app(replace(new, rollout=RolloutSpec(steps=steps, bake_ms=Millis(30_000))))
    cluster.run(20 if steps else 0)
    assert cluster.state.tasks[side.id].wanted  # the old version still gets requests
    cluster.run(90)
    assert cluster.living() == ["web/1@n1 r2 RUNNING"]
    assert cluster.release() == (2, ReleaseStatus.DONE, "")
