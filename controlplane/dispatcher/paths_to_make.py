"""Decides which missing bound paths a node may create: those whose content no other node has."""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from functools import cache, cached_property, partial
from typing import Self

from controlplane.scheduler.data_nodes import folder_of_sidecars
from controlplane.state import bound_paths, colocation, homes, left_folders
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.replicas import limits_attempts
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
        own = bound_paths.node_with_copies(state, replica)
        is_found = any((own, path) in replica.found_paths for path in replica.local_paths)
        if is_found and own != task.node and own in state.nodes:
            return cls(are_all=False)  # it would start with the copy of another replica
        is_first_look = own in replica.lacks and task.node not in replica.lacks
        is_small = len(state.nodes) <= bound_paths.NODES_MAX
        returns = is_first_look and not paths.isdisjoint(replica.local_paths)
        if is_small and (returns or _returns_to_sidecars(state, task, paths)):
            return cls(are_all=False)  # its own node comes next, where others may have more data
        search = _Search(state, task)
        ruled_out = {path for path in paths if search.has_asked_all(path)}
        each = {path for path in ruled_out if not search.has_found(path)}
        if own == task.node and not paths.isdisjoint(replica.local_paths):
            each |= left_folders.added(state, task.replica.owner, state.spec_of(task))
        are_all = ruled_out == paths
        return cls(are_all, None if each == (paths if are_all else set()) else tuple(sorted(each)))


def _returns_to_sidecars(state: State, task: Task, paths: AbstractSet[str]) -> bool:
    """Whether the search has begun on the node with the folders of its sidecars, and comes back
    there before it asks this node again. They could not follow a folder that is created here."""
    asked = state.replicas[task.replica].lacks
    if not asked or task.node in asked:
        return False
    if len(paths) > 1 and limits_attempts(state.services[task.replica.owner]):
        return False  # this node may have some of them, and the way back would cost an attempt
    return folder_of_sidecars(state, task.replica) == asked[0]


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
        self._occupied = frozenset(one.node for one in self._in_the_way)
        self._is_filled = cache(
            partial(bound_paths.is_filled_by_siblings, state, task.replica, spec)
        )

    def has_asked_all(self, path: str) -> bool:
        """Whether no node is left to ask for the path."""
        asked = self._replica.lacks
        if self._of_others and not self._of_others.isdisjoint(self._others(path)):
            return False  # another service of the app has it there
        if len(asked) >= self._enough:
            return True
        if self._can_ask_another:
            return False
        left = self._others(path).difference(asked)
        is_enough = len(asked) >= bound_paths.NODES_TRIED_MAX
        return not left or (is_enough and all(map(self._cannot_tell, left)))

    def has_found(self, path: str) -> bool:
        """Whether an empty folder would hide the content that another node has reported. In a
        cluster that is too large to ask all nodes, a task cannot be led back to that node."""
        having = self._found.get(path)
        if not having or self._task.node in having or self._enough < bound_paths.NODES_MAX:
            return False
        return not having.isdisjoint(self._others(path))

    def _others(self, path: str) -> frozenset[NodeName]:
        """The other suitable nodes, except those where tasks that leave no place for this one had
        to create the path. If they found it there, it may have content."""
        lacked = (name for name, found in self._found_by_all.items() if path not in found)
        new = (*filter(self._is_taken, self._made.get(path, ())), *lacked)
        return self._suiting.difference(new, [self._task.node])

    def _cannot_tell(self, name: NodeName) -> bool:
        """Whether the node has no place for the task, and an agent of 0.1 keeps it from getting a
        new folder: such a one neither reports what it has created, nor creates single paths. So the
        rule of that release applies: a few nodes without the path are enough."""
        state = self._state
        is_old = has_first_agent(state, self._task.node)
        needs_one_answer = is_old and name in self._makers
        if not (needs_one_answer or has_first_agent(state, name)):
            return False
        return self._is_taken(name)

    def _is_taken(self, name: NodeName) -> bool:
        """Whether other tasks leave no place for this one on the node."""
        return name in self._occupied or self._is_filled(name)

    @cached_property
    def _can_ask_another(self) -> bool:
        """Whether a node with a place is left. That holds for all paths, whoever created them."""
        left = self._suiting.difference(self._replica.lacks, [self._task.node])
        return not all(map(self._is_taken, sorted(left)))

    @cached_property
    def _made(self) -> Mapping[str, AbstractSet[NodeName]]:
        return bound_paths.nodes_that_made(self._state, self._task.replica)

    @cached_property
    def _makers(self) -> frozenset[NodeName]:
        """The nodes that have created a path of the task."""
        paths = bound_paths.created(self._spec)
        return frozenset(name for path in paths for name in self._made.get(path, ()))

    @cached_property
    def _found(self) -> Mapping[str, AbstractSet[NodeName]]:
        return bound_paths.by_path(self._replica.found_paths)

    @cached_property
    def _found_by_all(self) -> Mapping[NodeName, AbstractSet[str]]:
        """For each asked node with a task in the way: the paths that had content whenever this
        replica, or one in the way, asked there."""
        found: dict[NodeName, set[str]] = {}
        for key in {self._task.replica, *(one.replica for one in self._in_the_way)}:
            replica = self._state.replicas[key]
            for name in filter(self._occupied.__contains__, replica.lacks):
                its = {path for node, path in replica.found_paths if node == name}
                found[name] = found.get(name, its) & its
        return found


def _beside_which_none_fits(state: State, task: Task) -> list[Task]:
    """The tasks of other replicas of the service, if the task before this one found no place beside
    them: a node may have room, or a free port, for one only."""
    before = [one for one in state.tasks_in(task.replica) if one.id < task.id]
    if not (before and before[-1].avoid and before[-1].node is None):
        return []
    tasks = (state.tasks_in(one.key) for one in state.replicas_in(task.replica.owner))
    return [one for each in tasks for one in each if one.wanted and one.node]
