"""A node that returns counts as unreached until it has stopped the containers of lost tasks."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.nodes import nodes
from controlplane.api.status import status
from controlplane.dispatcher import lost_containers
from controlplane.dispatcher.messages import Encoder
from controlplane.dispatcher.sessions import Session
from orb.lifecycle import Availability, NodeStatus, TaskState
from orb.work import Usage
from tests.api.looks import a_look
from tests.factories import a_node, a_report, a_service, a_state_with, a_task, some_facts


def returned(state, reports, trouble=""):
    session = Session("n1", [one.task for one in reports])
    session.facts = replace(some_facts("n1"), trouble=trouble)
    lost_containers.connected(state, session, reports)
    list(session._assignments(state, Encoder(), lambda _: False))
    return session


def after_heartbeats(state, session, *counts):
    seen = [session.lost_containers.may_run]
    for tasks in counts:
        lost_containers.counted(state, session, 1, Usage(tasks=tasks))
        seen.append(session.lost_containers.may_run)
    return seen


@pytest.mark.parametrize(
    ("task", "report", "trouble", "expected"),
    [
        (TaskState.LOST, a_report(1), "", [True, True, False]),
        (TaskState.LOST, a_report(1), "no engine", [True, True, False]),
        (TaskState.LOST, a_report(9), "", [True, True, False]),
        (TaskState.LOST, replace(a_report(1), state=TaskState.FAILED), "", [False] * 3),
        (TaskState.RUNNING, a_report(1), "", [False] * 3),
    ],
    ids=["lost", "without an engine", "reaped", "ended", "still wanted"],
)
def test_the_agent_counts_them_until_they_are_gone(task, report, trouble, expected):
    state = a_state_with(a_node("n1"), a_service(), a_task(1, node="n1", state=task))
    assert after_heartbeats(state, returned(state, [report], trouble), 1, 0) == expected


@pytest.mark.parametrize("first", [NodeStatus.READY, NodeStatus.DOWN])
def test_only_a_session_from_before_can_outlast_the_tasks_of_a_frozen_agent(first):
    state = a_state_with(a_node("n1"))
    session = returned(state, [])
    for status_of_node in (first, NodeStatus.DOWN):
        state.nodes["n1"] = replace(a_node("n1"), status=status_of_node)
        lost_containers.heard(state, session)
    assert after_heartbeats(state, session, 1, 0) == [first is NodeStatus.READY] * 2 + [False]


def test_a_drain_waits_and_status_tells():
    state = a_state_with(replace(a_node("n1"), availability=Availability.DRAINING))
    look = replace(a_look(state), with_lost_containers={"n1"})
    assert [(view.tasks, view.stops_lost_tasks) for view in nodes(look, Filter())] == [(1, True)]
    told = "node n1 is back, and still stops the containers of lost tasks"
    assert told in status(look, Filter()).problems


@pytest.mark.parametrize(("trouble", "stays"), [("no engine", True), ("", False)])
def test_the_count_of_an_agent_without_its_engine_proves_nothing(trouble, stays):
    state = a_state_with(a_node("n1"), a_service(), a_task(1, node="n1"))
    session = returned(state, [a_report(9)], trouble)
    assert after_heartbeats(state, session, 1) == [True, stays]
