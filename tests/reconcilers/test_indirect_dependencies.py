"""Services with data are updated in the order of their dependencies, also of indirect ones."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.reconcilers.indirect_dependencies import updates_ahead
from controlplane.state.tables import Task
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
)
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service, a_service_spec, a_volume
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

STARTS_MS = 10_000


def member(number: int, version: int = 1, *, after: int = 0, data: str = "") -> ServiceSpec:
    """A member of a database cluster that names only the one before it."""
    before = after or number - 1
    needs = (Dependency(service=f"db{before}", condition=Condition.HEALTHY),) if before else ()
    return a_service_spec(
        f"db{number}",
        replicas=1,
        image=f"db:v{version}",
        mounts=(a_volume(data or f"data{number}"),),
        depends_on=needs,
        update=UpdateConfig(failure_action=FailureAction.PAUSE),
    )


def a_cluster(*services: ServiceSpec, nodes: int = 3) -> Real:
    toy = Real(nodes=nodes)
    toy.apply_app(*services)
    toy.run(20)
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=toy.now - task.created_at >= STARTS_MS
    )
    return toy


def starting(toy: Real, seconds: int = 70) -> list[str]:
    """The services that start at the same time, in their order."""
    seen: dict[str, None] = {}
    for _ in range(seconds):
        toy.run(1, step_ms=1000)
        tasks = (task for task in toy.state.tasks.values() if task.wanted and not task.ready)
        seen[" ".join(sorted(task.replica.service for task in tasks))] = None
    return list(filter(None, seen))


@pytest.mark.parametrize("replicas", [1, 0])
def test_a_member_waits_for_a_changed_one_behind_unchanged_ones(replicas: int) -> None:
    between = member(2), replace(member(3), replicas=replicas)
    toy = a_cluster(member(1), *between, member(4))
    toy.apply_app(member(1, 2), *between, member(4, 2))
    assert (starting(toy), toy.release()) == (["db1", "db4"], (2, ReleaseStatus.DONE, ""))


def test_a_member_keeps_serving_if_the_changed_one_before_it_never_becomes_healthy() -> None:
    toy = a_cluster(member(1), member(2), member(3))
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=task.revision == 1
    )
    toy.apply_app(member(1, 2), member(2), member(3, 2))
    toy.run(700, step_ms=10_000)
    tasks = [task for task in toy.state.tasks.values() if task.replica.service == "db3"]
    assert [(task.revision, task.ready) for task in tasks] == [(1, True)]
    why = "db1/1 is not ready on n1: no progress within the deadline"
    assert toy.release() == (2, ReleaseStatus.PAUSED, why)


def test_an_indirect_dependency_that_is_down_but_unchanged_holds_nothing_up() -> None:
    toy = a_cluster(member(1), member(2), member(3))
    toy.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=task.replica.service != "db1"
    )
    toy.apply_app(member(1), member(2), member(3, 2))
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_service_without_data_does_not_wait_for_an_indirect_dependency() -> None:
    def client(version: int) -> ServiceSpec:
        needs = member(3).depends_on
        return a_service_spec(replicas=1, image=f"app:v{version}", depends_on=needs)

    toy = a_cluster(member(1), member(2), client(1))
    toy.apply_app(member(1, 2), member(2), client(2))
    assert starting(toy) == ["db1 web"]


def test_a_member_gives_its_data_to_one_for_which_it_waits_indirectly() -> None:
    toy = a_cluster(member(1), member(2), member(3), nodes=1)
    toy.apply_app(member(1, data="data3"), member(2), member(3, data="data1"))
    assert (starting(toy), toy.release()) == (["db1", "db3"], (2, ReleaseStatus.DONE, ""))


def test_services_that_depend_on_each_other_do_not_wait_for_themselves() -> None:
    specs = member(1, after=2), member(2)
    assert updates_ahead([a_service(one.name, spec=one) for one in specs], lambda _: True) == {}


@pytest.mark.parametrize(
    ("update", "status", "revision"),
    [
        (UpdateConfig(max_failure_ratio=0.5), ReleaseStatus.DONE, 2),
        (UpdateConfig(failure_action=FailureAction.CONTINUE), ReleaseStatus.FAILED, 2),
        (UpdateConfig(failure_action=FailureAction.PAUSE), ReleaseStatus.PAUSED, 1),
    ],
    ids=["ratio", "continue", "pause"],
)
def test_only_failures_that_are_allowed_hold_nothing_up(update, status, revision) -> None:
    toy = a_cluster(replace(member(1), replicas=2, update=update), member(2), member(3))
    toy.behaviour = lambda task: (
        failed(task) if (task.replica.name, task.revision) == ("db1/2", 2) else None
    )
    toy.apply_app(replace(member(1, 2), replicas=2, update=update), member(2), member(3, 2))
    toy.run(200, step_ms=4_000)
    last = [task for task in toy.state.tasks.values() if task.replica.service == "db3"][-1]
    assert (toy.release()[:2], last.revision) == ((2, status), revision)


def test_the_repair_of_a_member_that_is_down_does_not_wait() -> None:
    toy = a_cluster(member(1), member(2), member(3))
    toy.behaviour = lambda task: failed(task) if task.replica.service == "db3" else None
    toy.run(30, step_ms=2_000)
    toy.behaviour = lambda task: (
        failed(task)
        if (task.replica.service, task.revision) == ("db3", 1)
        else Report(task=task.id, state=TaskState.RUNNING, ready=task.replica.service != "db1")
    )
    toy.apply_app(member(1, 2), member(2), member(3, 2))
    toy.run(10)
    assert toy.living()[-1] == "db3/1@n1 r2 RUNNING"


def test_a_member_that_serves_again_after_a_crash_waits() -> None:
    toy = a_cluster(member(1), member(2), member(3))
    starts = toy.behaviour
    toy.behaviour = lambda task: failed(task) if task.replica.service == "db3" else None
    toy.run(0.5)
    toy.behaviour = starts
    toy.run(15)
    toy.apply_app(member(1, 2), member(2), member(3, 2))
    assert starting(toy) == ["db1", "db3"]


@pytest.mark.parametrize(
    ("condition", "revision"), [(RestartCondition.ANY, 1), (RestartCondition.NONE, 2)]
)
def test_a_member_that_starts_again_after_one_crash_waits(condition, revision) -> None:
    restart = RestartPolicy(condition=condition)
    toy = a_cluster(member(1), member(2), replace(member(3), restart=restart))
    toy.run(60, step_ms=10_000)
    starts = toy.behaviour
    toy.behaviour = lambda task: (
        failed(task) if task.replica.service == "db3" and task.ready else starts(task)
    )
    toy.run(0.5)
    toy.behaviour = starts
    toy.apply_app(member(1, 2), member(2), replace(member(3, 2), restart=restart))
    toy.run(5)
    assert toy.living()[-1] == f"db3/1@n1 r{revision} RUNNING"


def test_a_member_that_hangs_at_its_start_after_one_crash_gets_its_repair() -> None:
    toy = a_cluster(member(1), member(2), member(3))
    toy.run(60, step_ms=10_000)
    starts = toy.behaviour

    def hangs(task: Task) -> Report | None:
        if task.replica.service != "db3":
            return starts(task)
        return failed(task) if task.ready else Report(task=task.id, state=TaskState.RUNNING)

    toy.behaviour = hangs
    toy.run(70, step_ms=10_000)
    toy.apply_app(member(1, 2), member(2), member(3, 2))
    toy.run(5)
    assert toy.living()[-1] == "db3/1@n1 r2 RUNNING"


def test_a_member_says_for_which_update_it_waits() -> None:
    toy = a_cluster(member(1), member(2), member(3))
    toy.apply_app(member(1, 2), member(2), member(3, 2))
    toy.run(2)
    *_, view = rollouts(a_look(toy.state), Filter())
    assert view.message == "db3 needs db1 through others, which is updated first"
