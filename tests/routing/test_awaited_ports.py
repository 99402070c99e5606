"""Which port of an ingress the assignment of a task names."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.assignments import assignment
from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.state.tables import State, Task
from orb.ids import NodeName, TaskId
from orb.lifecycle import Desired
from orb.spec import Port
from tests.dispatcher.test_sessions import told
from tests.factories import a_service
from tests.routing.test_handing import HOST, WEB, spec, state_after, task

BEFORE = spec("web", host=replace(HOST, port=81))
OLD = task(1, "web/1", port=81)
NEW = replace(task(2, "web/1", revision=2), ready=False, served_since=None, ports=())


def releasing(*tasks: Task, port: int = 81, declared: tuple[Port, ...] = ()) -> State:
    after = spec("web", Port(target=22), *declared, host=replace(HOST, port=port))
    return state_after(BEFORE, [a_service(spec=after, revision=2)], *tasks)


def awaited(state: State) -> tuple[int, bool]:
    made = assignment(state, TaskId(2), Desired.RUN)
    return made.ingress_port, made.ingress_answers


@pytest.mark.parametrize("port", [81, 82])
def test_the_wait_has_no_limit_if_an_older_task_answers(port: int) -> None:
    assert awaited(releasing(OLD, NEW, port=port)) == (port, True)
    assert awaited(releasing(task(1, "web/1", port=5), NEW, port=port)) == (port, False)
    assert awaited(releasing(NEW, port=port)) == (port, False)


def test_a_renamed_service_waits_without_a_limit() -> None:
    front = a_service("front", spec=replace(BEFORE, name="front"), revision=2)
    new = replace(NEW, replica=task(2, "front/1").replica)
    state = state_after(BEFORE, [front, a_service(spec=BEFORE)], OLD, new)
    state.apps[WEB.owner] = replace(state.apps[WEB.owner], outgoing=("web",))
    assert awaited(state) == (81, True)


def test_a_task_of_the_old_revision_waits_for_the_old_port() -> None:
    assert awaited(releasing(replace(NEW, revision=1), port=82)) == (81, False)


def test_no_task_waits_that_has_been_ready_or_names_the_port_itself() -> None:
    assert awaited(releasing(OLD, replace(NEW, served_since=NEW.since))) == (0, False)
    assert awaited(releasing(OLD, NEW, declared=(Port(target=81),))) == (0, False)


def test_a_node_learns_of_a_port_that_is_corrected_while_its_task_waits() -> None:
    session, sessions = Session(NodeName("n1"), []), Sessions(lambda _: None)
    sessions.enter(session)
    sent = []
    for port in (99, 99, 81):
        state = releasing(NEW, port=port)
        sessions.sweep(state, 0)
        sent.append([one.ingress_port for part in told(session, state) for one in part.set])
    assert sent == [[99], [], [81]]
