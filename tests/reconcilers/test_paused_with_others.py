"""A paused release in which the new version of a second service never becomes ready either."""

from dataclasses import replace

import pytest

from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import FailureAction, ServiceSpec, UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume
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
