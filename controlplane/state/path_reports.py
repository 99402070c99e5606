"""Records in replicas what agents report about the paths that their tasks bind."""

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from dataclasses import replace
from itertools import takewhile
from typing import Final

from controlplane.state import (
    bound_paths,
    events,
    indexes,
    moved_folders,
    sole_writers,
    unused_folders,
)
from controlplane.state.drafts import changed
from controlplane.state.replicas import LACKING_NODES_MAX, has_only_looked
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Replica, State, Task
from orb.host_paths import is_a_file
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import TaskState
from orb.spec import MountKind
from orb.work import MESSAGE_CHARACTERS_MAX, Report

NOTES_EACH_PATH_RULES: Final = 3
"""Since these rules, a replica records which of its paths a node has created, has or lacks."""
SHARING_MAX: Final = 50
"""Replicas of another service with the same path that a report compares: those with the lowest
numbers. For the others, only what their own service has found tells of separate copies."""
_CREATED: Final = "folder.created"


def explained(state: State, task: Task, report: Report) -> Task:
    """The task with a message that asks nothing of the user, if it has only searched a node for
    folders that Orb may still create. Its agent cannot know that."""
    if state.rules < NOTES_EACH_PATH_RULES or not has_only_looked(state, task, report):
        return task
    paths = report.missing_paths
    if not paths or state.replicas[task.replica].bound in state.nodes or any(map(is_a_file, paths)):
        return task
    if not bound_paths.created(state.spec_of(task)).issuperset(paths):
        return task
    said = f"{task.node} lacks {', '.join(paths)}: Orb asks other nodes before it creates a folder"
    return changed(task, message=said[:MESSAGE_CHARACTERS_MAX])


def note(state: State, stamp: Stamp, task: Task, report: Report) -> None:
    """Record the nodes that have, and that lack, the paths that the task's container binds. One
    without room lacks them too, so that the replica starts elsewhere."""
    old = state.replicas.get(task.replica)
    if old is None or task.node is None:
        return
    is_detailed = state.rules >= NOTES_EACH_PATH_RULES
    replica = _with_made(state, old, task, task.node, report) if is_detailed else old
    if report.path_missing and task.ended:
        others = tuple(name for name in replica.lacks if name != task.node)
        lacks = (*others, task.node)[-LACKING_NODES_MAX:]
        bound = replica.bound or (task.node if report.has_paths else None)
        replica = replace(replica, lacks=lacks, bound=bound)
        if is_detailed:
            earlier = (one for one in replica.found_paths if one[0] in lacks[:-1])
            found = (*earlier, *_pairs(state, task, task.node, {*report.found_paths}))
            replica = replace(replica, found_paths=found, missing_paths=report.missing_paths)
    elif task.state is TaskState.RUNNING and _binds(state, task):
        replica = _running(state, stamp, replica, task, report)
        unused_folders.note_running(state, task)
    elif task.ended:
        replica = moved_folders.without_stand_in(state, replica, task)
    if replica != old:
        indexes.put_replica(state, replica)
    if is_detailed:
        _note_copies(state, task, report, old)


def _with_made(
    state: State, replica: Replica, task: Task, node: NodeName, report: Report
) -> Replica:
    """The replica with the folders that its start has created, or that count as such."""
    if report.made_paths:
        before = (path for name, path in replica.made_paths if name == node)
        return replace(replica, made_paths=_pairs(state, task, node, {*before, *report.made_paths}))
    if report.starts_empty:
        return moved_folders.on_empty_copy(state, replica, task, node)
    return replica


def _note_copies(state: State, task: Task, report: Report, old: Replica) -> None:
    """Mark the folders of which nodes have separate copies. *old* is the replica as it was."""
    replica = state.replicas[task.replica]
    if missing := {*report.made_paths, *report.missing_paths}:
        _note_local(state, task, missing)
    if replica.made_paths != old.made_paths:
        _note_for_others(state, task, {*report.made_paths})
    if replica.bound != old.bound:
        _note_from_others(state, task)
    _note_sole_writer(state, task)


def note_sole_writers(state: State) -> None:
    """Mark the folders of the tasks that began to run under earlier rules."""
    for task in state.tasks.values():
        _note_sole_writer(state, task)


def _note_sole_writer(state: State, task: Task) -> None:
    replica = state.replicas.get(task.replica)
    has_run = task.served_since or task.state is TaskState.RUNNING
    if replica and has_run and task.node == replica.bound and _binds(state, task):
        service = state.services[task.replica.owner]
        _add_local(state, replica, sole_writers.folders(service, state.spec_of(task)))


def tell(state: State, stamp: Stamp, before: Task, task: Task, report: Report) -> None:
    """Store an event when a start has ended that created folders: another node may have the data
    that was meant. A global service has its own on each node."""
    has_started = before.state < TaskState.RUNNING <= task.state
    if state.rules < NOTES_EACH_PATH_RULES or not (has_started and report.made_paths):
        return
    service = state.services.get(task.replica.owner)
    made = bound_paths.created(state.spec_of(task)).intersection(report.made_paths)
    paths = sorted(made - _told_during_start(state, before))
    if paths and not (service and service.spec.is_global):
        what = f"created empty on {task.node} for {task.replica.name}: {', '.join(paths)}"
        events.record(state, stamp, _CREATED, what, events.of_task(task))


def _told_during_start(state: State, task: Task) -> set[str]:
    """The folders on the task's node that other replicas of its app have told of while it started.
    Tasks that start together all report a new folder. One that is created again later is news."""
    told: set[str] = set()
    if task.state is not TaskState.STARTING:
        return told
    app = task.replica.owner.owner
    for event in takewhile(lambda one: one.at >= task.since, reversed(state.events)):
        is_here = (event.environment, event.app, event.node) == (*app, task.node)
        if event.kind == _CREATED and is_here:
            other = state.replicas.get(ReplicaKey(*app, event.service, event.replica))
            if other is not None and other.key != task.replica:
                told.update(path for node, path in other.made_paths if node == task.node)
    return told


def _running(state: State, stamp: Stamp, replica: Replica, task: Task, report: Report) -> Replica:
    """The replica once the task runs with its paths. What it has written must outlast its tasks:
    a later revision may only read."""
    if task.node is not None and replica.bound != task.node:
        moved_folders.tell(state, stamp, replica, task, report)
        replica = moved_folders.moved(state, replica, task, task.node)
    if not replica.local_paths:
        return replica
    written = bound_paths.own_paths(state, replica, state.spec_of(task))
    return replace(replica, written_paths=tuple(sorted(written)))


def _pairs(
    state: State, task: Task, node: NodeName, paths: set[str]
) -> tuple[tuple[NodeName, str], ...]:
    return tuple((node, path) for path in sorted(paths & bound_paths.created(state.spec_of(task))))


def _note_local(state: State, task: Task, missing: set[str]) -> None:
    """Mark the paths that were *missing* on the node of the task although another replica has
    them."""
    if state.services[task.replica.owner].spec.is_global:
        return
    local: set[str] = set()
    for other in state.replicas_in(task.replica.owner):
        if other.key != task.replica and (its := missing & _elsewhere(state, other, task.node)):
            _add_local(state, other, its)
            local |= its
    _add_local(state, state.replicas[task.replica], local)


def _note_for_others(state: State, task: Task, made: set[str]) -> None:
    """Mark the paths that the task has *made* for other services that have them on another node.
    Their next tasks would find the empty folder."""
    for other in _sharing(state, task, made):
        is_known = made <= {*other.local_paths} or state.services[other.key.owner].spec.is_global
        if not is_known:
            _add_local(state, other, made & _elsewhere(state, other, task.node))


def _note_from_others(state: State, task: Task) -> None:
    """Mark the paths of the task that several nodes have created for it and for other services."""
    if state.services[task.replica.owner].spec.is_global:
        return
    replica, paths = state.replicas[task.replica], bound_paths.created(state.spec_of(task))
    users = (replica, *_sharing(state, task, paths))
    makers = bound_paths.by_path(pair for one in users for pair in one.made_paths)
    _add_local(state, replica, {path for path in paths if len(makers.get(path, ())) > 1})


def _sharing(state: State, task: Task, paths: AbstractSet[str]) -> Iterator[Replica]:
    """The replicas of the app's other services that bind one of the paths."""
    app = task.replica.owner.owner
    for name in state.services_of_app[app] if paths else ():
        service = state.services[ServiceKey(*app, name)]
        binds = not paths.isdisjoint(bound_paths.created(service.spec.task))
        if binds and name != task.replica.service:
            numbers = state.replicas_of_service.get(service.key, {})
            for number in filter(numbers.__contains__, range(1, SHARING_MAX + 1)):
                yield state.replicas[ReplicaKey(*service.key, number)]


def _elsewhere(state: State, replica: Replica, node: NodeName | None) -> set[str]:
    """The paths that the replica has had on another node."""
    ran = (one for one in state.tasks_in(replica.key) if one.served_since and one.node != node)
    used = {path for one in ran for path in bound_paths.created(state.spec_of(one))}
    return used | {path for name, path in replica.made_paths if name != node}


def _add_local(state: State, replica: Replica, paths: set[str]) -> None:
    if not paths <= {*replica.local_paths}:
        newest = bound_paths.created(state.services[replica.key.owner].spec.task)
        local = tuple(sorted(paths | newest.intersection(replica.local_paths)))
        indexes.put_replica(state, replace(replica, local_paths=local))


def _binds(state: State, task: Task) -> bool:
    mounts = state.spec_of(task).container.mounts
    return any(mount.kind is MountKind.BIND for mount in mounts)
