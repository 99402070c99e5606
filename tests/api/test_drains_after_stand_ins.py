"""Drains of replicas that once had a stand-in, or that crash on their new node."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode
from orb.lifecycle import Availability, TaskState
from orb.spec import UpdateConfig
from orb.work import Report
from tests.api.test_drained_databases import drain
from tests.api.test_drained_images import pulls, seen, started
from tests.factories import some_facts
from tests.reconcilers.settling import failed, runs_well
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_room_for_drains import API, WEB, at_the_end
from tests.reconcilers.test_several_folders import release


def not_ready(task):
    return Report(task=task.id, state=TaskState.RUNNING, started_at=task.created_at)


def blink(toy, node, how=pulls):
    """The node is silent for some seconds, as when its agent restarts."""
    usual, toy.behaviour = toy.behaviour, lambda t: None if t.node == node else how(t)
    toy.silent, toy.deaf = [node], [node]
    toy.run(6)
    toy.silent, toy.deaf = [], []
    toy.run(15)
    toy.behaviour = usual
    toy.run(600, step_ms=5_000)
    assert any(task.ended for task in toy.state.tasks.values()), toy.living()
    assert all(f"@{node} " in one for one in toy.living()), toy.living()


@pytest.mark.parametrize("blinks", [None, pulls, runs_well])
@pytest.mark.parametrize("other", [WEB, replace(WEB, update=UpdateConfig())])
def test_both_replicas_find_room(blinks, other):
    toy = Real(nodes=1)
    release(toy, API, other)
    toy.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    if blinks:
        blink(toy, "n1", blinks)
    toy.stops_slowly = True
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(300, step_ms=1_000)
    assert [name for name, _ in at_the_end(toy)] == ["api/1", "web/1"], toy.living()


def test_it_waits_for_the_pull_after_a_stand_in():
    toy, own = started(3)
    blink(toy, own, not_ready)
    toy.behaviour = pulls
    toy.set_availability(own, Availability.DRAINING)
    toy.run(30)
    assert seen(toy, own) == (1, ("shop.web/1",))


@pytest.mark.parametrize(("nodes", "full"), [(2, 0), (3, 0), (2, 3)])
def test_it_fails_if_the_replica_crashes_before_it_is_ready(nodes, full):
    toy, own = started(nodes)
    for number in range(full):
        toy.do(RegisterNode(facts=some_facts(f"full{number}", cpus=0.05)))
    toy.behaviour = lambda t: (
        not_ready(t)
        if t.state is not TaskState.RUNNING
        else failed(t)
        if toy.now - t.since > 3_000
        else None
    )
    toy.set_availability(own, Availability.DRAINING)
    toy.run(55, step_ms=1_000)
    assert drain(toy, own) != ()


@pytest.mark.parametrize("nodes", [2, 3, 5])
def test_it_outlasts_a_few_crashes_while_a_database_moves_too(nodes):
    toy, own = started(nodes)
    until = toy.now + 15_000
    toy.behaviour = lambda t: (
        None
        if t.created_at > until
        else failed(t)
        if t.state is TaskState.RUNNING
        else not_ready(t)
    )
    assert drain(toy, own) == ()
