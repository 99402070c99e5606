"""Decisions that rely on the time of verdicts wait as much longer as the verdicts do."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.reconcilers.silent_nodes import informed_at
from controlplane.reconcilers.survey import look
from controlplane.state.tables import State
from controlplane.state.view import View
from orb.ids import Millis
from orb.lifecycle import NodeStatus
from tests.api.looks import a_look
from tests.factories import NOW, a_node, a_service_spec, a_state_with
from tests.reconcilers.settling import Toy


def test_the_brake_holds_while_the_second_half_of_the_nodes_waits_for_a_session():
    toy = Toy(nodes=5, patience=8)
    toy.apply_app(a_service_spec(replicas=5))
    toy.run(20)
    before = toy.living()
    toy.silent = list(toy.state.nodes)
    toy.run(130)
    toy.silent = ["n4", "n5"]
    toy.run(119)
    assert (toy.is_braked(), toy.living()) == (True, before)
    toy.run(2)
    assert (toy.is_braked(), toy.state.nodes["n5"].status) == (False, NodeStatus.DOWN)


def test_status_says_how_long_the_brake_of_a_slow_leader_holds():
    state = a_state_with(a_node("n1"))
    state.brake_since = NOW
    assert status(replace(a_look(state), patience=4), Filter()).problems == (
        "evictions are paused until half of the nodes have answered for 60 s",
    )


def test_nodes_that_fail_within_one_slow_heartbeat_fail_together():
    toy = Toy(nodes=5, patience=8)
    toy.apply_app(a_service_spec(replicas=5))
    toy.run(20)
    before = toy.living()
    for silent, seconds in ((["n1"], 7.5), (["n1", "n2", "n3"], 200)):
        toy.silent = silent
        toy.run(seconds)
    assert (toy.is_braked(), toy.living()) == (True, before)


@pytest.mark.parametrize("patience", [1, 4, 8])
def test_a_node_that_answers_only_once_does_not_end_the_stand_in(patience):
    toy = Toy(patience=patience)
    toy.apply_app(a_service_spec(replicas=1))
    toy.run(20)
    toy.silent = ["n1"]
    toy.run(4 * patience)
    both = toy.living()
    toy.silent = []
    toy.run(0.5)
    toy.silent = ["n1"]
    toy.run(3 * patience)
    assert (len(both), toy.living()) == (2, both)


def test_a_task_whose_report_is_read_late_is_not_lost():
    toy = Toy(nodes=1, patience=4, deaf=["n1"])
    toy.apply_app(a_service_spec(replicas=1))
    toy.run(40)
    assert toy.log.count("LoseTasks") == 0
    toy.run(2)
    assert toy.log.count("LoseTasks") == 1


@pytest.mark.parametrize(
    ("patience", "arrived_s", "wait_ms", "informed_s"),
    [
        (1, None, None, 5),
        (1, None, 3_000, 3),
        (4, None, None, 14),
        (4, 30, None, 42),
        (4, 30, 30_000, 42),
        (4, 30, 0, 0),
        (4, 3_600, 30_000, 120),  # after a stall, all nodes arrive again
    ],
)
def test_a_leader_is_not_informed_while_nodes_arrive(patience, arrived_s, wait_ms, informed_s):
    arrived_at = Millis(0 if arrived_s is None else NOW + 1_000 * arrived_s)
    view = View(state=State(), watching_since=NOW, patience=patience, arrived_at=arrived_at)
    assert informed_at(look(view, NOW), wait_ms) == NOW + 1_000 * informed_s
