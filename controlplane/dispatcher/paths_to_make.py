"""Decides which missing bound paths a node may create: those whose content no other node has."""

from dataclasses import dataclass
from typing import Self

from controlplane.state import bound_paths, colocation, homes
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State, Task
from orb.ids import NodeName


@dataclass(frozen=True, slots=True)
class PathsToMake:
    """What the node of a task may create."""

    are_all: bool
    """The one answer for all paths, which agents of 0.1 follow."""
    each: tuple[str, ...] | None = None
    """The paths, if that answer does not hold for each."""

    @classmethod
    def of(cls, state: State, task: Task) -> Self:
        """The decision for a task."""
        paths = bound_paths.created(state.spec_of(task))
        replica = state.replicas.get(task.replica)
        if not paths or replica is None or task.node is None:
            return cls(are_all=False)
        if replica.bound is not None and replica.bound in state.nodes:
            return cls(replica.bound == task.node)
        if homes.home_of(state, task) is not None or colocation.leaders(state, task.replica):
            return cls(are_all=True)  # no other node can have the path
        if task.node in bound_paths.nodes_with_paths(state, task.replica, state.spec_of(task)):
            return cls(are_all=True)
        search = _Search(state, task)
        ruled_out = {path for path in paths if search.has_asked_all(path)}
        each = {path for path in ruled_out if not search.has_found(path)}
        are_all = ruled_out == paths
        return cls(are_all, None if each == (paths if are_all else set()) else tuple(sorted(each)))


class _Search:
    """What a replica has learned about the other nodes."""

    def __init__(self, state: State, task: Task) -> None:
        self._state, self._task, self._replica = state, task, state.replicas[task.replica]
        self._spec = spec = state.spec_of(task)
        nodes = Suitability(state.nodes)
        self._suiting = frozenset(name for name in state.nodes if nodes.suits(spec.placement, name))
        self._enough = bound_paths.nodes_tried_max(state, len(self._suiting))
        self._of_others = bound_paths.nodes_with_paths(state, task.replica, spec, or_first=True)
        self._in_the_way = [
            *_beside_which_none_fits(state, task),
            *bound_paths.without_place(state, task.replica, spec),
        ]

    def has_asked_all(self, path: str) -> bool:
        """Whether no node is left to ask for the path."""
        others, asked = self._others(path), self._replica.lacks
        if not self._of_others.isdisjoint(others):
            return False  # another service of the app has it there
        left = others.difference(asked)
        if len(asked) >= bound_paths.NODES_TRIED_MAX and all(map(self._cannot_tell, left)):
            return True
        return len(asked) >= self._enough or not left

    def has_found(self, path: str) -> bool:
        """Whether an empty folder would hide the content that another node has reported. In a
        cluster that is too large to ask all nodes, a task cannot be led back to that node."""
        having = bound_paths.nodes_with_content(self._replica, path)
        if self._task.node in having or self._enough < bound_paths.NODES_MAX:
            return False
        return not having.isdisjoint(self._others(path))

    def _others(self, path: str) -> frozenset[NodeName]:
        """The other suitable nodes, except those where tasks that leave no place for this one had
        to create the path. If they found it there, it may have content."""
        replicas = self._state.replicas
        made = bound_paths.nodes_that_made(self._state, self._task.replica, path)
        asking = (self._replica, *(replicas[one.replica] for one in self._in_the_way))
        new = made.union(*(bound_paths.nodes_without(one, path) for one in asking))
        taken = {*filter(self._is_filled, made), *(one.node for one in self._in_the_way)}
        return self._suiting - new.intersection(taken) - {self._task.node}

    def _cannot_tell(self, name: NodeName) -> bool:
        """Whether the node has no place for the task, and an agent of 0.1 keeps it from getting a
        new folder: such a one neither reports what it has created, nor creates single paths. So the
        rule of that release applies: a few nodes without the path are enough."""
        state, paths = self._state, bound_paths.created(self._spec)
        made = (bound_paths.nodes_that_made(state, self._task.replica, path) for path in paths)
        is_old = bound_paths.has_first_agent(state, self._task.node)
        needs_one_answer = is_old and any(name in nodes for nodes in made)
        if not (needs_one_answer or bound_paths.has_first_agent(state, name)):
            return False
        return self._is_filled(name) or any(one.node == name for one in self._in_the_way)

    def _is_filled(self, name: NodeName) -> bool:
        return bound_paths.is_filled_by_siblings(self._state, self._task.replica, self._spec, name)


def _beside_which_none_fits(state: State, task: Task) -> list[Task]:
    """The tasks of other replicas of the service, if the task before this one found no place beside
    them: a node may have room, or a free port, for one only."""
    before = [one for one in state.tasks_in(task.replica) if one.id < task.id]
    if not (before and before[-1].avoid and before[-1].node is None):
        return []
    tasks = (state.tasks_in(one.key) for one in state.replicas_in(task.replica.owner))
    return [one for each in tasks for one in each if one.wanted and one.node]
