"""A new task that has completed does not hold up the next step or replica."""

from dataclasses import replace

import pytest

from controlplane.state.tables import Task
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.spec import RestartCondition, RestartPolicy, RolloutSpec, UpdateConfig
from orb.work import Report
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_braked_releases import newer


def test_the_steps_go_on_if_its_image_turns_out_to_have_a_volume() -> None:
    """The replicas stop first from then on, but the first old task still runs."""
    worked: set[int] = set()

    def completes(task: Task) -> Report | None:
        if task.revision == 1 or task.desired is Desired.STOP:
            return None
        worked.add(task.id)
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, keeps=("/data",))

    spec = replace(
        a_service_spec(replicas=4),
        restart=RestartPolicy(condition=RestartCondition.ON_FAILURE),
        rollout=RolloutSpec(steps=(20, 50, 100), bake_ms=4_000),
    )
    cluster = Toy()
    cluster.apply_app(spec)
    cluster.run(30)
    cluster.behaviour = completes
    cluster.apply_app(newer(spec))
    cluster.run(900, step_ms=5_000)
    assert (cluster.release(), len(worked), cluster.living()) == (
        (2, ReleaseStatus.DONE, ""),
        4,
        [],
    )


@pytest.mark.parametrize("keeps", [(), ("/data",)])
@pytest.mark.parametrize("parallelism", [1, 2])
def test_a_replica_that_has_completed_beside_its_old_task_lets_the_next_one_begin(
    parallelism: int, keeps: tuple[str, ...]
) -> None:
    worked: set[int] = set()

    def completes(task: Task) -> Report | None:
        if task.revision == 1 or task.desired is Desired.STOP:
            return None
        worked.add(task.id)
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, keeps=keeps)

    spec = replace(
        a_service_spec(replicas=4, update=UpdateConfig(parallelism=parallelism)),
        restart=RestartPolicy(condition=RestartCondition.ON_FAILURE),
    )
    cluster = Toy()
    cluster.apply_app(spec)
    cluster.run(30)
    cluster.behaviour = completes
    cluster.apply_app(newer(spec))
    cluster.run(900, step_ms=5_000)
    assert (cluster.release(), len(worked), cluster.living()) == (
        (2, ReleaseStatus.DONE, ""),
        4,
        [],
    )


def test_a_completed_replica_is_not_started_and_stopped_after_a_failed_release() -> None:
    def behaviour(task: Task) -> Report | None:
        if task.replica.service == "other":
            is_bad = task.revision > 1 and cluster.now > fails_at
            return failed(task) if is_bad else Report(task=task.id, state=TaskState.RUNNING)
        if task.revision > 1 and task.desired is Desired.RUN:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return None

    spec = replace(
        a_service_spec(replicas=2),
        restart=RestartPolicy(condition=RestartCondition.ON_FAILURE),
        rollout=RolloutSpec(steps=(50, 100), bake_ms=600_000),
    )
    other = a_service_spec("other", replicas=1)  # never ready, so there is no way back
    cluster = Toy()
    cluster.behaviour, fails_at = behaviour, cluster.now + 90_000
    cluster.apply_app(spec, other)
    cluster.run(30)
    cluster.apply_app(newer(spec), newer(other))
    cluster.run(900, step_ms=5_000)  # until then, the old task may finish
    before = max(task.id for task in cluster.state.tasks.values() if task.replica.service == "web")
    cluster.run(20)
    after = max(task.id for task in cluster.state.tasks.values() if task.replica.service == "web")
    assert (cluster.release()[1], after) == (ReleaseStatus.FAILED, before)
