"""A drain keeps the last replicas that work, and says what it waits for."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import node_view, obstacles
from controlplane.scheduler import schedule
from controlplane.state.commands import RegisterNode, RestartServices, SetLabels
from orb.lifecycle import Availability, TaskState
from orb.spec import Healthcheck, Placement, Port, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_key, a_service_spec, a_task_spec, joining, some_facts
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_awaited_databases import NFS
from tests.reconcilers.test_failed_moves import (
    HELD,
    NEVER,
    PORTS,
    THREE_TIMES,
    crashes,
    crashes_soon,
    drain,
    hangs,
    left,
    reasons,
)
from tests.reconcilers.test_joiners import Real

STARTS_FIRST = a_service_spec(replicas=3, task=a_task_spec(ports=PORTS))
STOPS_FIRST = replace(STARTS_FIRST, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
BOTH = pytest.mark.parametrize("web", [STARTS_FIRST, STOPS_FIRST], ids=["start", "stop"])


def pulls(task):
    return Report(task=task.id, state=TaskState.PREPARING)


def started(*services, nodes=1):
    """The services on the first *nodes*, and a further node that is empty."""
    toy = Real(nodes=nodes)
    toy.apply_app(*services)
    toy.run(60, 20_000)
    toy.do(RegisterNode(facts=some_facts(f"n{nodes + 1}")))
    return toy


def fails_on(toy, node, how, *, service="web", after_ms=0):
    def behaviour(task):
        is_due = toy.now - (task.served_since or toy.now) >= after_ms
        return (
            how(task)
            if (task.node, task.replica.service, is_due) == (node, service, True)
            else None
        )

    toy.behaviour = behaviour


@BOTH
@pytest.mark.parametrize("how", [crashes, hangs])
def test_a_successor_that_is_ready_and_then_fails_holds_up_the_others(web, how):
    toy = started(web)
    fails_on(toy, "n2", how, after_ms=10_000)
    drain(toy, "n1")
    toy.run(200, 5_000)
    assert left(toy) == ["web/2", "web/3"]


@BOTH
def test_the_time_in_which_a_successor_is_not_ready_does_not_count(web):
    toy, began = started(web), {}

    def flaps(task):
        age_ms = toy.now - began.setdefault(task.id, toy.now)
        is_ready = age_ms < 4_000 or 34_000 <= age_ms < 42_000
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)

    fails_on(toy, "n2", flaps)
    drain(toy, "n1")
    toy.run(150, 1_000)
    assert left(toy) == ["web/2", "web/3"]


def test_a_failing_sidecar_backs_off_also_after_a_failed_restart():
    toy = started(replace(STARTS_FIRST, replicas=4), joining(replicas=4))
    drain(toy, "n1")
    fails_on(toy, "n2", failed, service="side")
    toy.run(2, 1_000)
    toy.do(RestartServices(app=SHOP))
    toy.run(200, 2_000)  # raises if tasks are created without a pause
    sidecars = (one for one in toy.state.tasks.values() if one.replica.service == "side")
    assert [one.node for one in sidecars if one.ready] == ["n1"] * 4


@BOTH
def test_only_the_first_successor_is_watched(web):
    toy = started(web)
    drain(toy, "n1")
    toy.run(30, 2_000)
    assert (left(toy), reasons(toy)) == (["web/2", "web/3"], [])
    toy.run(8, 2_000)
    assert left(toy) == []


@BOTH
def test_none_is_watched_if_a_replica_stays(web):
    toy = started(replace(web, replicas=4), nodes=2)
    drain(toy, "n1")
    toy.run(8, 2_000)
    assert left(toy) == []


def test_a_new_leader_watches_again():
    toy = started(STOPS_FIRST)
    drain(toy, "n1")
    toy.run(4, 2_000)
    toy.now = toy.leading_since = toy.now + 60_000
    toy.run(28, 2_000)
    assert left(toy) == ["web/2", "web/3"]
    toy.run(6, 2_000)
    assert left(toy) == []


def test_a_long_watch_is_named():
    toy = started(replace(STOPS_FIRST, update=replace(STOPS_FIRST.update, monitor_ms=100_000)))
    toy.run(60, 60_000)
    fails_on(toy, "n2", pulls)
    drain(toy, "n1")
    toy.run(40, 10_000)
    toy.behaviour = runs_well
    toy.run(50, 10_000)
    how = "has not served for long enough since its move"
    assert reasons(toy) == [f"shop.web/1 {how}, so Orb does not stop web/2, web/3"]


@pytest.mark.parametrize("how", [crashes, hangs, pulls])
def test_a_sidecar_that_fails_on_the_new_node_holds_up_its_service(how):
    toy = started(STOPS_FIRST, joining())
    fails_on(toy, "n2", how, service="side")
    drain(toy, "n1")
    toy.run(10, 2_000)
    toy.set_availability("n1", Availability.CORDONED)
    toy.run(60, 10_000)
    drain(toy, "n1")
    toy.run(300, 30_000)
    assert sorted(left(toy)) == ["side/2", "side/3", "web/2", "web/3"]
    assert reasons(toy)[-1] == HELD.replace("web/1", "side/1")


def test_sidecars_that_follow_a_change_of_labels_do_not_count_as_staying():
    task = a_task_spec(placement=Placement(constraints=("node.labels.old != yes",)))
    toy = started(replace(STOPS_FIRST, task=task), joining())
    fails_on(toy, "n2", crashes, service="side", after_ms=10_000)
    toy.do(SetLabels(node="n1", labels={"old": "yes"}))
    toy.run(100, 5_000)
    assert sorted(left(toy)) == ["side/2", "side/3", "web/2", "web/3"]


def test_a_failed_move_is_remembered_beside_replicas_that_stay():
    toy = started(replace(STOPS_FIRST, replicas=6), nodes=2)
    toy.set_availability("n2", Availability.CORDONED)
    fails_on(toy, "n3", crashes_soon)
    drain(toy, "n1")
    toy.run(30, 1_000)
    toy.run(200, 20_000)
    assert len(left(toy)) == 2


@pytest.mark.parametrize(
    ("replicas", "mounts", "stay"),
    [(3, (), []), (2, (), ["web/2"]), (3, (NFS,), ["web/2", "web/3"])],
)
def test_a_replica_that_fails_anyway_holds_up_only_the_last_one_and_databases(
    replicas, mounts, stay
):
    toy = started(replace(STOPS_FIRST, replicas=replicas, task=a_task_spec(mounts=mounts)))
    toy.behaviour = lambda task: failed(task) if task.replica.number == 1 else None
    toy.run(100, 10_000)
    drain(toy, "n1")
    toy.run(60, 5_000)
    assert left(toy) == stay


INTERNAL = a_service_spec(
    replicas=3, restart=THREE_TIMES, task=a_task_spec(healthcheck=Healthcheck(test=("CMD", "ok")))
)


@pytest.mark.parametrize(
    ("task", "staying"), [(INTERNAL.task, ["web/2", "web/3"]), (a_task_spec(), [])]
)
def test_a_health_check_shows_that_replicas_without_a_port_must_take_turns(task, staying):
    toy = started(replace(INTERNAL, task=task))
    fails_on(toy, "n2", hangs)
    drain(toy, "n1")
    toy.run(100, 5_000)
    assert left(toy) == staying
    toy.behaviour = lambda one: (
        Report(task=one.id, state=TaskState.RUNNING, ready=True)
        if one.wanted and not one.ready
        else None
    )
    toy.run(100, 5_000)
    assert left(toy) == []


@pytest.mark.parametrize("web", [replace(STARTS_FIRST, restart=NEVER), INTERNAL])
def test_the_drain_waits_for_the_successor_of_a_server_that_looks_like_work(web):
    toy = started(replace(web, replicas=1))
    fails_on(toy, "n2", pulls)
    drain(toy, "n1")
    toy.run(10, 5_000)
    view = node_view(replace(a_look(toy.state), now=toy.now), toy.state.nodes["n1"])
    assert (view.tasks, view.moving) == (1, ("shop.web/1",))


@pytest.mark.parametrize(
    ("how", "seconds", "why"),
    [
        (crashes, 80, "exit code 1"),
        (hangs, 80, "it is not ready on n2"),
        (pulls, 320, "it is still being started on n2"),
    ],
)
def test_a_new_task_that_does_not_replace_the_old_one_is_named(how, seconds, why):
    toy = started(replace(STARTS_FIRST, replicas=1))
    fails_on(toy, "n2", how)
    drain(toy, "n1")
    toy.run(1, 1_000)
    assert reasons(toy) == []
    toy.run(seconds, 20_000)
    assert reasons(toy) == [f"the new task of web/1 does not work, so the old one stays: {why}"]


def test_those_that_wait_for_such_a_replica_are_named():
    toy = started(STARTS_FIRST)
    fails_on(toy, "n2", hangs)
    drain(toy, "n1")
    toy.run(100, 20_000)
    assert reasons(toy)[1:] == ["shop.web/1 has not moved yet, so Orb does not stop web/2, web/3"]


def test_one_replica_keeps_serving_beside_many_that_fail_anyway():
    toy = started(replace(STOPS_FIRST, replicas=8))
    toy.behaviour = lambda task: failed(task) if task.replica.number < 7 else None
    toy.run(100, 20_000)
    drain(toy, "n1")
    toy.run(1, 1_000)
    assert left(toy) == ["web/8"]


def test_a_successor_that_is_no_longer_ready_can_move_again():
    toy = started(STOPS_FIRST)
    fails_on(toy, "n2", hangs, after_ms=10_000)
    drain(toy, "n1")
    toy.run(20, 5_000)
    toy.do(RegisterNode(facts=some_facts("n3")))
    drain(toy, "n2")
    toy.run(10, 5_000)
    assert toy.where("web/1") == ["n3"]


@BOTH
def test_a_drain_does_not_watch_for_the_whole_of_a_long_monitor(web):
    toy = started(replace(web, update=replace(web.update, monitor_ms=3_600_000)))
    drain(toy, "n1")
    toy.run(55, 5_000)
    assert left(toy) == ["web/2", "web/3"]
    toy.run(20, 5_000)
    assert left(toy) == []


@BOTH
def test_a_replica_that_was_just_restarted_does_not_wait_for_itself(web):
    toy = started(replace(web, replicas=1))
    toy.set_availability("n2", Availability.CORDONED)
    toy.do(RestartServices(app=SHOP))
    toy.run(6, 2_000)
    toy.set_availability("n2", Availability.ACTIVE)
    drain(toy, "n1")
    toy.run(4, 2_000)
    assert toy.where("web/1") == ["n2"]


@BOTH
def test_a_replica_that_has_just_moved_is_the_first_to_move_again(web):
    toy = started(replace(web, replicas=2), nodes=2)
    assert toy.where("web/2") == ["n2"]
    drain(toy, "n2")
    toy.run(6, 2_000)
    toy.do(RegisterNode(facts=some_facts("n4")))
    drain(toy, "n1")
    drain(toy, "n3")
    toy.run(6, 2_000)
    assert (toy.where("web/1"), toy.where("web/2")) == (["n1"], ["n4"])


def test_a_sidecar_that_waits_for_the_turn_of_its_service_is_no_obstacle():
    toy = started(replace(STARTS_FIRST, update=UpdateConfig(monitor_ms=60_000)), joining())
    drain(toy, "n1")
    toy.run(50, 5_000)
    look = replace(a_look(toy.state), now=toy.now, pending=schedule(toy.state, toy.now).pending)
    assert (len(left(toy)), [*obstacles(look, toy.state.nodes["n1"])]) == (4, [])


def test_the_tasks_of_a_release_that_was_rolled_back_are_no_failed_successors():
    web = replace(STARTS_FIRST, replicas=1)
    toy = started(web)
    fails_on(toy, "n2", crashes)
    toy.set_availability("n1", Availability.CORDONED)
    toy.apply_app(replace(web, task=a_task_spec(ports=(Port(target=81),))))
    toy.run(40, 4_000)
    assert toy.living() == ["web/1@n1 r1 RUNNING"]
    fails_on(toy, "n2", pulls)
    drain(toy, "n1")
    toy.run(4, 2_000)
    assert reasons(toy) == []


def test_a_failed_sidecar_holds_up_a_service_that_stops_first_beside_replicas_that_stay():
    toy = started(replace(STOPS_FIRST, replicas=6), joining(replicas=6), nodes=2)
    toy.set_availability("n2", Availability.CORDONED)
    fails_on(toy, "n3", crashes, service="side")
    drain(toy, "n1")
    toy.run(60, 5_000)
    assert len(left(toy)) == 4


def test_a_sidecar_that_ends_soon_on_every_node_does_not_hold_up_its_service_for_good():
    toy = started(STARTS_FIRST, joining())
    toy.behaviour = lambda task: (
        failed(task)
        if task.replica.service == "side" and toy.now - (task.served_since or toy.now) >= 10_000
        else None
    )
    toy.run(4, 2_000)
    drain(toy, "n1")
    toy.run(60, 4_000)
    assert left(toy) == []


SLOW_CHECK = Healthcheck(test=("CMD", "true"), start_period_ms=180_000)


@pytest.mark.parametrize(
    ("check", "pull_s", "start_s"), [(None, 200, 0), (None, 60, 60), (SLOW_CHECK, 0, 160)]
)
def test_a_new_task_that_is_only_slow_is_no_obstacle(check, pull_s, start_s):
    toy = started(replace(STARTS_FIRST, task=a_task_spec(ports=PORTS, healthcheck=check)))
    drain(toy, "n1")
    for how, seconds in ((pulls, pull_s), (hangs, start_s)):
        fails_on(toy, "n2", how)
        toy.run(seconds, 20_000)
        assert reasons(toy) == []
    fails_on(toy, "n2", lambda task: Report(task=task.id, state=TaskState.RUNNING, ready=True))
    toy.run(60, 10_000)
    assert left(toy) == []


def test_a_new_task_that_is_not_ready_after_its_start_period_is_named():
    task = a_task_spec(ports=PORTS, healthcheck=SLOW_CHECK)
    toy = started(replace(STARTS_FIRST, replicas=1, task=task))
    fails_on(toy, "n2", hangs)
    drain(toy, "n1")
    toy.run(440, 40_000)
    why = "it is not ready on n2"
    assert reasons(toy) == [f"the new task of web/1 does not work, so the old one stays: {why}"]


def test_one_look_follows_the_replicas_that_are_held_up():
    toy = started(STARTS_FIRST)
    fails_on(toy, "n2", hangs)
    drain(toy, "n1")
    toy.run(100, 20_000)
    look = replace(a_look(toy.state), now=toy.now)
    held = look.held_up_in(a_service_key())
    assert [key.name for key in held] == ["web/2", "web/3"]
    assert look.held_up_in(a_service_key()) is held
    toy.set_availability("n1", Availability.ACTIVE)
    assert look.held_up_in(a_service_key()) == {}
