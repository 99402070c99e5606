"""Work that is known to end and runs once is not repeated when its node goes down."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.next_steps import what_next
from controlplane.state.commands import RegisterNode, RestartServices
from controlplane.state.lost_work import ABANDONS_RULES
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    FailureAction,
    Mode,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
)
from orb.work import Report
from tests.factories import a_service_spec, some_facts
from tests.reconcilers.seeing import a_survey
from tests.reconcilers.settling import Toy, failed, runs_well

ONCE = RestartPolicy(condition=RestartCondition.NONE)
ON_FAILURE = RestartPolicy(condition=RestartCondition.ON_FAILURE)
UNNAMED = replace(ON_FAILURE, ends_if_lost=True)
NEEDS = (Dependency(service="migrate", condition=Condition.COMPLETED),)
WEB = a_service_spec(replicas=1, depends_on=NEEDS)
SHOP = AppKey("default", "shop")
WHY = (
    "migrate/1 failed on n1: node n1 is down, so it may or may not have finished; "
    "check that, then apply again to repeat it"
)


def migrate(restart: RestartPolicy, mode: Mode = Mode.REPLICATED, version: int = 1) -> ServiceSpec:
    return a_service_spec("migrate", replicas=1, restart=restart, mode=mode, image=f"m:v{version}")


def runs(toy: Toy) -> list[Task]:
    return [task for task in toy.state.tasks.values() if task.replica.service == "migrate"]


def completes(task: Task) -> Report | None:
    is_work = task.replica.service == "migrate"
    return Report(task=task.id, state=TaskState.STOPPED, exit_code=0) if is_work else None


def cut_off(toy: Toy) -> None:
    """The node of the migration is silent for half a minute."""
    toy.run(5)
    toy.silent += toy.where("migrate/1")
    toy.run(30)
    toy.silent.clear()
    toy.run(20)


ONLY_ONCE = [(migrate(ONCE), WEB), (migrate(UNNAMED), WEB), (migrate(ONCE, Mode.REPLICATED_JOB),)]


@pytest.mark.parametrize("services", ONLY_ONCE)
def test_it_fails_until_a_person_repeats_it(services: tuple[ServiceSpec, ...]) -> None:
    toy = Toy()
    toy.apply_app(*services)
    cut_off(toy)
    assert (toy.living(), toy.release()) == ([], (1, ReleaseStatus.FAILED, WHY))
    next_step = what_next(a_survey(toy.state), runs(toy)[0].replica)
    assert next_step == "its restart policy allows no further attempt"
    toy.behaviour = completes
    toy.do(RestartServices(app=SHOP, services=("migrate",)))
    toy.run(60)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("services", ONLY_ONCE)
def test_applying_the_failed_release_again_repeats_it(services: tuple[ServiceSpec, ...]) -> None:
    toy = Toy()
    toy.apply_app(*services)
    cut_off(toy)
    toy.behaviour = completes
    toy.apply_app(*services)
    toy.run(60)
    assert (len(runs(toy)), toy.release()) == (2, (1, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize("services", ONLY_ONCE)
def test_a_release_from_before_the_loss_repeats_nothing(services: tuple[ServiceSpec, ...]) -> None:
    toy = Toy()
    toy.apply_app(*services)
    toy.run(5)
    toy.apply_app(*services, a_service_spec("cache", replicas=1))
    cut_off(toy)
    assert (len(runs(toy)), toy.release()) == (1, (2, ReleaseStatus.FAILED, WHY))


@pytest.mark.parametrize("policy", [ONCE, UNNAMED])
def test_its_release_is_rolled_back(policy: RestartPolicy) -> None:
    toy = Toy(behaviour=completes)
    toy.apply_app(migrate(policy), WEB)
    toy.run(20)
    toy.behaviour = lambda task: None if task.revision == 2 else completes(task)
    toy.apply_app(migrate(policy, version=2), WEB)
    cut_off(toy)
    assert [task.state for task in runs(toy) if task.revision == 2] == [TaskState.FAILED]
    assert toy.release()[:2] == (3, ReleaseStatus.DONE)
    assert toy.state.releases[SHOP][3].restores == 1


@pytest.mark.parametrize(
    "services",
    [
        (migrate(ON_FAILURE),),
        (migrate(ON_FAILURE), WEB),
        (migrate(ON_FAILURE, Mode.REPLICATED_JOB),),
    ],
)
def test_everything_else_is_replaced(services: tuple[ServiceSpec, ...]) -> None:
    toy = Toy()
    toy.apply_app(*services)
    cut_off(toy)
    assert [task.state for task in runs(toy)] == [TaskState.LOST, TaskState.RUNNING]


def test_it_is_replaced_beside_older_servers() -> None:
    toy = Toy()
    toy.state.rules = ABANDONS_RULES - 1
    toy.apply_app(migrate(ONCE), WEB)
    cut_off(toy)
    assert [task.state for task in runs(toy)] == [TaskState.LOST, TaskState.RUNNING]


def test_a_task_that_an_answering_node_never_took_is_replaced() -> None:
    toy = Toy(deaf=["n1"])
    toy.apply_app(migrate(ONCE), WEB)
    toy.run(20)
    assert [task.state for task in runs(toy)] == [TaskState.LOST, TaskState.RUNNING]


def test_without_a_policy_a_failure_is_still_retried() -> None:
    toy = Toy()
    toy.behaviour = lambda task: failed(task) if len(runs(toy)) == 1 else completes(task)
    toy.apply_app(migrate(UNNAMED), WEB)
    toy.run(30)
    assert toy.release() == (1, ReleaseStatus.DONE, "")


def test_after_an_upgrade_the_same_manifest_needs_no_release() -> None:
    toy = Toy(behaviour=completes)
    toy.apply_app(migrate(ON_FAILURE), WEB)
    toy.run(20)
    toy.apply_app(migrate(UNNAMED), WEB)
    toy.run(20)
    assert (len(runs(toy)), toy.release()) == (1, (1, ReleaseStatus.DONE, ""))
    toy.apply_app(migrate(ON_FAILURE), WEB)
    assert toy.state.releases[SHOP][2].changes == ("migrate: restart (none) -> on-failure",)


@pytest.mark.parametrize("policy", [ONCE, UNNAMED])
@pytest.mark.parametrize(
    "update",
    [UpdateConfig(max_failure_ratio=1.0)]
    + [UpdateConfig(failure_action=action) for action in FailureAction],
)
def test_applying_again_repeats_it_however_its_release_ended(
    policy: RestartPolicy, update: UpdateConfig
) -> None:
    toy = Toy(behaviour=completes)
    toy.apply_app(migrate(policy), WEB)
    toy.run(20)
    toy.behaviour = lambda task: None if task.revision == 2 else completes(task)
    services = replace(migrate(policy, version=2), update=update), WEB
    toy.apply_app(*services)
    cut_off(toy)
    toy.behaviour = completes
    toy.apply_app(*services)
    toy.run(60)
    new = [task for task in runs(toy) if toy.state.spec_of(task).container.image == "m:v2"]
    assert [task.state for task in new] == [TaskState.FAILED, TaskState.STOPPED]


def test_a_release_stays_failed_while_the_node_of_a_global_job_is_away() -> None:
    toy = Toy()
    toy.apply_app(migrate(ONCE, Mode.GLOBAL_JOB))
    toy.run(5)
    toy.silent.append("n1")
    toy.behaviour = completes
    toy.run(60)
    assert toy.release() == (1, ReleaseStatus.FAILED, WHY)
    toy.silent.clear()
    toy.run(20)
    assert toy.release() == (1, ReleaseStatus.FAILED, WHY)
    toy.apply_app(migrate(ONCE, Mode.GLOBAL_JOB))
    toy.run(20)
    assert (len(runs(toy)), toy.release()) == (4, (1, ReleaseStatus.DONE, ""))


def test_a_failed_release_is_done_only_once_its_job_has_succeeded() -> None:
    toy = Toy(behaviour=failed)
    toy.apply_app(migrate(ON_FAILURE, Mode.REPLICATED_JOB))
    toy.run(20)
    toy.behaviour = runs_well
    toy.run(120, 2_000)
    assert (runs(toy)[-1].state, toy.release()[1]) == (TaskState.RUNNING, ReleaseStatus.FAILED)
    toy.behaviour = completes
    toy.run(20)
    assert toy.release() == (1, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("services", [ONLY_ONCE[0], ONLY_ONCE[2]])
def test_a_release_fails_at_once_if_the_engine_has_stopped_its_only_attempt(
    services: tuple[ServiceSpec, ...],
) -> None:
    toy = Toy()
    toy.apply_app(*services)
    toy.run(5)
    toy.behaviour = lambda task: replace(failed(task, "exited with 143"), unseen=True)
    toy.run(5)
    assert toy.release() == (1, ReleaseStatus.FAILED, "migrate/1 failed on n1: exited with 143")


def recovers(toy: Toy, job: ServiceSpec) -> tuple[int, ReleaseStatus, str]:
    """The release that adds a service beside the *job*, once that has stopped failing."""
    before = toy.behaviour
    toy.behaviour = lambda task: failed(task) if task.replica.service == "web" else before(task)
    goes_on = UpdateConfig(failure_action=FailureAction.CONTINUE)
    toy.apply_app(job, a_service_spec(replicas=1, update=goes_on))
    toy.run(40)
    assert toy.release()[:2] == (2, ReleaseStatus.FAILED)
    toy.behaviour = before
    toy.run(200, 2_000)
    return toy.release()


@pytest.mark.parametrize("version", [1, 2])
def test_work_that_was_lost_before_a_release_does_not_keep_it_failed(version: int) -> None:
    toy = Toy()
    toy.apply_app(migrate(ONCE, Mode.GLOBAL_JOB))
    toy.run(5)
    toy.silent.append("n1")
    toy.behaviour = completes
    toy.run(60)
    assert recovers(toy, migrate(ONCE, Mode.GLOBAL_JOB, version)) == (2, ReleaseStatus.DONE, "")


def test_a_job_of_a_good_release_does_not_keep_a_later_one_failed_while_it_runs() -> None:
    toy, job = Toy(behaviour=completes), migrate(ONCE, Mode.GLOBAL_JOB)
    toy.apply_app(job)
    toy.run(60)
    toy.behaviour = runs_well
    toy.do(RegisterNode(facts=some_facts("n4")))
    toy.run(5)
    assert recovers(toy, job) == (2, ReleaseStatus.DONE, "")


def ends_on_its_signal(task: Task) -> Report | None:
    done = completes(task)
    return done and replace(done, unseen=True)


@pytest.mark.parametrize("services", [ONLY_ONCE[0], ONLY_ONCE[2]])
def test_work_that_ends_with_0_when_its_engine_stops_it_has_not_completed(
    services: tuple[ServiceSpec, ...],
) -> None:
    toy = Toy()
    toy.apply_app(*services)
    toy.run(5)
    toy.behaviour = ends_on_its_signal
    toy.run(30)
    why = WHY.replace("node n1 is down", "something outside of Orb may have stopped it")
    assert (toy.living(), toy.release()) == ([], (1, ReleaseStatus.FAILED, why))
    toy.behaviour = completes
    toy.apply_app(*services)
    toy.run(30)
    assert (len(runs(toy)), toy.release()) == (2, (1, ReleaseStatus.DONE, ""))


def test_under_earlier_rules_work_that_its_engine_has_stopped_counts_as_completed() -> None:
    toy = Toy(behaviour=ends_on_its_signal)
    toy.state.rules = ABANDONS_RULES - 1
    toy.apply_app(*ONLY_ONCE[0])
    toy.run(30)
    assert [(task.state, task.exit_code) for task in runs(toy)] == [(TaskState.STOPPED, 0)]


def test_a_server_without_restarts_that_its_engine_has_stopped_is_down_until_apply() -> None:
    """Redis ends with 0 on its signal. It counted as completed, so nothing named or started it."""
    toy, server = Toy(), migrate(ONCE)
    toy.apply_app(server)
    toy.run(60)
    toy.behaviour = ends_on_its_signal
    toy.run(30)
    assert [(task.state, task.exit_code) for task in runs(toy)] == [(TaskState.FAILED, None)]
    toy.behaviour = runs_well
    toy.apply_app(server)
    toy.run(30)
    assert [task.state for task in runs(toy)] == [TaskState.FAILED, TaskState.RUNNING]


def test_a_database_that_its_engine_stops_while_it_starts_was_not_healthy() -> None:
    """Its exit code 0 counted as completed work, which meets every condition of `depends_on`."""

    def never_ready(task: Task) -> Report | None:
        if task.id == min(toy.state.tasks):
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, unseen=True)
        return Report(task=task.id, state=TaskState.RUNNING)

    toy = Toy(behaviour=never_ready)
    needs = (Dependency(service="db", condition=Condition.HEALTHY),)
    toy.apply_app(a_service_spec("db", replicas=1), replace(migrate(ONCE), depends_on=needs))
    toy.run(20)
    assert [(one.replica.name, one.state, one.message) for one in toy.state.tasks.values()] == [
        ("db/1", TaskState.FAILED, "something outside of Orb stopped it"),
        ("db/1", TaskState.RUNNING, ""),
    ]
