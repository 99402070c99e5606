"""Decides whether a replica that runs on another copy of its bound folders keeps that one.

A release can take it to the copy of another replica. That only counts once a release is done: after
a rollback, both must have their own again.
"""

from dataclasses import replace
from typing import Final

from controlplane.state import bound_paths, colocation, events, homes, indexes, left_folders
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Replica, State, Task
from orb.data_folders import written_folders
from orb.ids import AppKey, NodeName, ServiceKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.work import Report

LEFT: Final = "folder.left"


def moved(state: State, replica: Replica, task: Task, node: NodeName) -> Replica:
    """The replica once its task runs on another *node* than the one before."""
    own = replica.returns_to or bound_paths.node_with_copies(state, replica)
    if own == node:
        return replace(replica, bound=node, returns_to=None)
    if own is not None:
        may_return = replica.returns_to or _is_kept_away(state, task, own)
        if may_return and _is_known_copy(state, replica, task, node):
            return replace(replica, bound=node, returns_to=own)
        left_folders.take_over(state, replica.key, node)
    return replace(replica, bound=node, written_paths=(), returns_to=None)


def without_stand_in(state: State, replica: Replica, ended: Task) -> Replica:
    """The replica with its own copy again, if the task that has *ended* only stood in for one that
    still runs there."""
    if replica.local_paths and ended.node == replica.bound:
        staying = [one for one in state.tasks_in(replica.key) if one.wanted and not one.ended]
        for one in staying if len(staying) == 1 else ():
            is_peer = one.state is TaskState.RUNNING and one.revision == ended.revision
            if is_peer and one.node not in {None, ended.node}:
                returns_to = None if replica.returns_to == one.node else replica.returns_to
                return replace(replica, bound=one.node, returns_to=returns_to)
    return replica


def tell(state: State, stamp: Stamp, replica: Replica, task: Task, report: Report) -> None:
    """Store an event if the task begins to run without the files that its replica has written. That
    is only certain on an empty folder. Only replicas of rules 3 have a node with copies."""
    own = replica.returns_to or bound_paths.node_with_copies(state, replica)
    node, spec = task.node, state.spec_of(task)
    if not own or not node or own == node or state.services[replica.key.owner].spec.is_global:
        return
    paths = sorted(bound_paths.own_paths(state, replica, spec) & written_folders(spec))
    if paths and _is_known_copy(state, replica, task, node):
        what = f"{replica.key.name} runs on {node} without the files that it has written on {own}"
        is_empty = report.starts_empty or {*paths} <= {*report.made_paths}
        doubt = "" if is_empty else ", unless a file server or a copy provides them"
        about = replace(events.of_task(task), nodes=(own, node))
        events.record(state, stamp, LEFT, f"{what} to {', '.join(paths)}{doubt}", about)


def on_empty_copy(state: State, replica: Replica, task: Task, node: NodeName) -> Replica:
    """The replica whose task has found only empty folders on the *node*. Away from its own node,
    they count as created by Orb: no person has copied its data there."""
    if bound_paths.node_with_copies(state, replica) in {None, node} or replica.returns_to == node:
        return replica
    paths = bound_paths.own_paths(state, replica, state.spec_of(task))
    made = tuple((node, path) for path in sorted(paths))
    return replace(replica, made_paths=made or replica.made_paths)


def _is_kept_away(state: State, task: Task, own: NodeName) -> bool:
    """Whether an unfinished release keeps the task from its *own* node, and not a drain or failure
    of that node, which no rollback undoes."""
    key, node = task.replica, state.nodes.get(own)
    app = state.apps[key.owner.owner]
    is_done = state.releases[app.key][app.release].status is ReleaseStatus.DONE
    if is_done or node is None or not node.schedulable:
        return False
    is_tied = homes.home_of(state, task) or colocation.group(state, key)
    return bool(is_tied) or not bound_paths.may_run_on(state, state.spec_of(task), node)


def _is_known_copy(state: State, replica: Replica, task: Task, node: NodeName) -> bool:
    """Whether the folders on the node are those of another replica, or Orb has created them. Any
    others may be the replica's own data, which a person has copied there."""
    service, made = replica.key.owner, bound_paths.nodes_that_made(state, replica.key)
    paths = bound_paths.own_paths(state, replica, state.spec_of(task))
    return (
        any(node in made.get(path, ()) or (node, path) in replica.made_paths for path in paths)
        or any(node in {one.bound, one.returns_to} for one in state.replicas_in(service))
        or bool(left_folders.words_on(state, service, node))
    )


def settle(state: State, app: AppKey) -> None:
    """Let the replicas keep the copies on which they run, because a release is done."""
    for name in state.services_of_app.get(app, ()):
        for replica in state.replicas_in(ServiceKey(*app, name)):
            if replica.returns_to is not None:
                indexes.put_replica(state, replace(replica, returns_to=None))
                if replica.bound is not None and replica.bound in state.nodes:
                    left_folders.take_over(state, replica.key, replica.bound)
