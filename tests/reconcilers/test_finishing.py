"""A service without a restart policy: a setup step runs once a release, a worker keeps running."""

from dataclasses import replace

import pytest

from controlplane.state.commands import LoseTasks, RestartServices, ScaleService, UndoRelease
from controlplane.state.tables import RULES, Task
from orb.ids import Millis
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, Mode, Port, ServiceSpec
from orb.work import Report
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy, failed

SEED = a_service_key("seed")


def seed(version: int = 1, *, replicas: int = 1) -> ServiceSpec:
    spec = a_service_spec("seed", replicas=replicas, image=f"seed:v{version}")
    return replace(spec, may_finish=True)


def ends(toy: Toy, seconds: int = 0, *, unseen: bool = False) -> None:
    """Tasks of `seed` end with exit code 0 after so many seconds."""

    def behaviour(task: Task) -> Report | None:
        runs = task.state is TaskState.RUNNING
        if task.replica.service != "seed" or (seconds and not runs):
            return None
        if seconds and toy.now - (task.served_since or toy.now) < seconds * 1000:
            return None
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, unseen=unseen)

    toy.behaviour = behaviour


def runs(toy: Toy) -> int:
    """How many tasks of `seed/1` have been created. Old ones are deleted, but count as restarts."""
    first = toy.state.replicas_in(SEED)[0]
    return max(first.restarts + 1, len(toy.state.tasks_in(first.key)))


def tasks(toy: Toy) -> list[Task]:
    return [task for task in toy.state.tasks.values() if task.replica.service == "seed"]


@pytest.mark.parametrize("condition", [Condition.STARTED, Condition.HEALTHY])
@pytest.mark.parametrize("seconds", [0, 1, 20, 120, 590])
def test_a_new_service_that_soon_ends_well_has_finished(seconds: int, condition: Condition) -> None:
    toy = Toy()
    ends(toy, seconds)
    waits = Dependency(service="seed", condition=condition)
    toy.apply_app(seed(replicas=2), a_service_spec("web", replicas=1, depends_on=(waits,)))
    toy.run(700, step_ms=1_000)
    assert toy.release() == (1, ReleaseStatus.DONE, "")
    assert [line.split("@")[0] for line in toy.living()] == ["web/1"]
    assert [(task.replica.number, task.finished) for task in tasks(toy)] == [(1, True), (2, True)]


def test_it_stays_finished_when_its_node_is_drained_or_lost() -> None:
    toy = Toy()
    ends(toy, 5)
    toy.apply_app(seed())
    toy.run(60)
    (task,) = tasks(toy)
    assert task.node is not None
    toy.set_availability(task.node, Availability.DRAINING)
    toy.run(60)
    toy.silent = [task.node]
    toy.run(24 * 3600, step_ms=600_000)
    assert tasks(toy) == [task]


def test_the_next_release_of_the_service_runs_it_again_and_an_equal_one_does_not() -> None:
    toy = Toy()
    ends(toy, 20)
    for version in (1, 1, 2):
        toy.apply_app(seed(version))
        toy.run(1_200, step_ms=1_000)
    assert [(task.revision, task.finished) for task in tasks(toy)] == [(1, True), (2, True)]
    assert toy.release() == (2, ReleaseStatus.DONE, "")
    toy.do(RestartServices(app=SEED.owner, services=("seed",)))
    toy.run(60)
    assert [task.revision for task in tasks(toy)] == [1, 2, 3]


def test_failures_before_it_finishes_are_tried_again() -> None:
    toy = Toy()
    toy.behaviour = failed
    toy.apply_app(seed())
    toy.run(2)
    ends(toy, 5)
    toy.run(300)
    assert [task.exit_code for task in tasks(toy)][-2:] == [1, 0]
    assert toy.living() == []


def test_scaled_from_0_it_runs_again() -> None:
    toy = Toy()
    ends(toy)
    toy.apply_app(seed())
    toy.run(10)
    for count in (0, 1):
        toy.do(ScaleService(service=SEED, replicas=count))
        toy.run(10)
    assert [task.exit_code for task in tasks(toy)] == [0, 0]


def test_a_task_that_something_else_has_ended_has_not_finished() -> None:
    toy = Toy()
    ends(toy, 5, unseen=True)
    toy.apply_app(seed())
    toy.run(8)
    ends(toy, 5)
    toy.run(60)
    assert [task.finished for task in tasks(toy)] == [False, True]


def test_a_service_that_ran_for_long_is_always_started_again() -> None:
    toy = Toy()
    ends(toy, 11 * 60)
    toy.apply_app(seed())
    toy.run(12 * 60, step_ms=1_000)
    assert runs(toy) == 2
    ends(toy, 20)
    toy.run(5 * 60, step_ms=1_000)
    assert runs(toy) > 4
    assert len([task for task in tasks(toy) if task.finished]) == 0


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_worker_whose_task_was_replaced_stays_a_worker(*, is_lost: bool) -> None:
    toy = Toy()
    toy.apply_app(seed(replicas=2))
    toy.run(20 * 60, step_ms=5_000)
    first = tasks(toy)[0]
    if is_lost:
        toy.do(LoseTasks(tasks=(first.id,), reason="its node is gone"))
    else:
        toy.do(ScaleService(service=SEED, replicas=3))
    old = {task.id for task in tasks(toy)}
    toy.behaviour = lambda task: (
        None if task.id in old else Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    )
    toy.run(30)
    assert not any(task.finished for task in tasks(toy))
    assert toy.log.count("CreateTasks") > 2, "it must have been started again"


def test_a_new_version_of_a_worker_that_ends_at_once_is_rolled_back() -> None:
    """Otherwise a bad release would end a production service and count as a success."""
    toy = Toy()
    toy.apply_app(seed(1))
    toy.run(20 * 60, step_ms=5_000)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0) if task.revision == 2 else None
    )
    toy.apply_app(seed(2))
    toy.run(120)
    number, status, _ = toy.release()
    assert (number, status) == (3, ReleaseStatus.DONE)
    assert [line.split("@")[0] for line in toy.living()] == ["seed/1"]


def test_a_worker_of_an_earlier_orb_is_still_started_again_after_the_next_apply() -> None:
    toy = Toy()
    ends(toy, 60)
    toy.state.rules = 2
    toy.apply_app(replace(seed(), may_finish=False))
    toy.run(200, step_ms=1_000)
    toy.state.rules = RULES
    toy.apply_app(seed())
    assert toy.release()[0] == 1
    before = runs(toy)
    toy.run(200, step_ms=1_000)
    toy.apply_app(seed(2))
    toy.run(200, step_ms=1_000)
    assert runs(toy) > before
    assert not any(task.finished for task in tasks(toy))


def test_one_that_never_was_in_a_good_release_may_finish_after_an_upgrade() -> None:
    toy = Toy()
    ends(toy)
    toy.state.rules = 2
    toy.apply_app(replace(seed(), may_finish=False))
    toy.run(60)
    toy.state.rules = RULES
    assert toy.release()[1] is ReleaseStatus.FAILED
    toy.apply_app(seed())
    toy.run(60)
    assert toy.release() == (1, ReleaseStatus.DONE, "")
    assert toy.living() == []


@pytest.mark.parametrize("port", [(), (Port(target=80, published=80),)])
def test_a_policy_or_a_port_starts_a_finished_service_again(port: tuple[Port, ...]) -> None:
    toy = Toy()
    ends(toy)
    toy.apply_app(seed())
    toy.run(30)
    toy.behaviour = lambda _: None
    always = replace(seed(), may_finish=False)
    toy.apply_app(replace(always, task=replace(always.task, ports=port)))
    toy.run(60)
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)
    assert len(toy.living()) == 1


def test_work_that_ended_under_a_clock_that_was_ahead_is_not_repeated() -> None:
    toy = Toy()
    toy.behaviour = failed
    toy.apply_app(seed())
    toy.run(0.5)
    toy.now = toy.leading_since = Millis(toy.now + 600_000)
    ends(toy)
    toy.run(5)
    toy.now = toy.leading_since = Millis(toy.now - 600_000)
    toy.run(60)
    assert [task.state for task in tasks(toy)] == [TaskState.FAILED, TaskState.STOPPED]


def test_a_node_lost_under_a_clock_that_is_ahead_does_not_make_setup_steps_workers() -> None:
    toy, ahead_ms, is_done = Toy(nodes=4), 0, False

    def behaviour(task: Task) -> Report:
        now = Millis(toy.now - ahead_ms)
        runs = Report(task=task.id, state=TaskState.RUNNING, ready=True, started_at=now)
        if task.started_at is None:
            return runs
        if not is_done:
            return replace(runs, started_at=task.started_at)
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, finished_at=now)

    toy.behaviour = behaviour
    toy.apply_app(seed(replicas=2))
    toy.run(10)
    ahead_ms = 3_600_000
    toy.now = toy.leading_since = Millis(toy.now + ahead_ms)
    toy.silent = toy.where("seed/1")
    toy.run(30)
    assert TaskState.LOST in [task.state for task in tasks(toy)]
    is_done = True
    toy.run(60)
    assert [task.finished for task in tasks(toy)] == [False, True, True]


def test_while_older_servers_run_it_is_started_again() -> None:
    toy = Toy()
    toy.state.rules = 2
    ends(toy, 20)
    toy.apply_app(seed())
    toy.run(200, step_ms=1_000)
    assert runs(toy) > 3


def test_one_that_was_removed_and_comes_back_finishes_again() -> None:
    toy = Toy()
    ends(toy, 5)
    web = a_service_spec("web", replicas=1)
    for services in ((seed(), web), (web,), (seed(), web)):
        toy.apply_app(*services)
        toy.run(60)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    assert [task.finished for task in tasks(toy)] == [True]


def test_a_return_to_the_release_before_finishes_again() -> None:
    toy = Toy()
    ends(toy, 5)
    toy.apply_app(seed(1))
    toy.run(60)
    toy.behaviour = lambda _: None
    toy.apply_app(replace(seed(2), may_finish=False))
    toy.run(60)
    ends(toy, 5)
    toy.do(UndoRelease(app=SEED.owner))
    toy.run(60)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    assert toy.living() == []


def test_a_silent_or_drained_node_makes_no_second_copy_of_a_setup_step() -> None:
    toy = Toy()
    toy.apply_app(seed())
    toy.run(60)
    (task,) = tasks(toy)
    assert task.node is not None
    toy.silent = [task.node]
    toy.run(8)
    toy.silent = []
    assert len(tasks(toy)) == 1
    toy.set_availability(task.node, Availability.DRAINING)
    toy.run(20)
    assert [each.ended for each in tasks(toy)] == [True, False]
    assert tasks(toy)[1].created_at >= tasks(toy)[0].since


@pytest.mark.parametrize(("observed_s", "tasks_made"), [(60, 1), (700, 2)])
def test_only_a_service_that_was_observed_for_long_gets_a_stand_in_from_another_leader(
    observed_s: int, tasks_made: int
) -> None:
    """The clock of the new leader is half an hour ahead."""
    toy = Toy()
    toy.apply_app(seed())
    toy.run(observed_s, step_ms=5_000)
    (task,) = tasks(toy)
    assert task.node is not None
    toy.now = toy.leading_since = Millis(toy.now + 30 * 60_000)
    toy.silent = [task.node]
    toy.run(8)
    assert len(tasks(toy)) == tasks_made


def test_work_that_ends_during_the_update_to_a_server_is_not_repeated() -> None:
    toy = Toy()
    toy.apply_app(seed(1, replicas=2))
    toy.run(5)

    def behaviour(task: Task) -> Report | None:
        if task.revision == 1:
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return Report(task=task.id, state=TaskState.RUNNING, container_id="c")  # never ready

    toy.behaviour = behaviour
    toy.apply_app(replace(seed(2, replicas=2), may_finish=False))
    toy.run(60)
    assert [task.finished for task in tasks(toy) if task.revision == 1] == [True, True]


def test_what_was_allowed_to_end_before_may_end_without_a_policy() -> None:
    """Only a service that had to keep running in a good release is a worker."""
    toy = Toy()
    ends(toy)
    toy.apply_app(replace(seed(1), mode=Mode.REPLICATED_JOB))
    toy.run(60)
    toy.apply_app(seed(2))
    toy.run(60)
    assert (toy.release(), runs(toy)) == ((2, ReleaseStatus.DONE, ""), 2)
