"""A paused release in which the new version of a second service never becomes ready either."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode, Steering, SteerRollout
from controlplane.state.tables import Task
from orb.ids import AppKey, Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import FailureAction, ServiceSpec, UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume, some_facts
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real


def database(name: str, image: str, action: FailureAction = FailureAction.PAUSE) -> ServiceSpec:
    update = UpdateConfig(failure_action=action)
    spec = a_service_spec(name, replicas=1, image=image, mounts=(a_volume(name),), update=update)
    return replace(spec, rollout=RolloutSpec(deadline_ms=Millis(120_000)))


@pytest.mark.parametrize(
    ("action", "revision"),
    [(FailureAction.PAUSE, 1), (FailureAction.ROLLBACK, 1), (FailureAction.CONTINUE, 2)],
)
def test_the_old_version_of_the_second_service_returns_too_unless_it_is_to_continue(
    action: FailureAction, revision: int
) -> None:
    toy = Real()
    toy.apply_app(database("first", "db:v1"), database("second", "db:v1", action))
    toy.run(20)
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=task.revision == 1
    )
    toy.apply_app(database("first", "db:v2"), database("second", "db:v2", action))
    toy.run(200, step_ms=10_000)
    toy.log.clear()
    toy.run(300, step_ms=10_000)
    assert (toy.release()[:2], toy.log) == ((2, ReleaseStatus.PAUSED), [])
    assert toy.living() == ["first/1@n1 r1 RUNNING", f"second/1@n1 r{revision} RUNNING"]


@pytest.mark.parametrize("after_resume", [False, True])
def test_an_updated_service_keeps_its_new_version_when_its_node_is_off_for_long(
    *, after_resume: bool
) -> None:
    """It may have migrated its data."""
    toy, is_slow = Real(), after_resume
    toy.apply_app(database("first", "db:v1"), database("second", "db:v1"))
    toy.run(20)

    def behaviour(task: Task) -> Report | None:
        if task.revision == 2 and task.replica.service == "first":
            return failed(task)
        return Report(task=task.id, state=TaskState.RUNNING, ready=task.revision < 2 or not is_slow)

    toy.behaviour = behaviour
    toy.apply_app(database("first", "db:v2"), database("second", "db:v2"))
    toy.run(200, step_ms=4_000)
    if after_resume:
        is_slow = False
        toy.do(SteerRollout(app=AppKey("default", "shop"), wish=Steering.RESUME))
        toy.run(100, step_ms=4_000)
    toy.silent.append("n1")
    toy.run(400, step_ms=10_000)
    toy.silent.clear()
    toy.do(RegisterNode(facts=some_facts("n1", cpus=64, memory_gib=64)))
    toy.run(100, step_ms=10_000)
    assert toy.release()[:2] == (2, ReleaseStatus.PAUSED)
    assert toy.living() == ["first/1@n1 r1 RUNNING", "second/1@n1 r2 RUNNING"]
