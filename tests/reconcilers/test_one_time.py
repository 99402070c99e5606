"""What is meant to end runs once a release, and what was finished stays so."""

from collections.abc import Container
from dataclasses import replace

import pytest

from controlplane.state import indexes
from controlplane.state.commands import (
    ApplyApp,
    RestartServices,
    ScaleService,
    SetSecret,
    StopTasks,
    UndoRelease,
)
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.records import Cause
from controlplane.state.tables import RELEASES_PER_APP_MAX, RULES, Task
from orb.contents import FileKind
from orb.ids import Millis, TaskId
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Port,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import (
    a_grant,
    a_service_key,
    a_service_spec,
    a_volume,
    an_app_with_files,
    with_files,
)
from tests.reconcilers.settling import Toy, failed

ONCE = RestartPolicy(condition=RestartCondition.NONE)
ON_FAILURE = RestartPolicy(condition=RestartCondition.ON_FAILURE)


def tool(version: int, restart: RestartPolicy = ONCE, replicas: int = 1) -> ServiceSpec:
    return a_service_spec("tool", replicas=replicas, restart=restart, image=f"tool:v{version}")


def ends(toy: Toy, *revisions: int) -> None:
    """The tasks of these revisions come to a good end at once."""
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
        if task.revision in revisions
        else None
    )


def runs(toy: Toy, revision: int) -> int:
    """How many tasks of a revision there have been."""
    return len({task.id for task in made(toy) if task.revision == revision})


def made(toy: Toy) -> list[Task]:
    return list(toy.state.tasks.values())


@pytest.mark.parametrize("restart", [ONCE, ON_FAILURE])
def test_the_new_version_runs_once_while_the_old_one_is_still_at_work(
    restart: RestartPolicy,
) -> None:
    toy = Toy()
    toy.apply_app(tool(1, restart))
    toy.run(60)
    ends(toy, 2)
    toy.apply_app(tool(2, restart))
    toy.run(120)
    assert (runs(toy, 2), toy.release()) == (1, (2, ReleaseStatus.DONE, ""))
    assert toy.living() == ["tool/1@n1 r1 RUNNING"]
    toy.run(600, step_ms=5_000)
    assert (runs(toy, 2), toy.living()) == (1, [])


def test_a_lasting_version_goes_when_the_one_time_version_has_ended() -> None:
    toy = Toy()
    toy.apply_app(tool(1, RestartPolicy()))
    toy.run(60)
    ends(toy, 2)
    toy.apply_app(tool(2))
    toy.run(5)
    assert (runs(toy, 2), toy.living()) == (1, [])


def test_what_has_ended_does_not_stand_in_for_a_bad_version_on_a_silent_node() -> None:
    def in_steps(version: int) -> ServiceSpec:
        steps = RolloutSpec(steps=(50, 100), bake_ms=Millis(4_000))
        return replace(tool(version, RestartPolicy(), replicas=2), rollout=steps)

    toy = Toy(nodes=5)
    ends(toy, 1)
    toy.apply_app(tool(1, replicas=2))
    toy.run(60)
    toy.deaf = list(toy.state.nodes)
    toy.apply_app(in_steps(2))
    toy.run(5)
    toy.silent = [*toy.where("tool/1"), *toy.where("tool/2")]
    toy.apply_app(in_steps(3))
    toy.run(5)
    toy.deaf = []
    toy.run(60)
    assert (runs(toy, 1), toy.release()) == (2, (3, ReleaseStatus.DONE, ""))


def test_what_has_ended_does_not_run_again_by_the_policy_of_the_next_release() -> None:
    toy = Toy()
    ends(toy, 1)
    toy.apply_app(tool(1))
    toy.run(60)
    waits = (Dependency(service="db", condition=Condition.HEALTHY),)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING, container_id="c")
    database = a_service_spec("db", replicas=1)
    toy.apply_app(replace(tool(2, RestartPolicy()), depends_on=waits), database)
    toy.run(120)
    assert [task.replica.service for task in made(toy) if task.wanted] == ["db"]


@pytest.mark.parametrize("restart", [ONCE, ON_FAILURE])
def test_what_has_ended_does_not_run_again_after_many_releases(restart: RestartPolicy) -> None:
    def behaviour(task: Task) -> Report:
        if task.replica.service == "tool":
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
        return Report(task=task.id, state=TaskState.RUNNING, container_id="c")

    toy = Toy(behaviour=behaviour)
    toy.apply_app(tool(1, restart), a_service_spec("db", replicas=1))
    toy.run(5)
    done = of_tool(toy)
    waits = (Dependency(service="db", condition=Condition.HEALTHY),)
    for version in range(RELEASES_PER_APP_MAX + 2):
        database = a_service_spec("db", replicas=1, image=f"db:v{version}")
        toy.apply_app(replace(tool(2, RestartPolicy()), depends_on=waits), database)
    toy.run(10)
    assert of_tool(toy) == done


def test_an_undo_past_many_unfinished_releases_does_not_repeat_older_work() -> None:
    def behaviour(task: Task) -> Report | None:
        if task.replica.service == "tool":
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
        return Report(task=task.id, state=TaskState.RUNNING, ready=task.revision == 1)

    toy, work = Toy(behaviour=behaviour), tool(1)
    for version in range(RELEASES_PER_APP_MAX + 3):
        web = a_service_spec(replicas=1, image=f"web:v{version}")
        container = replace(work.task.container, command=("feb" if version else "jan",))
        toy.apply_app(replace(work, task=replace(work.task, container=container)), web)
        toy.run(10 if version < 4 else 0, 2_000)
    assert toy.do(UndoRelease(app=a_service_key().owner)).details[0] == "tool: removed"


def test_a_silent_node_does_not_make_a_one_time_task_run_beside_itself() -> None:
    toy = Toy()
    toy.apply_app(tool(1, ON_FAILURE))
    toy.run(60)
    toy.silent.append("n1")
    toy.run(8)
    assert len(toy.living()) == 1


@pytest.mark.parametrize("steps", [(), (50, 100)])
def test_a_mended_version_starts_where_the_old_one_had_ended_for_good(
    steps: tuple[int, ...],
) -> None:
    rollout = RolloutSpec(steps=steps, bake_ms=Millis(5_000))
    toy = Toy()
    toy.apply_app(replace(tool(1, replicas=2), rollout=rollout))
    toy.run(60)
    toy.behaviour = lambda task: failed(task) if task.revision == 1 else None
    toy.run(5)
    toy.apply_app(replace(tool(2, replicas=2), rollout=rollout))
    toy.run(60)
    assert toy.living() == ["tool/1@n1 r2 RUNNING", "tool/2@n2 r2 RUNNING"]


def test_a_replica_that_has_done_its_work_holds_up_no_scaling_down() -> None:
    toy = Toy()
    toy.apply_app(tool(1, ON_FAILURE, replicas=3))
    toy.run(60)
    first = min(toy.state.tasks)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0) if task.id == first else None
    )
    toy.run(5)
    toy.do(ScaleService(service=a_service_key("tool"), replicas=1))
    toy.run(5)
    assert toy.living() == []


@pytest.mark.parametrize("attempts", [3, 20, 30])
def test_attempts_count_until_a_replica_has_been_well_for_a_while(attempts: int) -> None:
    policy = RestartPolicy(condition=RestartCondition.ON_FAILURE, attempts_max=attempts)
    toy = Toy()
    toy.apply_app(tool(1, policy))
    for _ in range(attempts + 5):
        toy.run(15 * 60, step_ms=60_000)
        victims = list(toy.state.tasks)
        toy.behaviour = lambda task, victims=victims: failed(task) if task.id in victims else None
        toy.run(5)
        assert len(toy.living()) == 1
    toy.behaviour = failed
    toy.run(attempts * 70, step_ms=10_000)
    assert len(toy.state.replicas[next(iter(toy.state.replicas))].failures) == attempts + 1


def test_a_late_word_of_a_stopped_task_does_not_start_finished_work_again() -> None:
    toy = Toy()
    toy.apply_app(tool(1, replicas=2))
    toy.run(5)
    (node,) = toy.where("tool/2")
    toy.silent = [node]
    toy.run(1)
    for count in (1, 2):
        toy.do(ScaleService(service=a_service_key("tool"), replicas=count))
        toy.run(1)
    ends(toy, 1)
    toy.run(2)
    toy.silent = []
    toy.run(20)
    assert runs(toy, 1) == 3
    assert toy.living() == []


def test_a_failure_under_a_clock_that_was_ahead_does_not_start_finished_work_again() -> None:
    toy = Toy()
    toy.behaviour = failed
    toy.now = Millis(toy.now + 600_000)
    toy.apply_app(tool(1, ON_FAILURE))
    toy.run(0.5)
    ends(toy, 1)
    toy.now = toy.leading_since = Millis(toy.now - 600_000)
    toy.run(60)
    assert [task.state for task in made(toy)] == [TaskState.FAILED, TaskState.STOPPED]


def test_work_of_a_server_that_ended_under_a_clock_that_was_ahead_is_not_repeated() -> None:
    server = tool(1, ON_FAILURE)
    toy = Toy(behaviour=failed)
    toy.apply_app(replace(server, task=replace(server.task, ports=(Port(target=80),))))
    toy.run(0.5)
    toy.now = Millis(toy.now + 600_000)
    ends(toy, 1)
    toy.run(1)
    toy.now = toy.leading_since = Millis(toy.now - 300_000)
    toy.run(60)
    assert [task.state for task in made(toy)] == [TaskState.FAILED, TaskState.STOPPED]


def test_a_server_that_ends_while_its_predecessor_stops_is_not_started_again() -> None:
    server = tool(1, ON_FAILURE)
    toy = Toy(stops_slowly=True)
    toy.apply_app(replace(server, task=replace(server.task, ports=(Port(target=80),))))
    toy.run(60)
    toy.set_availability(toy.where("tool/1")[0], Availability.DRAINING)
    while not any("STOP" in line for line in toy.living()):
        toy.run(0.5)
    ends(toy, 1)
    toy.run(60)
    assert runs(toy, 1) == 2


def work(policy: RestartPolicy = ONCE, mode: Mode = Mode.REPLICATED) -> ServiceSpec:
    """Two replicas (or one a node) that see the secret, and start after the database."""
    waits = (Dependency(service="db", condition=Condition.HEALTHY, restart=True),)
    return replace(with_pass(tool(1, policy, replicas=2)), mode=mode, depends_on=waits)


def with_pass(service: ServiceSpec) -> ServiceSpec:
    return with_files(service, a_grant("pass", b"", kind=FileKind.SECRET))


def set_pass(toy: Toy, content: bytes) -> None:
    toy.do(SetSecret(environment="default", name="pass", content=content))


def apply_with_pass(toy: Toy, service: ServiceSpec) -> None:
    database = with_pass(a_service_spec("db", replicas=1))
    spec = an_app_with_files(database, service, external=("pass",))
    toy.do(ApplyApp(environment="default", spec=spec))


def content_of(toy: Toy, task: Task) -> bytes:
    (grant,) = toy.state.spec_of(task).container.files
    return toy.state.blobs[grant.digest]


def of_tool(toy: Toy) -> list[Task]:
    return [task for task in made(toy) if task.replica.service == "tool"]


def end_tools(toy: Toy, *, failing: Container[int] = ()) -> None:
    """The tasks of `tool` end at once, well but for the replicas that fail."""

    def behaviour(task: Task) -> Report | None:
        if task.replica.service != "tool":
            return None
        if task.replica.number in failing:
            return failed(task)
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")

    toy.behaviour = behaviour


@pytest.mark.parametrize(
    "service",
    [work(), work(ON_FAILURE), work(mode=Mode.REPLICATED_JOB), work(mode=Mode.GLOBAL_JOB)],
    ids=["no", "on-failure", "job", "global-job"],
)
def test_a_new_secret_repeats_no_work_that_is_done(service: ServiceSpec) -> None:
    toy = Toy()
    end_tools(toy)
    set_pass(toy, b"old")
    apply_with_pass(toy, service)
    toy.run(120)
    before = [task.id for task in of_tool(toy)]
    set_pass(toy, b"new")
    toy.run(120)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
    assert toy.living() == ["db/1@n2 r2 RUNNING"]
    apply_with_pass(toy, service)
    toy.run(60)
    assert [task.id for task in of_tool(toy)] == before
    image = replace(service.task.container, image="tool:v2")
    apply_with_pass(toy, replace(service, task=replace(service.task, container=image)))
    toy.run(120)
    again = [task for task in of_tool(toy) if task.id not in before]
    assert [content_of(toy, task) for task in again] == [b"new"] * len(before)


def with_finished_version(policy: RestartPolicy) -> Toy:
    """The first version of the tool still runs; the second one has completed its work."""
    toy = Toy()
    set_pass(toy, b"old")
    apply_with_pass(toy, with_pass(tool(1, policy)))
    toy.run(60)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")
        if task.replica.service == "tool" and task.revision > 1
        else None
    )
    apply_with_pass(toy, with_pass(tool(2, policy)))
    toy.run(5)
    return toy


@pytest.mark.parametrize("policy", [ONCE, ON_FAILURE])
def test_a_new_secret_repeats_no_work_while_an_older_version_is_still_at_work(
    policy: RestartPolicy,
) -> None:
    toy = with_finished_version(policy)
    before = [(task.id, task.state) for task in of_tool(toy)]
    assert [state for _, state in before] == [TaskState.RUNNING, TaskState.STOPPED]
    set_pass(toy, b"new")
    toy.run(5)
    assert [(task.id, task.state) for task in of_tool(toy)] == before


def test_a_new_secret_repeats_no_work_after_which_a_stand_in_of_the_older_version_ran() -> None:
    toy = with_finished_version(ON_FAILURE)
    first = of_tool(toy)[0]
    stand_in = replace(first, id=TaskId(max(toy.state.tasks) + 1), cause=Cause.STAND_IN)
    indexes.put_task(toy.state, stand_in)
    toy.run(1)
    old = tuple(task.id for task in of_tool(toy) if task.revision == 1)
    toy.do(StopTasks(tasks=old, reason="a test"))
    toy.run(5)
    before = [(task.id, task.state) for task in of_tool(toy)]
    assert [state for _, state in before] == [TaskState.STOPPED] * 3
    set_pass(toy, b"new")
    toy.run(5)
    assert [(task.id, task.state) for task in of_tool(toy)] == before


def test_a_new_secret_gives_failed_work_another_try() -> None:
    toy = Toy()
    end_tools(toy, failing=(2,))
    set_pass(toy, b"old")
    apply_with_pass(toy, work())
    toy.run(60)
    end_tools(toy)
    set_pass(toy, b"new")
    toy.run(60)
    assert [task.replica.number for task in of_tool(toy)] == [1, 2, 2]


def test_who_asks_for_it_runs_finished_work_again() -> None:
    toy = Toy()
    end_tools(toy)
    set_pass(toy, b"old")
    apply_with_pass(toy, work())
    toy.run(60)
    set_pass(toy, b"new")
    toy.run(60)
    toy.do(RestartServices(app=a_service_key("tool").owner, services=("tool",)))
    toy.run(60)
    assert [content_of(toy, task) for task in of_tool(toy)] == [b"new"] * 4


@pytest.mark.parametrize("rules", [1, 2, RULES])
@pytest.mark.parametrize("policy", [ONCE, ON_FAILURE])
def test_scaled_from_0_it_runs_again(policy: RestartPolicy, rules: int) -> None:
    """Tools are often kept at 0 replicas, and scaled up for each run; also during an upgrade."""
    toy = Toy()
    toy.state.rules = rules
    ends(toy, 1)
    toy.apply_app(tool(1, policy))
    toy.run(10)
    seen = set(toy.state.tasks)
    for count in (0, 1, 0, 1):
        toy.do(ScaleService(service=a_service_key("tool"), replicas=count))
        toy.run(10)
        seen.update(toy.state.tasks)
    assert len(seen) == 3


def test_a_replica_with_data_that_comes_back_runs_again_where_its_data_is() -> None:
    toy = Toy()
    ends(toy, 1)
    once = a_service_spec("tool", replicas=2, restart=ONCE, mounts=(a_volume(),))
    toy.apply_app(once)
    toy.run(10)
    for count in (1, 2):
        toy.do(ScaleService(service=a_service_key("tool"), replicas=count))
        toy.run(10)
    again = [(task.replica.number, task.node) for task in of_tool(toy)]
    assert again == [(1, "n1"), (2, "n2"), (2, "n2")]


def test_scaled_from_0_it_starts_without_the_back_off_of_before() -> None:
    toy = Toy(behaviour=failed)
    slow = RestartPolicy(delay_ms=60_000, delay_max_ms=600_000)
    toy.apply_app(tool(1, slow))
    toy.run(100)
    before = runs(toy, 1)
    toy.do(ScaleService(service=a_service_key("tool"), replicas=0))
    toy.run(1)
    toy.do(ScaleService(service=a_service_key("tool"), replicas=1))
    toy.run(1)
    assert runs(toy, 1) == before + 1


@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.REPLICATED_JOB])
def test_what_the_end_of_an_engine_has_stopped_is_not_complete(mode: Mode) -> None:
    """A server ends with exit code 0 when its engine is updated. It then stayed down for good."""
    toy = Toy(nodes=1)
    toy.apply_app(replace(tool(1, ON_FAILURE), mode=mode))
    toy.run(60)
    (first,) = made(toy)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STOPPED, exit_code=0, unseen=True)
        if task.id == first.id
        else None
    )
    toy.run(30)
    assert [task.state for task in made(toy)] == [TaskState.FAILED, TaskState.RUNNING]
    assert made(toy)[0].message == "something outside of Orb stopped it"
    ends(toy, 1)
    toy.run(30)
    assert (toy.living(), toy.release()) == ([], (1, ReleaseStatus.DONE, ""))


def test_a_version_that_was_left_again_keeps_its_policy() -> None:
    toy = Toy()
    toy.apply_app(tool(1, RestartPolicy()))
    toy.run(60)
    toy.deaf = list(toy.state.nodes)
    toy.apply_app(tool(2, ONCE))
    toy.run(1)
    toy.apply_app(tool(1, RestartPolicy()))
    service = toy.state.services[a_service_key("tool")]
    left = earlier_spec(toy.state, service, 2)
    assert (service.revision, left and left.restart) == (1, ONCE)


@pytest.mark.parametrize("mode", [Mode.GLOBAL_JOB, Mode.GLOBAL])
def test_work_on_a_node_is_not_repeated_when_its_drain_ends(mode: Mode) -> None:
    toy = Toy()
    ends(toy, 1)
    toy.apply_app(replace(tool(1), mode=mode))
    toy.run(30)
    done = made(toy)
    for wish in (Availability.DRAINING, Availability.ACTIVE):
        toy.set_availability("n1", wish)
        toy.run(30)
    assert (len(done), made(toy)) == (3, done)


def test_a_run_for_a_new_release_is_no_restart() -> None:
    toy = Toy()
    ends(toy, 1, 2, 3)
    for version in (1, 2, 3):
        toy.apply_app(tool(version))
        toy.run(60)
    assert (runs(toy, 3), [one.restarts for one in toy.state.replicas.values()]) == (1, [0])
