"""Which port of an ingress the assignment of a task names."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.assignments import Awaiting, assignment
from controlplane.dispatcher.sessions import Session, Sessions
from controlplane.state.agent_versions import FIRST_AGENT
from controlplane.state.tables import State, Task
from orb.colocation import Ties
from orb.ids import NodeName, TaskId
from orb.lifecycle import Desired
from orb.spec import Healthcheck, Port, ServiceSpec
from tests.dispatcher.test_sessions import told
from tests.factories import a_service
from tests.reconcilers.test_cost_of_renames import calls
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


def test_no_task_waits_that_has_been_ready() -> None:
    assert awaited(releasing(OLD, replace(NEW, served_since=NEW.since))) == (0, False)


@pytest.mark.parametrize(("first", "expected"), [(81, (81, True)), (22, (22, False))])
def test_a_declared_port_is_awaited_only_if_it_has_decided_before(first, expected) -> None:
    before = spec("web", Port(target=first), Port(target=81), host=replace(HOST, port=81))
    after = spec("web", Port(target=22), Port(target=81), host=replace(HOST, port=81))
    assert awaited(state_after(before, [a_service(spec=after, revision=2)], OLD, NEW)) == expected


def test_a_node_learns_of_a_port_that_is_corrected_while_its_task_waits() -> None:
    session, sessions = Session(NodeName("n1"), []), Sessions(lambda _: None)
    sessions.enter(session)
    sent = []
    for port in (99, 99, 81):
        state = releasing(NEW, port=port)
        sessions.sweep(state, 0)
        sent.append([one.ingress_port for part in told(session, state) for one in part.set])
    assert sent == [[99], [], [81]]


@pytest.mark.parametrize(
    ("mode", "declared", "expected"),
    [
        ("service:web", (), (81, False)),
        ("service:web", (Port(target=81),), (0, False)),
        ("", (), (81, True)),
    ],
)
def test_the_wait_has_a_limit_if_a_sidecar_may_be_the_one_that_listens(mode, declared, expected):
    state, side = releasing(OLD, NEW, declared=declared), spec("side")
    container = side.task.container
    container = replace(container, networking=replace(container.networking, mode=mode))
    service = a_service("side", spec=replace(side, task=replace(side.task, container=container)))
    state.services[service.key] = service
    state.ties[WEB.owner] = Ties(
        follows={"side": ("web",)}, followers={"web": ("side",)}, shares={}, counts={}
    )
    assert awaited(state) == expected


def checked(*ports: int, test: str = "old") -> ServiceSpec:
    made = spec("web", *(Port(target=one) for one in ports), host=replace(HOST, port=81))
    return replace(made, task=replace(made.task, healthcheck=Healthcheck(test=("CMD", test))))


def updating(before: ServiceSpec, after: ServiceSpec, old: Task = OLD) -> State:
    return state_after(before, [a_service(spec=after, revision=2)], old, NEW)


@pytest.mark.parametrize(
    ("before", "after", "old", "expected"),
    [
        ((81,), (81,), OLD, (81, True)),
        ((), (), OLD, (81, True)),
        ((22,), (22,), OLD, (22, True)),
        ((81,), (81,), task(1, "web/2", port=81), (81, True)),
        ((), (), task(1, "web/1", port=5), (81, False)),
        ((81,), (82, 81), OLD, (82, False)),
        ((81,), (81,), replace(OLD, message="it listens on 127.0.0.1:81"), (81, False)),
        ((81,), (81,), replace(OLD, ready=False, served_since=OLD.since), (81, False)),
        ((81,), (81,), replace(OLD, revision=2), (0, False)),
    ],
)
def test_a_checked_version_learns_whether_an_older_one_answers(before, after, old, expected):
    assert awaited(updating(checked(*before), checked(*after, test="new"), old)) == expected


def test_a_rollback_and_the_last_good_version_begin_no_wait() -> None:
    assert awaited(updating(checked(81), checked(81))) == (81, False)
    state = updating(checked(81), checked(81, test="new"))
    releases = state.releases[WEB.owner]
    releases[2] = replace(releases[2], restores=1)
    assert awaited(state) == (81, False)


def test_a_task_of_an_agent_of_the_first_release_is_not_known_to_answer() -> None:
    state = updating(checked(81), checked(81, test="new"))
    node = state.nodes[NodeName("n1")]
    state.nodes[node.name] = replace(node, facts=replace(node.facts, agent_version=FIRST_AGENT))
    assert awaited(state) == (81, False)


def test_a_wait_goes_on_when_a_repair_has_replaced_the_version() -> None:
    state = updating(checked(81), checked(81, test="new"))
    state.services[WEB] = replace(state.services[WEB], spec=checked(81, test="repair"), revision=3)
    assert awaited(state) == (81, False)


def starting(count: int) -> list[Task]:
    made = (task(number + 1, f"web/{number}", revision=2) for number in range(1, count + 1))
    return [replace(one, ready=False, served_since=None, ports=()) for one in made]


@pytest.mark.parametrize("number", [1, 20])
def test_an_older_task_is_found_at_either_end_of_a_large_service(number: int) -> None:
    old = task(1, f"web/{number}", port=81)
    state = releasing(*starting(20), old)
    assert assignment(state, TaskId(11), Desired.RUN).ingress_answers


def test_twice_as_many_tasks_that_start_cost_about_twice_as_much() -> None:
    def cost(count: int) -> int:
        state = releasing(*starting(count))
        return calls(lambda: Awaiting().changed(dict.fromkeys(state.tasks, Desired.RUN), state))

    assert cost(100) < 2.4 * cost(50)
