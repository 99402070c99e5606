"""In a paused release, the old version keeps its attempts when the new one has none left."""

from dataclasses import replace

import pytest

from controlplane.state.tables import Task
from orb.ids import TaskId
from orb.spec import FailureAction, RestartPolicy, UpdateConfig
from orb.work import Report
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import Toy, failed


@pytest.mark.parametrize(
    ("attempts", "crashes", "seen", "serves"),
    [(1, 2, 2, False), (2, 2, 2, True), (3, 3, 3, True), (3, 99, 4, False)],
)
def test_the_old_version_may_crash_before_it_is_ready(
    attempts: int, crashes: int, seen: int, *, serves: bool
) -> None:
    toy, crashed = Toy(), {1: set[TaskId](), 2: set[TaskId]()}
    old, new = (
        replace(
            a_service_spec(replicas=1, mounts=(a_volume(),), image=image),
            update=UpdateConfig(failure_action=FailureAction.PAUSE),
            restart=RestartPolicy(attempts_max=attempts),
        )
        for image in ("app:v1", "app:v2")
    )
    limit = {1: 0, 2: 99}

    def behaviour(task: Task) -> Report | None:
        if len(crashed[task.revision]) >= limit[task.revision]:
            return None
        crashed[task.revision].add(task.id)
        return failed(task)

    toy.behaviour = behaviour
    for spec in (old, new):
        toy.apply_app(spec)
        toy.run(200, step_ms=2_000)
    limit[1] = crashes
    toy.run(1_000, step_ms=5_000)
    assert (len(crashed[1]), len(crashed[2]), bool(toy.living())) == (seen, attempts + 1, serves)
