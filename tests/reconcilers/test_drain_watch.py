"""Only unbroken readiness under one clock counts when a drain watches a move."""

from dataclasses import replace

import pytest

from controlplane.api.nodes import obstacles
from controlplane.state.commands import RegisterNode
from controlplane.state.tables import State
from orb.lifecycle import Availability, TaskState
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import some_facts
from tests.reconcilers.settling import runs_well
from tests.reconcilers.test_drain_turns import BOTH, STOPS_FIRST, fails_on, started
from tests.reconcilers.test_failed_moves import HELD, NEVER, crashes, drain, hangs, left
from tests.reconcilers.test_joiners import Real

STAY = ["web/2", "web/3"]
FLAPS = (
    "shop.web/1 does not stay ready on n2, so Orb does not stop web/2, web/3: see why its health "
    "check fails there; if that is normal, apply a `monitor` in `update_config` that is shorter "
    "than the time for which it stays ready"
)


def reasons(toy):
    look = replace(a_look(toy.state), now=toy.now, watching_since=toy.leading_since)
    return list(obstacles(look, toy.state.nodes["n1"]))


def flap_on_n2(toy):
    """Tasks there are ready for 10 s, and then not for 10 s."""

    def report(task):
        is_ready = (toy.now - (task.served_since or toy.now)) % 20_000 < 10_000
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready)

    fails_on(toy, "n2", report)


def jump(toy):
    toy.now = toy.leading_since = toy.now + 3_600_000


@BOTH
@pytest.mark.parametrize("remedy", ["repair", "monitor"])
def test_a_successor_that_flaps_holds_up_the_others_until_a_remedy(web, remedy):
    toy = started(web)
    flap_on_n2(toy)
    drain(toy, "n1")
    toy.run(100, 2_000)
    for _ in range(10):
        toy.run(4, 2_000)
        assert (left(toy), reasons(toy)) == (STAY, [FLAPS])
    if remedy == "monitor":
        toy.apply_app(replace(web, update=replace(web.update, monitor_ms=5_000)))
    else:
        fails_on(toy, "n2", lambda task: Report(task=task.id, state=TaskState.RUNNING, ready=True))
    toy.run(80, 2_000)
    assert left(toy) == []


@BOTH
def test_a_successor_that_flaps_and_then_crashes_has_not_worked(web):
    toy = started(web)
    flap_on_n2(toy)
    drain(toy, "n1")
    toy.run(86, 2_000)
    fails_on(toy, "n2", crashes)
    toy.run(100, 5_000)
    assert (left(toy), reasons(toy)[-1:]) == (STAY, [HELD])


@pytest.mark.parametrize("break_after_s", [10, 600])
def test_a_short_break_of_a_replica_that_ends_much_later_holds_up_no_drain(break_after_s):
    toy = started(replace(STOPS_FIRST, restart=NEVER), nodes=3)
    (moved,) = toy.where("web/1")
    drain(toy, moved)
    toy.run(break_after_s, 5_000)
    assert toy.where("web/1") == ["n4"]
    fails_on(toy, "n4", hangs)
    toy.run(4, 2_000)
    fails_on(toy, "n4", lambda task: Report(task=task.id, state=TaskState.RUNNING, ready=True))
    toy.run(610 - break_after_s, 5_000)
    fails_on(toy, "n4", crashes)
    toy.run(4, 2_000)
    toy.behaviour = runs_well
    toy.set_availability(moved, Availability.ACTIVE)

    drain(toy, *toy.where("web/2"))
    toy.run(10, 2_000)
    assert toy.where("web/2") == ["n4"]


@BOTH
@pytest.mark.parametrize("how", [crashes, hangs])
def test_a_jump_of_the_clock_does_not_end_the_watch(web, how):
    toy = started(web)
    drain(toy, "n1")
    toy.run(6, 2_000)
    jump(toy)
    toy.run(14, 2_000)
    assert (left(toy), reasons(toy)) == (STAY, [])
    fails_on(toy, "n2", how)
    toy.run(100, 5_000)
    assert (left(toy), reasons(toy)[-1:]) == (STAY, [HELD])


@pytest.mark.parametrize("how", [crashes, hangs])
def test_a_new_leader_does_not_doubt_a_move_of_days_ago(how):
    toy = started(replace(STOPS_FIRST, restart=NEVER), nodes=3)
    (moved,) = toy.where("web/1")
    drain(toy, moved)
    toy.run(10, 2_000)
    toy.run(2 * 86_400, 86_400_000)
    toy.leading_since = toy.now
    toy.behaviour = lambda task: how(task) if task.replica.name == "web/1" else None
    toy.run(2, 2_000)
    toy.run(600, 600_000)
    toy.set_availability(moved, Availability.ACTIVE)

    (node,) = toy.where("web/2")
    drain(toy, node)
    toy.run(10, 2_000)
    assert list(toy.state.tasks_at(node)) == []


@pytest.mark.parametrize(("rules", "recorded"), [(2, (False, 0)), (3, (True, 10_000))])
def test_breaks_are_recorded_only_once_all_servers_do_so(rules, recorded):
    toy = Real(nodes=0, state=State(rules=rules))
    toy.do(RegisterNode(facts=some_facts("n2")))
    flap_on_n2(toy)
    toy.apply_app(replace(STOPS_FIRST, replicas=1))
    toy.run(14, 2_000)
    (task,) = toy.state.tasks.values()
    assert (task.was_ready_since == task.served_since, task.was_ready_ms) == recorded
