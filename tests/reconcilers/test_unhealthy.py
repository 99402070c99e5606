"""Of tasks that fail their health check, those are ended for which that may help."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.services import services
from controlplane.dispatcher.unhealthy import Unhealthy
from controlplane.reconcilers.unhealthy import (
    FILL_MS,
    TRIAL_MS,
    fail_together,
    likely_causes,
    to_end,
)
from controlplane.state.commands import ReportTasks
from controlplane.state.tables import Replica, Service, State, Task
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    Healthcheck,
    Mode,
    Mount,
    MountKind,
    Port,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
)
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import (
    NOW,
    a_node,
    a_replica,
    a_report,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
    a_task_spec,
    a_volume,
)
from tests.reconcilers.settling import Toy, failed
from tests.test_leader import ManualClock

LATER = Millis(NOW + 2 * TRIAL_MS)
CHECK = Healthcheck(test=("CMD-SHELL", "wget -qO- http://db:5432/"))


def a_web(replicas: int = 3, check: Healthcheck | None = None) -> Service:
    return a_service(spec=a_service_spec(replicas=replicas, task=a_task_spec(healthcheck=check)))


def was_ready(number: int, *, ready: bool = False) -> Task:
    task = a_task(number, f"web/{number}", node="n1", ready=ready)
    return replace(task, served_since=NOW)


def replacement(number: int, replica: int, at: Millis = LATER) -> Task:
    return a_task(number, f"web/{replica}", node="n1", ready=False, created_at=at)


def a_state(*records: Task | Replica | Service, done: bool = True) -> State:
    web = [] if any(isinstance(record, Service) for record in records) else [a_web()]
    state = a_state_with(a_node("n1"), *web, *records)
    for releases in state.releases.values():
        for number, release in list(releases.items()):
            status = ReleaseStatus.DONE if done else ReleaseStatus.ROLLING
            releases[number] = replace(release, status=status)
    return state


def ended(state: State, *failing: int, since: Millis = LATER, now: Millis = LATER) -> list[int]:
    given_up = {TaskId(task): since for task in failing}
    return [task.id for task in to_end(state, state.services[a_service_key()], given_up, now)]


def test_one_that_fails_while_others_are_well_is_ended() -> None:
    state = a_state(was_ready(1), was_ready(2, ready=True), was_ready(3, ready=True))
    assert ended(state, 1) == [1]


A_BIND = Mount(kind=MountKind.BIND, source="/srv/data", target="/data")


@pytest.mark.parametrize("done", [True, False])
@pytest.mark.parametrize("mount", [a_volume(), A_BIND])
def test_a_database_that_repairs_or_creates_its_files_is_never_ended(
    mount: Mount, *, done: bool
) -> None:
    database = a_service(spec=a_service_spec(replicas=1, mounts=(mount,)))
    crashed = replace(was_ready(1), desired=Desired.STOP, state=TaskState.FAILED)
    state = a_state(database, crashed, replacement(2, 1), done=done)
    assert ended(state, 2) == []
    assert ended(state, 2, now=Millis(LATER + 100 * FILL_MS)) == []
    assert ended(a_state(database, was_ready(1)), 1) == [1]
    reading = a_service(spec=a_service_spec(replicas=1, mounts=(replace(mount, read_only=True),)))
    assert ended(a_state(reading, replacement(1, 1), done=done), 1) == [1]


@pytest.mark.parametrize("automatic", [True, False])
def test_a_new_version_with_data_is_given_up_late_and_the_one_after_it_never(
    *, automatic: bool
) -> None:
    database = a_service(spec=a_service_spec(replicas=1, mounts=(a_volume(),)), revision=2)
    state = a_state(database, replace(replacement(1, 1), revision=2))
    (app,) = state.apps.values()
    good = replace(state.releases[app.key][app.release], number=1, status=ReleaseStatus.DONE)
    new = replace(good, number=2, status=ReleaseStatus.ROLLING, automatic=automatic)
    state.releases[app.key].update({1: good, 2: new})
    state.apps[app.key] = replace(app, release=2)
    assert ended(state, 1) == []
    assert ended(state, 1, now=Millis(LATER + FILL_MS)) == ([] if automatic else [1])


def test_the_second_of_three_waits_until_it_is_known_that_the_third_is_well() -> None:
    state = a_state(was_ready(1), was_ready(2), was_ready(3, ready=True))
    assert ended(state, 1, 2) == [1]
    assert ended(state, 1, 2, since=Millis(LATER - 60_000)) == [1, 2]


def test_of_replicas_that_fail_together_one_is_tried_anew_and_the_others_run_on() -> None:
    state = a_state(was_ready(1), was_ready(2), was_ready(3))
    assert ended(state, 1, 2, 3) == [1]
    assert fail_together(state, state.services[a_service_key()])
    starting = a_state(was_ready(2), was_ready(3), replacement(4, 1))
    assert ended(starting, 2, 3) == []
    assert ended(starting, 2, 3, 4) == []
    assert ended(starting, 2, 3, 4, now=Millis(LATER + TRIAL_MS)) == [2]
    just_ended = a_state(a_replica("web/1", failures=(LATER,)), was_ready(2), was_ready(3))
    assert ended(just_ended, 2, 3) == []


def test_once_the_one_that_was_tried_is_well_the_others_follow() -> None:
    healthy = replace(replacement(4, 1), ready=True, served_since=LATER, ready_since=LATER)
    state = a_state(was_ready(2), was_ready(3), healthy)
    assert ended(state, 2, 3) == [2]


def test_the_only_replica_is_ended_unless_something_that_it_needs_is_away() -> None:
    assert ended(a_state(a_web(1), was_ready(1)), 1) == [1]
    needs = (a_web(1, CHECK), a_service("db", replicas=0), was_ready(1))
    assert ended(a_state(*needs), 1) == []
    assert ended(a_state(*needs), 1, now=Millis(LATER + TRIAL_MS)) == [1]


def test_only_what_keeps_running_is_said_to_and_only_what_answers_is_said_to_be_well() -> None:
    alone, stopping = was_ready(1), replace(was_ready(1), state=TaskState.STOPPING)
    assert told(a_state(a_web(1), alone), a_state(a_web(1), stopping)) == []
    together = a_state(a_web(2), was_ready(1), was_ready(2))
    one_stops = a_state(a_web(2), replace(stopping, desired=Desired.STOP), was_ready(2))
    mended = a_state(a_web(2), was_ready(1, ready=True), was_ready(2))
    assert told(together, one_stops, mended) == ["service.unhealthy", "service.well"]


def told(*states: State) -> list[str]:
    """The kinds of events while task 1 fails and the state becomes one after the other."""
    kinds: list[str] = []
    unhealthy = Unhealthy(states[0], lambda event: kinds.append(event.kind))
    unhealthy.heard([replace(a_report(1), unhealthy=True)], NOW)
    for state in states:
        unhealthy._state = state
        unhealthy.look(LATER)
    return kinds


def test_a_new_version_that_fails_is_ended_so_that_its_release_learns_of_it() -> None:
    state = a_state(was_ready(1), was_ready(2), was_ready(3), done=False)
    assert ended(state, 1, 2, 3) == [1, 2, 3]


@pytest.mark.parametrize(
    ("spec", "causes"),
    [
        (a_service_spec(depends_on=(Dependency(service="db"),)), ["db"]),
        (a_service_spec(task=a_task_spec(healthcheck=CHECK)), ["db"]),
        (a_service_spec(task=a_task_spec(environment={"URL": "pg://u:p@db/x"})), ["db"]),
        (a_service_spec(task=a_task_spec(environment={"URL": "pg://u:p@my-db.org/db2"})), []),
    ],
)
def test_the_likely_cause_is_what_it_is_told_of_and_is_away(
    spec: ServiceSpec, causes: list[str]
) -> None:
    web = a_service(spec=spec)
    state = a_state(web, a_service("db", replicas=0), was_ready(1))
    assert list(likely_causes(state, web)) == causes


ONCE = RestartPolicy(condition=RestartCondition.NONE)


@pytest.mark.parametrize("replicas", [1, 3])
def test_one_that_nothing_would_replace_runs_on_unless_its_release_must_learn_of_it(
    replicas: int,
) -> None:
    """It may recover, as it would in Compose."""
    web = a_service(spec=a_service_spec(replicas=replicas, restart=ONCE))
    tasks = [was_ready(number + 1) for number in range(replicas)]
    failing = [task.id for task in tasks]
    assert ended(a_state(web, *tasks), *failing) == []
    assert ended(a_state(web, *tasks, done=False), *failing) == failing


@pytest.mark.parametrize("mode", [Mode.REPLICATED, Mode.REPLICATED_JOB, Mode.GLOBAL_JOB])
@pytest.mark.parametrize(("check", "expected"), [(None, []), (CHECK, [1])])
def test_work_is_not_ended_for_a_check_that_only_its_image_has(
    mode: Mode, check: Healthcheck | None, expected: list[int]
) -> None:
    """A migration often has the image of a web service, and never answers that one's check."""
    work = a_service_spec(replicas=1, mode=mode, restart=ONCE, task=a_task_spec(healthcheck=check))
    needs = () if work.is_job else (Dependency(service="web", condition=Condition.COMPLETED),)
    other = a_service("other", spec=a_service_spec("other", depends_on=needs))
    state = a_state(a_service(spec=work), other, replacement(1, 1), done=False)
    assert ended(state, 1) == expected
    assert ended(a_state(a_service(spec=work), other, was_ready(1), done=False), 1) == [1]


@pytest.mark.parametrize(
    ("failures", "window_ms", "expected"), [(1, 0, [1]), (2, 0, []), (2, 60_000, [1])]
)
def test_the_last_attempt_runs_on(failures: int, window_ms: int, expected: list[int]) -> None:
    """Within a window, another attempt follows later."""
    policy = RestartPolicy(attempts_max=2, window_ms=Millis(window_ms))
    web = a_service(spec=a_service_spec(replicas=1, restart=policy))
    replica = a_replica("web/1", failures=(NOW,) * failures)
    assert ended(a_state(web, replica, was_ready(1)), 1) == expected
    assert ended(a_state(web, replica, was_ready(1), done=False), 1) == [1]


@pytest.mark.parametrize(
    ("old", "new", "is_ended"), [(RestartPolicy(), ONCE, True), (ONCE, RestartPolicy(), False)]
)
def test_a_task_that_a_release_has_not_reached_is_judged_by_its_own_policy(
    old: RestartPolicy, new: RestartPolicy, *, is_ended: bool
) -> None:
    toy = Toy()
    toy.apply_app(a_service_spec(replicas=1, restart=old))
    toy.run(60)
    (task,) = toy.state.tasks
    waits = (Dependency(service="db"),)
    web = a_service_spec(replicas=1, restart=new, image="app:v2", depends_on=waits)
    toy.behaviour = lambda one: None if one.id == task else a_report(one.id, TaskState.PREPARING)
    toy.apply_app(web, a_service_spec("db", replicas=1))
    toy.run(5)
    long_ago = Millis(toy.now - TRIAL_MS)
    assert ended(toy.state, task, since=long_ago, now=toy.now) == ([task] if is_ended else [])


@pytest.mark.parametrize(
    ("before", "expected"),
    [
        (replace(replacement(1, 1), state=TaskState.FAILED), []),
        (replace(was_ready(1), state=TaskState.STOPPED, exit_code=0), []),
        (replace(was_ready(1), state=TaskState.STOPPED, desired=Desired.STOP), [2]),
    ],
)
@pytest.mark.parametrize("condition", RestartCondition)
def test_a_one_time_task_is_not_ended_for_the_check_of_its_image_unless_it_was_a_worker(
    before: Task, expected: list[int], condition: RestartCondition
) -> None:
    assert ended(a_state(portless(condition), before, replacement(2, 1), done=False), 2) == expected


def portless(condition: RestartCondition) -> Service:
    """A service without ports; with `ANY`, its manifest names no policy."""
    policy, may_finish = RestartPolicy(condition=condition), condition is RestartCondition.ANY
    spec = a_service_spec(replicas=1, restart=policy, task=a_task_spec(ports=()))
    return replace(a_service(spec=replace(spec, may_finish=may_finish)), may_finish=may_finish)


def test_work_that_has_completed_after_a_failure_is_no_worker() -> None:
    crashed = replace(was_ready(1), state=TaskState.FAILED, exit_code=1)
    done = replace(a_task(2, "web/1", node="n1"), state=TaskState.STOPPED, exit_code=0, ready=False)
    work = portless(RestartCondition.ON_FAILURE)
    assert ended(a_state(work, crashed, done, replacement(3, 1), done=False), 3) == []


def test_a_service_that_is_known_to_keep_running_is_ended_for_the_check_of_its_image() -> None:
    new, hung = portless(RestartCondition.ANY), replacement(1, 1)
    assert ended(a_state(replace(new, may_finish=False), hung, done=False), 1) == [1]
    needs = (Dependency(service="web", condition=Condition.HEALTHY),)
    other = a_service("other", spec=a_service_spec("other", depends_on=needs))
    assert ended(a_state(new, other, hung, done=False), 1) == [1]


@pytest.mark.parametrize(("done", "expected"), [(True, [1]), (False, [])])
def test_a_worker_stays_one_when_its_last_healthy_task_is_forgotten(
    expected: list[int], *, done: bool
) -> None:
    worker, replica = portless(RestartCondition.ON_FAILURE), a_replica("web/1", restarts=4)
    assert ended(a_state(worker, replica, replacement(1, 1), done=done), 1) == expected


def test_a_worker_that_hangs_at_each_start_is_ended_also_if_no_release_is_done() -> None:
    cluster = Toy(nodes=1)
    cluster.apply_app(portless(RestartCondition.ON_FAILURE).spec)
    cluster.run(5)
    cluster.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING, ready=False)
    for _ in range(6):
        (task,) = (one for one in cluster.state.tasks.values() if one.wanted)
        assert ended(cluster.state, task.id, since=cluster.now, now=cluster.now) == [task.id]
        cluster.do(ReportTasks(node=NodeName("n1"), reports=(failed(task),)))
        cluster.run(40, 4_000)
    assert cluster.release()[1] is ReleaseStatus.FAILED


def test_a_server_that_is_never_restarted_is_ended_for_the_check_of_its_image() -> None:
    spec = a_service_spec(replicas=1, restart=ONCE, task=a_task_spec(ports=(Port(target=80),)))
    assert ended(a_state(a_service(spec=spec), replacement(1, 1), done=False), 1) == [1]


@pytest.mark.parametrize(("restart", "causes"), [(ONCE, []), (RestartPolicy(), ["db"])])
def test_a_service_that_has_completed_is_no_cause_and_delays_no_replacement(
    restart: RestartPolicy, causes: list[str]
) -> None:
    web = a_service(spec=a_service_spec(replicas=1, depends_on=(Dependency(service="db"),)))
    other = a_service("db", spec=a_service_spec("db", replicas=1, restart=restart))
    done = a_task(2, "db/1", node="n1", state=TaskState.STOPPED, exit_code=0)
    state = a_state(web, other, was_ready(1), replace(done, desired=Desired.RUN))
    assert (list(likely_causes(state, web)), ended(state, 1)) == (causes, [] if causes else [1])


def a_crash(number: int, replica: int, at: Millis = LATER) -> Task:
    return replace(replacement(number, replica), state=TaskState.FAILED, since=at)


@pytest.mark.parametrize("replicas", [2, 3])
@pytest.mark.parametrize(
    "last", [a_crash(9, 1), replace(a_crash(9, 1), state=TaskState.STOPPED, exit_code=0)]
)
def test_no_other_is_ended_while_the_one_that_was_tried_has_no_task(
    replicas: int, last: Task
) -> None:
    others = range(2, replicas + 1)
    state = a_state(a_web(replicas), replace(last, desired=Desired.RUN), *map(was_ready, others))
    assert ended(state, *others) == []
    assert ended(state, *others, since=NOW, now=Millis(LATER + TRIAL_MS - 1)) == []


def test_a_last_attempt_delays_for_five_minutes_or_while_a_likely_cause_lasts() -> None:
    tasks = replace(a_crash(9, 1), desired=Desired.RUN), was_ready(2)
    assert ended(a_state(a_web(2), *tasks), 2, now=Millis(LATER + TRIAL_MS)) == [2]
    state = a_state(a_web(2, CHECK), a_service("db"), *tasks)
    assert ended(state, 2, now=Millis(LATER + 10 * TRIAL_MS)) == []


def test_an_attempt_by_a_clock_that_was_ahead_delays_no_replacement() -> None:
    ahead = replace(a_crash(9, 1, Millis(LATER + 1)), desired=Desired.RUN)
    assert ended(a_state(a_web(2), ahead, was_ready(2)), 2) == [2]


@pytest.mark.parametrize(("ago_ms", "expected"), [(30_000, []), (90_000, [2]), (600_000, [])])
def test_an_earlier_crash_loop_delays_no_replacement(ago_ms: int, expected: list[int]) -> None:
    replica = a_replica(failures=(LATER - ago_ms, LATER), failed_on=("n1", "n1"))
    last = replace(a_crash(9, 1), desired=Desired.RUN)
    assert ended(a_state(a_web(2), replica, last, was_ready(2)), 2) == expected


def test_a_replica_that_ended_long_before_or_has_done_its_work_delays_no_replacement() -> None:
    long_before = replace(a_crash(9, 1, NOW), desired=Desired.RUN)
    assert ended(a_state(a_web(2), long_before, was_ready(2)), 2) == [2]
    done = replace(a_crash(9, 1), state=TaskState.STOPPED, exit_code=0, desired=Desired.RUN)
    work = portless(RestartCondition.ON_FAILURE)
    work = replace(work, spec=replace(work.spec, replicas=2))
    assert ended(a_state(work, done, was_ready(2)), 2) == [2]


@pytest.mark.parametrize(
    ("mounts", "expected"),
    [((a_volume(),), [[], [], [], [1]]), ((), [[1]] * 4)],
    ids=["with data", "without"],
)
def test_a_task_with_data_runs_on_until_it_has_had_room_to_save_it(mounts, expected) -> None:
    web = a_service(spec=a_service_spec(replicas=1, task=a_task_spec(mounts=mounts)))
    state = a_state(web, was_ready(1))
    node, unhealthy, seen = state.nodes[NodeName("n1")], Unhealthy(state, lambda _: None), []
    unhealthy.heard([replace(a_report(1), unhealthy=True)], NOW)
    for seconds, is_full in ((0, True), (3_600, True), (3_670, False), (3_680, False)):
        state.nodes[node.name] = replace(node, facts=replace(node.facts, disk_full=is_full))
        unhealthy.look(Millis(NOW + seconds * 1000))
        seen.append([*unhealthy.to_end])
    assert seen == expected


def test_its_view_names_the_full_disk() -> None:
    web = a_service(spec=a_service_spec(replicas=1, task=a_task_spec(mounts=(a_volume(),))))
    state = a_state(web, was_ready(1))
    node = state.nodes[NodeName("n1")]
    state.nodes[node.name] = replace(node, facts=replace(node.facts, disk_full=True))
    [view] = services(a_look(state), Filter())
    assert view.message.endswith("its disk is full and it may not have saved its data")


@pytest.mark.parametrize(
    ("image", "mounts", "done", "expected"),
    [
        ("redis:7", (a_volume(),), True, []),
        ("valkey/valkey", (a_volume(),), True, []),
        ("redis/redis-stack-server", (a_volume(),), True, []),
        ("redis:7", (), True, [1]),
        ("redis:7", (a_volume(),), False, [1]),
        ("postgres", (a_volume(),), True, [1]),
        ("shop-redis-worker", (a_volume(),), True, [1]),
    ],
)
def test_a_database_with_unsaved_changes_runs_on(image, mounts, done, expected) -> None:
    web = a_service(spec=a_service_spec(replicas=1, image=image, mounts=mounts))
    state = a_state(web, was_ready(1), done=done)
    assert ended(state, 1) == expected
    [view] = services(a_look(state), Filter())
    assert view.message.endswith("`orbctl restart shop.web` replaces it") == (not expected)


@pytest.mark.parametrize(
    ("command", "check", "expected"),
    [
        ("redis-server --appendonly yes", "true", []),
        ("/usr/bin/valkey-server", "true", []),
        ("", "redis-cli -a secret ping", []),
        ("", "redis-cli -h 127.0.0.1 ping", []),
        ("", "redis-cli -h $(hostname) ping", []),
        ("", "redis-cli -u redis://:secret@localhost ping", []),
        ("", "redis-cli -h cache ping", [1]),
        ("", "redis-cli -h$HOST ping", [1]),
        ("", "redis-cli -h 0.0.0.0 ping", []),
        ("gosu redis redis-server", "true", []),
        ("./wait-for.sh redis-server 6379 -- worker", "true", [1]),
        ("", "redis-cli -u redis://cache ping", [1]),
        ("worker --broker redis://redis-server:6379", "true", [1]),
        ("worker --host=redis-server", "true", [1]),
        ("worker --host redis-server", "true", [1]),
        ("sh -c chown redis /data && exec redis-server", "true", []),
    ],
)
def test_so_does_one_in_an_image_of_another_name(command, check, expected) -> None:
    task = a_task_spec(mounts=(a_volume(),), healthcheck=Healthcheck(test=("CMD-SHELL", check)))
    task = replace(task, container=replace(task.container, command=tuple(command.split())))
    state = a_state(a_service(spec=a_service_spec(replicas=1, task=task)), was_ready(1))
    assert ended(state, 1) == expected


@pytest.mark.parametrize("jump_ms", [-3_600_000, 3_600_000])
def test_it_has_that_time_whichever_way_the_clock_jumps(jump_ms: int) -> None:
    web = a_service(spec=a_service_spec(replicas=1, task=a_task_spec(mounts=(a_volume(),))))
    state, clock, seen = a_state(web, was_ready(1)), ManualClock(), []
    node, unhealthy = state.nodes[NodeName("n1")], Unhealthy(state, lambda _: None)
    state.nodes[node.name] = replace(node, facts=replace(node.facts, disk_full=True))
    unhealthy.heard([replace(a_report(1), unhealthy=True)], unhealthy.read(clock))
    unhealthy.look(unhealthy.read(clock))
    state.nodes[node.name], clock.jumped_ms = node, jump_ms
    for seconds in (70, 10):
        clock.freeze(seconds)
        seen.append(unhealthy.look(unhealthy.read(clock)))
    assert seen == [[], ["n1"]]


@pytest.mark.parametrize("replicas", [1, 2])
def test_an_update_that_waits_for_room_delays_no_replacement(replicas: int) -> None:
    waiting = a_task(9, "web/1", created_at=LATER)
    numbers = range(1, replicas + 1)
    state = a_state(a_web(replicas), *map(was_ready, numbers), waiting)
    assert ended(state, *numbers) == [1]
