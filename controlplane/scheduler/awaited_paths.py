"""Explains the wait of a task for a bound path that the nodes with room must not create."""

from collections.abc import Callable
from typing import Final, NamedTuple

from controlplane.scheduler.amounts import listed
from controlplane.state import bound_paths
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.tables import State, Task
from orb.ids import AppKey, NodeName

NAMED_MAX: Final = 3
"""Paths, or nodes, in one message."""

Users = Callable[[AppKey, str], frozenset[NodeName]]
"""`bound_paths.nodes_using`, cached for one pass."""


class AwaitedPath(NamedTuple):
    """The words for a pending task."""

    because: str
    remedy: str


def awaited_path(state: State, task: Task, users: Users) -> AwaitedPath | None:
    """What the last node that the replica has asked lacks, if the task avoids it for that."""
    replica = state.replicas[task.replica]
    if not replica.lacks or (node := replica.lacks[-1]) not in task.avoid:
        return None
    paths, join = replica.missing_paths[:NAMED_MAX], " and "
    if has_first_agent(state, node):
        paths, join = tuple(sorted(bound_paths.created(state.spec_of(task)))), " or "
    if not paths or node not in state.nodes:
        return None
    app = task.replica.owner.owner
    each = (users(app, path) | bound_paths.nodes_with_content(replica, path) for path in paths)
    having = sorted(frozenset.intersection(*each) - {node})[:NAMED_MAX]
    who = f"{listed(having)} {'has' if len(having) == 1 else 'have'}" if having else ""
    names, them = join.join(paths), "them" if len(paths) > 1 else "it"
    return AwaitedPath(
        f"{node} lacks {names}, which {who or 'another node may have'}",
        f"copy {names} to {node}, or create {them} there",
    )
