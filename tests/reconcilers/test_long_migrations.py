"""How long a release waits for a migration that is no job."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Report
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, RestartCondition, RestartPolicy
from orb.traffic import RolloutSpec
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy

ONCE = RestartPolicy(condition=RestartCondition.NONE)
MIGRATE = a_service_spec("migrate", replicas=1, restart=ONCE, task=a_task_spec(ports=()))
AFTER = (Dependency(service="migrate", condition=Condition.COMPLETED),)


@pytest.mark.parametrize(("minutes", "allowed"), [(0, 10), (30, 30)])
def test_those_that_wait_for_it_wait_until_its_own_deadline(minutes: int, allowed: int) -> None:
    cluster, rollout = Toy(nodes=1), RolloutSpec(deadline_ms=Millis(minutes * 60_000))
    cluster.apply_app(replace(MIGRATE, rollout=rollout), a_service_spec(depends_on=AFTER))

    cluster.run((allowed - 1) * 60, 20_000)
    assert cluster.release() == (1, ReleaseStatus.ROLLING, "")

    cluster.run(2 * 60, 20_000)
    why = "web waits for migrate to complete: no progress within the deadline"
    assert cluster.release() == (1, ReleaseStatus.FAILED, why)


def only_the_migration_changes(codes: dict[int, int]) -> Toy:
    """A cluster two minutes after that release. Migrations end with the *codes* of their revisions,
    and run until there is one."""

    def ends(task: Task) -> Report | None:
        code = codes.get(task.revision) if task.replica.service == "migrate" else None
        if code is None:
            return None
        state = TaskState.FAILED if code else TaskState.STOPPED
        return Report(task=task.id, state=state, exit_code=code)

    cluster, web = Toy(nodes=1, behaviour=ends), a_service_spec(depends_on=AFTER)
    cluster.apply_app(MIGRATE, web)
    cluster.run(10)
    cluster.apply_app(replace(MIGRATE, task=a_task_spec(image="app:v2")), web)
    cluster.run(2 * 60, 5_000)
    return cluster


@pytest.mark.parametrize(("code", "newest"), [(0, 2), (3, 3)])
def test_a_release_that_changes_only_the_migration_waits_for_its_result(
    code: int, newest: int
) -> None:
    codes = {1: 0, 3: 0}
    cluster = only_the_migration_changes(codes)
    assert cluster.release() == (2, ReleaseStatus.ROLLING, "")
    codes[2] = code
    cluster.run(10)
    assert cluster.release() == (newest, ReleaseStatus.DONE, "")


def test_such_a_release_is_done_at_the_deadline_and_lets_the_migration_run() -> None:
    cluster = only_the_migration_changes({1: 0})
    running = cluster.living()
    cluster.run(9 * 60, 20_000)
    assert (cluster.release(), cluster.living()) == ((2, ReleaseStatus.DONE, ""), running)
