"""Work with `restart: "no"` does not start again after a higher priority has stopped it."""

from dataclasses import replace

import pytest

from controlplane.rehearse.outcome import plan_of
from controlplane.rehearse.play import play
from controlplane.state.commands import ApplyApp, DeleteApp, RegisterNode, ReportTasks
from controlplane.state.lost_work import ABANDONS_RULES
from orb.ids import AppKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.resources import Resources
from orb.spec import AppSpec, Mode, Priority
from orb.work import BoundPort, Report
from tests.api.test_data_at_zero import NAMED, db
from tests.factories import a_service_spec, some_facts
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_lost_one_time_tasks import FAILED, states
from tests.reconcilers.test_lost_work import (
    ON_FAILURE,
    ONCE,
    UNNAMED,
    WEB,
    completes,
    cut_off,
    migrate,
    runs,
)
from tests.rehearse.test_play import applied, planned

MOST = Resources(memory_bytes=40 << 30)
URGENT = AppSpec(
    name="urgent", services=(a_service_spec("api", replicas=1, needs=MOST, priority=Priority.HIGH),)
)
REPEATED = [TaskState.STOPPED, TaskState.RUNNING]


def large(*words):
    spec = migrate(*words)
    return replace(spec, task=replace(spec.task, reservations=MOST))


JOB = large(ONCE, Mode.REPLICATED_JOB)


def displace(toy, *services):
    toy.apply_app(*services)
    toy.run(5)
    toy.do(ApplyApp(environment="default", spec=URGENT))
    toy.run(1)


def give_room_back(toy):
    toy.run(10)
    assert toy.where("api/1") == ["n1"]
    toy.do(DeleteApp(app=AppKey("default", "urgent")))
    toy.run(30)


@pytest.mark.parametrize("is_slow", [False, True])
@pytest.mark.parametrize(
    "services", [(JOB,), (large(ONCE),), (large(ONCE), WEB), (large(ONCE, Mode.GLOBAL_JOB),)]
)
def test_it_fails_until_it_is_applied_again(services, is_slow):
    toy = Real(nodes=1, stops_slowly=is_slow)
    displace(toy, *services)
    give_room_back(toy)
    assert states(toy) == FAILED
    assert runs(toy)[0].message == (
        "the higher priority of urgent.api/1 has stopped it, so it may or may not have finished; "
        "check that, then apply again to repeat it"
    )
    toy.behaviour = completes
    toy.apply_app(*services)
    toy.run(60)
    assert states(toy) == [TaskState.FAILED, TaskState.STOPPED]
    assert toy.release() == (1, ReleaseStatus.DONE, "")


def test_it_also_fails_if_its_node_goes_down_while_it_stops():
    toy = Real(nodes=1, stops_slowly=True)
    displace(toy, JOB)
    toy.do(RegisterNode(facts=some_facts("n2", cpus=64, memory_gib=128)))
    toy.silent.append("n1")
    toy.run(60)
    assert states(toy) == FAILED


@pytest.mark.parametrize(
    "services", [(large(ON_FAILURE, Mode.REPLICATED_JOB),), (large(UNNAMED), WEB)]
)
def test_work_that_may_be_retried_starts_again(services):
    toy = Real(nodes=1)
    displace(toy, *services)
    give_room_back(toy)
    assert states(toy) == REPEATED


def test_work_that_had_not_begun_starts_later():
    toy = Real(nodes=1, behaviour=lambda task: Report(task=task.id, state=TaskState.PREPARING))
    toy.stops_slowly = True
    displace(toy, JOB)
    toy.do(ReportTasks(node="n1", reports=(Report(task=runs(toy)[0].id, state=TaskState.STOPPED),)))
    give_room_back(toy)
    assert states(toy) == [TaskState.STOPPED, TaskState.PREPARING]


def test_a_server_starts_again_although_it_closes_its_port_when_it_stops():
    toy = Real(nodes=1, stops_slowly=True)
    ports = (BoundPort(container=80, host=61_000, address="127.0.0.1"),)
    toy.behaviour = lambda one: Report(
        task=one.id, state=TaskState.RUNNING, ready=True, ports=ports
    )
    displace(toy, large(ONCE))
    toy.do(
        ReportTasks(node="n1", reports=(Report(task=runs(toy)[0].id, state=TaskState.STOPPING),))
    )
    give_room_back(toy)
    assert states(toy) == REPEATED


def test_it_starts_again_beside_older_servers():
    toy = Real(nodes=1)
    toy.state.rules = ABANDONS_RULES - 1
    displace(toy, JOB)
    give_room_back(toy)
    assert states(toy) == REPEATED


@pytest.mark.parametrize("work", [JOB, large(ONCE)])
def test_the_plan_says_that_it_would_fail(work):
    toy = Real(nodes=1)
    toy.apply_app(work)
    toy.run(5)
    fails = 'and fails: it has `restart: "no"`'
    command = ApplyApp(environment="default", spec=URGENT)
    other = plan_of(play(toy.state, command, AppKey("default", "urgent"), toy.now))
    assert other.others == (f"shop.migrate/1 makes room on n1, {fails}",)
    own = planned(toy, applied(work, *URGENT.services))
    assert own.down == (f"migrate/1: makes room for a higher priority, {fails}",)


def test_its_release_fails_at_once():
    toy = Real(nodes=1, behaviour=completes)
    toy.apply_app(a_service_spec(replicas=1))
    toy.run(10)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING, started_at=1)
    displace(toy, large(ONCE))
    toy.run(5)
    assert toy.state.releases[AppKey("default", "shop")][3].restores == 1


@pytest.mark.parametrize("first", [0, 1])
def test_an_equal_replica_that_starts_again_is_displaced_instead(first):
    third = Resources(memory_bytes=20 << 30)
    both = (
        replace(JOB, task=replace(JOB.task, reservations=third)),
        a_service_spec(replicas=1, needs=third),
    )
    toy = Real(nodes=1)
    toy.apply_app(both[first])
    toy.run(5)
    displace(toy, *both)
    give_room_back(toy)
    assert states(toy) == [TaskState.RUNNING]


def test_a_replica_with_local_data_is_displaced_after_one_that_is_not_restarted():
    data = db(NAMED)
    data = replace(data, task=replace(data.task, reservations=Resources(memory_bytes=18 << 30)))
    web = replace(a_service_spec(replicas=1, needs=Resources(memory_bytes=20 << 30)), restart=ONCE)
    toy = Real(nodes=1)
    displace(toy, data, web)
    toy.run(10)
    assert (toy.where("api/1"), toy.where("db/1")) == (["n1"], ["n1"])


def test_a_displaced_server_is_replaced_if_its_next_task_is_lost_before_it_listens():
    ports = (BoundPort(container=80, host=61_000, address="127.0.0.1"),)
    toy = Real(nodes=1)
    toy.behaviour = lambda one: Report(task=one.id, state=TaskState.RUNNING, ports=ports)
    displace(toy, large(ONCE))
    toy.behaviour = lambda one: Report(task=one.id, state=TaskState.PREPARING)
    toy.do(RegisterNode(facts=some_facts("n2", cpus=64, memory_gib=64)))
    cut_off(toy)
    assert states(toy) == [TaskState.STOPPED, TaskState.LOST, TaskState.PREPARING]


def test_work_that_was_displaced_before_is_no_server_for_the_ports_of_its_image():
    ports = (BoundPort(container=80, host=61_000, address="127.0.0.1"),)
    toy = Real(nodes=1)
    toy.behaviour = lambda one: Report(
        task=one.id, state=TaskState.RUNNING, ready=True, ports=ports, ports_unused=True
    )
    for _ in range(2):
        displace(toy, large(ONCE))
        give_room_back(toy)
    assert states(toy) == 2 * FAILED
