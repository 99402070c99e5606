"""A replica that stops first moves only if it can start again, whatever ties its sidecar."""

from dataclasses import replace

import pytest

from controlplane.state.tables import Task
from orb.ids import Millis, TaskId
from orb.lifecycle import Availability
from orb.spec import Condition, Dependency, FailureAction, Mode, RestartCondition, RestartPolicy
from orb.work import Report
from tests.factories import a_service_spec, joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_mixed_runtimes import STOPS_FIRST, on

WEB = a_service_spec(replicas=1, update=STOPS_FIRST)
PINNED = joining(replicas=1, placement=on("n1"))
FREE = joining(replicas=1)
ONE_ATTEMPT = RestartPolicy(attempts_max=1)


def running(cluster: Real) -> list[str]:
    return [task.removesuffix(" RUNNING") for task in cluster.living() if task.endswith("RUNNING")]


def with_crashed_sidecar(policy: RestartPolicy) -> Real:
    def behaviour(task: Task) -> Report | None:
        return failed(task) if task.replica.service == "side" else None

    cluster = Real(nodes=2)
    cluster.apply_app(WEB, replace(PINNED, restart=policy))
    cluster.run(10)
    cluster.behaviour = behaviour
    cluster.run(30)
    return cluster


@pytest.mark.parametrize("condition", list(RestartCondition))
def test_a_drain_moves_a_replica_whose_sidecar_has_no_attempt_left(
    condition: RestartCondition,
) -> None:
    cluster = with_crashed_sidecar(replace(ONE_ATTEMPT, condition=condition))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30)
    assert cluster.living() == ["web/1@n2 r1 RUNNING"]


def test_a_release_moves_a_replica_whose_sidecar_has_no_attempt_left() -> None:
    cluster = with_crashed_sidecar(ONE_ATTEMPT)
    moved = a_service_spec(replicas=1, update=STOPS_FIRST, placement=on("n2"))
    cluster.apply_app(moved, replace(PINNED, restart=ONE_ATTEMPT))
    cluster.run(30)
    assert cluster.living() == ["web/1@n2 r2 RUNNING"]


def test_a_drain_keeps_a_replica_whose_sidecar_returns_after_its_window() -> None:
    cluster = with_crashed_sidecar(replace(ONE_ATTEMPT, window_ms=Millis(600_000)))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30)
    assert running(cluster) == ["web/1@n1 r1"]


def with_pinned_sidecar() -> Real:
    cluster = Real(nodes=2)
    cluster.apply_app(WEB, PINNED)
    cluster.run(10)
    return cluster


def test_a_drain_right_after_a_release_that_frees_the_sidecar_moves_both() -> None:
    cluster = with_pinned_sidecar()
    cluster.apply_app(WEB, FREE)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30)
    assert cluster.living() == ["side/1@n2 r2 RUNNING", "web/1@n2 r1 RUNNING"]


def test_a_drain_keeps_a_replica_while_the_release_that_frees_its_sidecar_waits() -> None:
    cluster = with_pinned_sidecar()
    job = a_service_spec("job", replicas=1, mode=Mode.REPLICATED_JOB, placement=on("n2"))
    after_job = Dependency(service="job", condition=Condition.COMPLETED)
    cluster.apply_app(WEB, replace(FREE, depends_on=(after_job,)), job)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30)
    assert running(cluster) == ["job/1@n2 r2", "side/1@n1 r1", "web/1@n1 r1"]


def test_a_release_moves_both_although_the_update_of_the_sidecar_waits_for_its_service() -> None:
    cluster = with_pinned_sidecar()
    moved = a_service_spec(replicas=1, update=STOPS_FIRST, placement=on("n2"))
    cluster.apply_app(moved, replace(FREE, depends_on=(Dependency(service="web"),)))
    cluster.run(60)
    assert cluster.living() == ["side/1@n2 r2 RUNNING", "web/1@n2 r2 RUNNING"]


def test_a_drain_keeps_a_replica_whose_old_sidecar_restarts_in_a_paused_release() -> None:
    def behaviour(task: Task) -> Report | None:
        is_bad = task.revision == 2 or task.id in crashed
        return failed(task) if is_bad and task.replica.service == "side" else None

    crashed: list[TaskId] = []
    pauses = replace(PINNED.update, failure_action=FailureAction.PAUSE)
    side = replace(PINNED, restart=ONE_ATTEMPT, update=pauses)
    cluster = Real(nodes=2, behaviour=behaviour)
    cluster.apply_app(WEB, side)
    cluster.run(40)
    bad = replace(side.task.container, image="app:v2")
    cluster.apply_app(WEB, replace(side, task=replace(side.task, container=bad)))
    cluster.run(40)
    crashed += cluster.state.tasks
    cluster.run(0.5)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(30)
    assert running(cluster) == ["web/1@n1 r1"]
