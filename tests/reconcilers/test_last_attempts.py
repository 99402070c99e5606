"""A service with few attempts outlasts the slow start of its database, as after a reboot."""

from dataclasses import replace

import pytest

from controlplane.clock_jumps import ClockJumps
from controlplane.state.commands import RegisterNode, ReportTasks, RestartServices
from controlplane.state.tables import Task
from orb.ids import AppKey, Millis, NodeName
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import (
    Condition,
    Dependency,
    Mode,
    Port,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.factories import a_service_spec, some_facts
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_sibling_volumes import DB

THRICE = RestartPolicy(condition=RestartCondition.ON_FAILURE, attempts_max=3)
WEB = a_service_spec(replicas=1, restart=THRICE, depends_on=(Dependency(service="db"),))


def rebooted(web: ServiceSpec, seconds: int) -> Toy:
    """The database needs *seconds* to start, and *web* exits until then."""
    toy = Toy(nodes=1)
    toy.apply_app(a_service_spec("db", replicas=1), web)
    toy.run(60)
    before, back_at = set(toy.state.tasks), toy.now + seconds * 1_000

    def behaviour(task: Task) -> Report | None:
        is_back = toy.now >= back_at
        if task.id in before or (task.replica.service == "web" and not is_back):
            return failed(task)
        if task.state is TaskState.RUNNING and task.ready == is_back:
            return None
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_back)

    toy.behaviour = behaviour
    return toy


def restarts(toy: Toy) -> int:
    return next(one.restarts for key, one in toy.state.replicas.items() if key.service == "web")


def test_the_last_attempt_follows_the_database() -> None:
    toy = rebooted(WEB, 45)
    toy.run(46)
    assert toy.living() == ["db/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_it_waits_for_five_minutes_at_most() -> None:
    toy = rebooted(WEB, 1_000)
    toy.run(290)
    assert restarts(toy) == 2
    toy.run(30)
    assert restarts(toy) == 3


@pytest.mark.parametrize(
    "web",
    [
        replace(WEB, depends_on=(Dependency(service="db", required=False),)),
        replace(WEB, restart=replace(THRICE, attempts_max=1)),
    ],
    ids=["optional", "first restart"],
)
def test_one_that_may_do_without_the_database_does_not_wait(web: ServiceSpec) -> None:
    toy = rebooted(web, 45)
    toy.run(20)
    assert restarts(toy) == web.restart.attempts_max


def reboot_without_blame(toy: Toy, away_s: int) -> None:
    """n1 is silent for *away_s*, and its database then needs 45 s. Agents do not blame a task for
    its end in a reboot."""
    before, back_at = set(toy.state.tasks), toy.now + (away_s + 45) * 1_000

    def behaviour(task: Task) -> Report | None:
        is_back = toy.now >= back_at
        if task.id in before or (task.replica.service == "web" and not is_back):
            return replace(failed(task), unseen=task.id in before)
        if task.state is TaskState.RUNNING and task.ready == is_back:
            return None
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_back)

    toy.behaviour, toy.silent = behaviour, ["n1"]
    toy.run(away_s)
    toy.silent = []
    toy.run(50, step_ms=1_000)


@pytest.mark.parametrize(("attempts", "away_s"), [(1, 0), (1, 10), (1, 40), (3, 10), (3, 40)])
def test_stand_ins_and_a_single_attempt_wait_too(attempts: int, away_s: int) -> None:
    server = replace(WEB.task, ports=(Port(target=80, published=8080),))
    web = replace(WEB, task=server, restart=replace(THRICE, attempts_max=attempts))
    toy = Toy(nodes=1)
    toy.apply_app(replace(DB, replicas=1), web)
    toy.run(60, step_ms=2_000)
    for name in ("n2", "n3"):
        toy.do(RegisterNode(facts=some_facts(name, cpus=64, memory_gib=64)))
    reboot_without_blame(toy, away_s)
    assert toy.living() == ["db/1@n1 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def test_a_single_attempt_does_not_wait_after_a_restart_that_has_served_for_long() -> None:
    toy = rebooted(replace(WEB, restart=replace(THRICE, attempts_max=1)), 0)
    toy.run(700, step_ms=20_000)
    ends = tuple(failed(task) for task in toy.state.tasks.values() if task.wanted)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.STARTING) if task.replica.service == "db" else None
    )
    toy.do(ReportTasks(node=NodeName("n1"), reports=ends))
    toy.run(5)
    assert toy.living() == ["db/1@n1 r1 STARTING", "web/1@n1 r1 RUNNING"]


def test_a_release_of_the_database_brings_both_back() -> None:
    toy = rebooted(WEB, 45)
    toy.run(20)
    toy.do(RestartServices(app=AppKey("default", "shop"), services=("db",)))
    toy.run(90)
    assert toy.living() == ["db/1@n1 r2 RUNNING", "web/1@n1 r1 RUNNING"]
    assert toy.release()[:2] == (2, ReleaseStatus.DONE)


@pytest.mark.parametrize("seconds", [3_600, -3_600])
def test_a_clock_that_is_set_after_the_reboot_does_not_end_the_wait(seconds: int) -> None:
    toy = rebooted(WEB, 10_000)
    toy.run(20)
    toy.jump(seconds)
    toy.run(270, step_ms=2_000)
    assert restarts(toy) == 2
    toy.run(40, step_ms=2_000)
    assert restarts(toy) == 3


def test_it_does_not_wait_for_one_whose_health_check_needs_it() -> None:
    toy = rebooted(WEB, 0)

    def behaviour(task: Task) -> Report | None:
        is_back = restarts(toy) == 3
        if task.replica.service == "web" and not is_back:
            return failed(task)
        if task.state is TaskState.RUNNING and task.ready == is_back:
            return None
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_back)

    toy.behaviour = behaviour
    toy.run(15)
    assert toy.living() == ["db/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


@pytest.mark.parametrize("is_measured", [True, False], ids=["same leader", "new leader"])
def test_a_clock_from_before_the_first_release_does_not_fail_it(*, is_measured: bool) -> None:
    toy = rebooted(WEB, 10_000)
    toy.run(20)
    toy.jump(-100)
    toy.jumps = toy.jumps if is_measured else ClockJumps()
    toy.run(60, step_ms=2_000)
    assert (toy.release(), restarts(toy)) == ((1, ReleaseStatus.DONE, ""), 2)


@pytest.mark.parametrize(("ready_s", "count"), [(500, 3), (700, 4)])
def test_the_attempts_return_although_it_is_unhealthy_before_it_ends(
    ready_s: int, count: int
) -> None:
    toy = rebooted(WEB, 45)
    toy.run(46)
    toy.run(ready_s, step_ms=10_000)
    last = max(toy.state.tasks.values(), key=lambda task: task.id)
    for seen in (Report(task=last.id, state=TaskState.RUNNING, ready=False), failed(last)):
        toy.apply_all([ReportTasks(node=NodeName("n1"), reports=(seen,))])
    toy.run(20)
    assert restarts(toy) == count


@pytest.mark.parametrize("mode", [Mode.REPLICATED_JOB, Mode.REPLICATED])
def test_long_work_does_not_get_its_attempts_back(mode: Mode) -> None:
    toy = Toy(nodes=1)
    toy.behaviour = lambda task: failed(task) if toy.now - task.created_at > 700_000 else None
    awaits = (Dependency(service="web", condition=Condition.COMPLETED),)
    other = [a_service_spec("other", depends_on=awaits)] if mode is Mode.REPLICATED else []
    toy.apply_app(replace(WEB, mode=mode, depends_on=()), *other)
    toy.run(5_000, step_ms=20_000)
    assert (restarts(toy), toy.living()) == (3, [])


@pytest.mark.parametrize(
    ("fails_after_s", "release"),
    [((700, 700, 700), 2), ((700, 700, 100), 2), ((700, 100, 100), 3), ((700,) * 4, 3)],
)
def test_a_release_lets_a_long_job_use_its_attempts(
    fails_after_s: tuple[int, ...], release: int
) -> None:
    def behaviour(task: Task) -> Report | None:
        if task.replica.service != "web":
            return None
        if not (left := fails_after_s[restarts(toy) :]):
            return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
        return failed(task) if toy.now - task.created_at > left[0] * 1_000 else None

    toy, db = Toy(nodes=1, behaviour=behaviour), a_service_spec("db", replicas=1)
    toy.apply_app(db)
    toy.run(10)
    patient = RolloutSpec(deadline_ms=Millis(7_200_000))
    toy.apply_app(db, replace(WEB, mode=Mode.REPLICATED_JOB, rollout=patient))
    toy.run(4_000, step_ms=20_000)
    assert toy.release() == (release, ReleaseStatus.DONE, "")


class Ticking(Toy):
    """Each change takes a millisecond. A failure in the very millisecond of a rollback counts as
    one during that rollback, and its version gets another attempt."""

    def apply_all(self, commands):
        changed = super().apply_all(commands)
        self.now = Millis(self.now + changed)
        return changed


@pytest.mark.parametrize(("failures", "release"), [(3, 2), (4, 3)])
def test_a_trial_lets_long_work_use_its_attempts(failures: int, release: int) -> None:
    tried: set[int] = set()

    def behaviour(task: Task) -> Report | None:
        if task.replica.service != "web":
            return None
        if task.revision == 2:
            tried.add(task.id)
            if len(tried) <= failures:
                return failed(task) if toy.now - task.created_at > 700_000 else None
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0)

    toy = Ticking(nodes=1, behaviour=behaviour)
    # Manifests give awaited work this order.
    watchful = UpdateConfig(order=UpdateOrder.STOP_FIRST, monitor_ms=Millis(1_800_000))
    work = replace(WEB, mode=Mode.GLOBAL, depends_on=(), update=watchful)
    waits = (Dependency(service="web", condition=Condition.COMPLETED),)
    api = a_service_spec("api", mode=Mode.GLOBAL, depends_on=waits)
    toy.apply_app(work, api)
    toy.run(10)
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(10)
    toy.apply_app(replace(work, task=a_service_spec(image="app:v2").task), api)
    toy.run(10)
    toy.set_availability("n1", Availability.ACTIVE)
    toy.run(4_000, step_ms=20_000)
    assert toy.release() == (release, ReleaseStatus.DONE, "")
    assert len(tried) == 4
