"""What a replica remembers of the paths that its tasks bind."""

from dataclasses import replace

import pytest

from controlplane.state import replicas
from controlplane.state.apply import apply
from controlplane.state.commands import Entry, ReportTasks
from controlplane.state.tables import State
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import TaskState
from orb.spec import Mount, MountKind
from orb.work import Report
from tests.factories import (
    NOW,
    a_node,
    a_replica_key,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
)

BIND = Mount(kind=MountKind.BIND, source="/srv", target="/data", create_host_path=True)


def a_state() -> State:
    spec = a_service_spec("web", replicas=1, mounts=(BIND,))
    task = a_task(1, "web/1", node="n1", state=TaskState.ASSIGNED)
    return a_state_with(a_node("n1"), a_service("web", spec=spec), task)


def report(state: State, seen: Report, now: Millis = NOW) -> None:
    command = ReportTasks(node=NodeName("n1"), reports=(seen,))
    apply(state, Entry(command=command, now=now), state.index + 1)


def test_a_node_that_lacks_a_path_is_remembered_until_the_next_revision() -> None:
    state = a_state()
    report(state, Report(task=TaskId(1), state=TaskState.FAILED, path_missing=True))
    assert state.replicas[a_replica_key()].lacks == ("n1",)
    replicas.forgive(state, a_service_key())
    assert state.replicas[a_replica_key()].lacks == ()


def test_a_full_node_that_has_the_paths_keeps_empty_ones_from_being_created_elsewhere() -> None:
    state = a_state()
    full = Report(task=TaskId(1), state=TaskState.FAILED, path_missing=True, has_paths=True)
    report(state, full)
    replica = state.replicas[a_replica_key()]
    assert (replica.lacks, replica.bound) == (("n1",), "n1")


def test_where_it_has_run_with_its_paths_is_remembered() -> None:
    state = a_state()
    report(state, Report(task=TaskId(1), state=TaskState.RUNNING, ready=True))
    assert state.replicas[a_replica_key()].bound == "n1"


@pytest.mark.parametrize(("rules", "made"), [(2, ()), (3, (("n1", "/srv"),))])
def test_a_created_folder_is_remembered_beyond_the_next_revision(rules: int, made: object) -> None:
    state = a_state()
    state.rules = rules
    report(state, Report(task=TaskId(1), state=TaskState.RUNNING, made_paths=("/srv", "/other")))
    replicas.forgive(state, a_service_key())
    assert state.replicas[a_replica_key()].made_paths == made


@pytest.mark.parametrize(
    ("rules", "known"), [(2, ((), ())), (3, ((("n1", "/srv"),), ("/etc/app.conf",)))]
)
def test_what_a_node_has_and_lacks_is_known_until_the_next_revision(
    rules: int, known: object
) -> None:
    state = a_state()
    state.rules = rules
    failed = Report(task=TaskId(1), state=TaskState.FAILED, path_missing=True)
    report(state, replace(failed, found_paths=("/srv",), missing_paths=("/etc/app.conf",)))
    replica = state.replicas[a_replica_key()]
    assert (replica.found_paths, replica.missing_paths) == known
    replicas.forgive(state, a_service_key())
    replica = state.replicas[a_replica_key()]
    assert (replica.found_paths, replica.missing_paths) == ((), ())


@pytest.mark.parametrize("end", [TaskState.RUNNING, TaskState.FAILED])
@pytest.mark.parametrize(("rules", "count"), [(2, 0), (3, 1)])
def test_a_created_folder_is_told_once(rules: int, count: int, end: TaskState) -> None:
    state = a_state()
    state.rules = rules
    seen = Report(task=TaskId(1), state=TaskState.STARTING, made_paths=("/srv", "/other"))
    for each in (seen, replace(seen, state=end), replace(seen, state=TaskState.FAILED)):
        report(state, each)
    told = [(one.node, one.message) for one in state.events if one.kind == "folder.created"]
    assert told == [("n1", "created empty on n1 for web/1: /srv")] * count


@pytest.mark.parametrize(("begins_ms", "told"), [(0, [1]), (2_000, [1, 2])])
def test_tasks_that_start_together_tell_of_a_folder_once(begins_ms: int, told: list[int]) -> None:
    spec = a_service_spec("web", replicas=2, mounts=(BIND,))
    tasks = [a_task(n, f"web/{n}", node="n1", state=TaskState.ASSIGNED) for n in (1, 2)]
    state = a_state_with(a_node("n1"), a_service("web", spec=spec), *tasks)
    steps = [(0, 1, TaskState.STARTING), (1_000, 1, TaskState.RUNNING)]
    steps += [(begins_ms, 2, TaskState.STARTING), (3_000, 2, TaskState.RUNNING)]
    for at, number, reached in sorted(steps):
        made = ("/srv",) if reached is TaskState.RUNNING else ()
        report(state, Report(task=TaskId(number), state=reached, made_paths=made), Millis(NOW + at))
    assert [one.replica for one in state.events if one.kind == "folder.created"] == told


@pytest.mark.parametrize(
    ("rules", "path", "bound", "said"),
    [
        (3, "/srv", None, "n1 lacks /srv: Orb asks other nodes before it creates a folder"),
        (3, "/srv", "n2", "create it"),
        (3, "/other", None, "create it"),
        (2, "/srv", None, "create it"),
    ],
)
def test_nobody_is_asked_to_create_a_folder_that_orb_may_still_create(
    rules: int, path: str, bound: NodeName | None, said: str
) -> None:
    spec = a_service_spec("web", replicas=1, mounts=(BIND,))
    task = a_task(1, "web/1", node="n1", state=TaskState.ASSIGNED)
    state = a_state_with(a_node("n1"), a_node("n2"), a_service("web", spec=spec), task)
    state.rules = rules
    state.replicas[a_replica_key()] = replace(state.replicas[a_replica_key()], bound=bound)
    failed = Report(task=TaskId(1), state=TaskState.FAILED, path_missing=True, message="create it")
    report(state, replace(failed, missing_paths=(path,)))
    assert state.tasks[TaskId(1)].message == said
