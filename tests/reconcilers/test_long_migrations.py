"""How long a release waits for a migration that is no job."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Report
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, Mode, RestartCondition, RestartPolicy, ServiceSpec
from orb.traffic import RolloutSpec
from tests.factories import a_service_spec, a_task_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_sidecars import WITH_DATA, vpn
from tests.reconcilers.test_sidecars_in_steps import SHOP, Canary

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


HOUR = RolloutSpec(deadline_ms=Millis(3_600_000))
SLOW = {
    "migration": replace(MIGRATE, rollout=HOUR),
    "job": replace(MIGRATE, mode=Mode.REPLICATED_JOB),
    "approval": replace(
        a_service_spec("canary", replicas=2, task=a_task_spec(ports=())),
        rollout=RolloutSpec(steps=(50, 100), approve=True),
    ),
}


def a_late_crash(slow: ServiceSpec, start_ms: int) -> Toy:
    """A cluster whose release has waited for *slow* for 15 minutes, when a replica of another
    updated service crashes. Its next task needs *start_ms* to become ready."""
    crashed: list[Task] = []

    def behaves(task: Task) -> Report | None:
        if task.replica.service == "migrate" and task.revision != 2:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        if task in crashed:
            return failed(task)
        if not crashed or task.replica.service != "api":
            return None
        is_ready = task.ready or cluster.now - task.created_at >= start_ms
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)

    cluster = Toy(nodes=2, behaviour=behaves)
    web = a_service_spec(depends_on=AFTER if slow.name == "migrate" else ())
    changing = (slow, a_service_spec("api", replicas=2, task=a_task_spec(ports=())))
    cluster.apply_app(web, *changing)
    cluster.run(10)
    new = a_task_spec(image="app:v2", ports=())
    cluster.apply_app(web, *(replace(one, task=new) for one in changing))
    cluster.run(30)
    cluster.run(15 * 60, 30_000)
    crashed += [t for t in cluster.state.tasks.values() if t.wanted and t.replica.name == "api/1"]
    cluster.run(20)
    return cluster


@pytest.mark.parametrize("slow", SLOW)
def test_the_wait_for_one_service_does_not_use_up_the_deadline_of_another(slow: str) -> None:
    cluster = a_late_crash(SLOW[slow], start_ms=3_000)
    assert cluster.release() == (2, ReleaseStatus.ROLLING, "")


def test_a_replica_that_does_not_return_meanwhile_fails_the_release_at_its_deadline() -> None:
    cluster = a_late_crash(SLOW["job"], start_ms=3_600_000)
    cluster.run(9 * 60, 30_000)
    assert cluster.release()[0] == 2
    cluster.run(2 * 60, 30_000)
    assert cluster.release()[0] == 3


@pytest.mark.parametrize("slow", SLOW)
def test_a_replica_that_stays_unready_meanwhile_fails_the_release_at_its_deadline(
    slow: str,
) -> None:
    """A task whose port has closed is not replaced unless it has a health check."""
    cluster = a_late_crash(SLOW[slow], start_ms=3_000)
    cluster.run(15 * 60, 30_000)
    before = cluster.behaviour

    def closes_its_port(task: Task) -> Report | None:
        if task.replica.service != "api" or task.revision != 2:
            return before(task)
        return Report(task=task.id, state=TaskState.RUNNING, ready=False)

    cluster.behaviour = closes_its_port
    cluster.run(9 * 60, 30_000)
    assert cluster.release() == (2, ReleaseStatus.ROLLING, "")
    cluster.run(2 * 60, 30_000)
    assert cluster.release()[0] == 3


def test_a_step_whose_sidecar_is_never_ready_fails_although_a_job_runs() -> None:
    cluster = Canary().begin(WITH_DATA, replicas=1)
    cluster.side_is_stuck = True
    cluster.behaviour = lambda t: None if t.replica.service == "migrate" else cluster.behave(t)
    new = replace(vpn("vpn:v2"), replicas=1, rollout=RolloutSpec(steps=(100,)))
    cluster.apply_app(new, cluster.side, SLOW["job"])
    cluster.run(20, 1_000)
    cluster.run(11 * 60, 30_000)
    why = "side/1 is not ready beside the new vpn/1: no progress within the deadline"
    assert cluster.state.releases[SHOP][2].message == why
