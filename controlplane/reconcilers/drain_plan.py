"""Decides which replicas may move at the same time, so that each one that stops finds a node.

The scheduler chooses the nodes, in the order in which the old tasks end. So a replica that has few
nodes must find one wherever the others go. Otherwise they move one after the other.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.successor import Successor, host_ports, tasks_of
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.drained import is_on_its_way
from controlplane.state.tables import Node
from orb.ids import NodeName, ServiceKey
from orb.resources import Resources
from orb.spec import Placement

ENOUGH_NODES: Final = 8
"""A replica for which the others leave this many nodes does not hold them up."""
SCARCE_MAX: Final = 128
"""Replicas with fewer nodes that are down at the same time. Each is compared with every move."""
REFUSALS_MAX: Final = 16
"""After this many replicas that stop first and have to wait, a pass tries no further ones."""


class Move(NamedTuple):
    """A replica that needs a new node; the wanted tasks of *place* are those that leave."""

    place: Place
    stops_first: bool
    returns_to: NodeName | None = None
    """Its own node, if it need not leave that. Between two tasks, that room just looks free."""


@dataclass(frozen=True, slots=True)
class _Load:
    """What some replicas and their sidecars take from a node."""

    needs: Resources = field(default_factory=Resources)
    exclusive: frozenset[tuple[int, int] | ServiceKey] = frozenset()
    """Host ports, and services with a limit per node."""

    def __add__(self, other: _Load) -> _Load:
        return _Load(self.needs + other.needs, self.exclusive | other.exclusive)

    def clashes_with(self, other: _Load) -> bool:
        return not self.exclusive.isdisjoint(other.exclusive)


_NOTHING: Final = _Load()


class _Scarce(NamedTuple):
    """A replica that stops and has few nodes, with the other moves that could end on these."""

    load: _Load
    nodes: Sequence[NodeName]
    spare: Sequence[Resources]
    """The room that it would leave on each node."""
    kept_from: int
    """Once it stops, the scheduler keeps its room from replicas that serve, up to this priority."""
    rivals: int = 0
    needs_of_rivals: Resources = Resources()
    has_clash: bool = False

    def beside(self, load: _Load) -> _Scarce:
        clashes, needs = self.has_clash or self.load.clashes_with(load), self.needs_of_rivals
        return self._replace(
            rivals=self.rivals + 1, needs_of_rivals=needs + load.needs, has_clash=clashes
        )

    def after_growth(self, node: NodeName, load: _Load) -> _Scarce | None:
        """With less to spare on that node; None if it would no longer fit there."""
        if node not in self.nodes or self.load.clashes_with(load):
            return None
        if load.needs == _NOTHING.needs:
            return self
        at, spare = self.nodes.index(node), list(self.spare)
        if not load.needs.fits(spare[at]):
            return None
        spare[at] -= load.needs
        return self._replace(spare=spare)

    @property
    def is_safe(self) -> bool:
        """Whether it has more nodes than rivals, or one with room for all of them."""
        if self.rivals < len(self.nodes):
            return True
        return not self.has_clash and any(map(self.needs_of_rivals.fits, self.spare))


class DrainPlan:
    """The plan of one pass. It begins with the moves that are *under_way*."""

    def __init__(self, survey: Survey, under_way: Callable[[], Iterable[Move]]) -> None:
        self._survey = survey
        self._under_way: Callable[[], Iterable[Move]] | None = under_way
        """Called for the first replica that is added: most passes have none."""
        self._refusals = 0
        self._moves: list[tuple[Placement | NodeName, _Load]] = []
        self._scarce: list[_Scarce] = []
        self._planned: dict[NodeName, _Load] = {}
        self._nodes: dict[Placement, deque[NodeName]] = {}
        """The suitable nodes; those that were found to be full come last."""
        self._rooms: dict[tuple[NodeName, int], Resources] = {}

    @property
    def is_full(self) -> bool:
        """Whether further replicas that stop first wait for a later pass."""
        return self._refusals >= REFUSALS_MAX

    def add(self, move: Move) -> bool:
        """Add the move, unless it or another one could then be left without a node."""
        if self._under_way is not None:
            under_way, self._under_way = self._under_way(), None
            for each in under_way:
                self._add(each, has_begun=True)
        is_added = self._add(move, has_begun=False)
        self._refusals += move.stops_first and not is_added
        return is_added

    def _add(self, move: Move, *, has_begun: bool) -> bool:
        new = Successor(self._survey, move.place, move.place.revision, tasks_of([move.place]))
        if not new.revision or (load := _load_of(new)) == _NOTHING:  # 0: none is open yet
            return True
        home = _own_node(new, move)
        goal, load = home or new.spec.placement, _growth(new) if home and not has_begun else load
        priority = max(task.priority for task in move.place.wanted)
        grows_on = home if not has_begun and home == new.only_node else None
        scarce: list[_Scarce] = []
        for before in self._scarce:
            grown = before.after_growth(grows_on, load) if grows_on else None
            after = grown or self._with_rival(before, goal, load)
            is_kept = not (move.stops_first or move.returns_to) and priority <= before.kept_from
            if not (has_begun or is_kept or after is before or after.is_safe):
                return False
            scarce.append(after)
        nodes, free = self._search(new, load, priority) if move.stops_first else ([], [])
        if nodes and len(free) < ENOUGH_NODES:
            spare = [new.room_on(node) - new.spec.reservations for node in nodes]
            kept_from = priority if is_on_its_way(self._survey.state, new.key) else -1
            own = _Scarce(load, [node.name for node in nodes], spare, kept_from)
            for rival in self._moves:
                own = self._with_rival(own, *rival)
            if not (has_begun or (own.is_safe and len(scarce) < SCARCE_MAX)):
                return False
            scarce.append(own)
        if free:
            self._planned[free[0]] = self._planned.get(free[0], _NOTHING) + load
        self._scarce = scarce
        self._moves.append((goal, load))
        return True

    def _with_rival(self, scarce: _Scarce, goal: Placement | NodeName, load: _Load) -> _Scarce:
        """*scarce* with another move, if that could take anything from it."""
        suits = self._survey.suitability.suits
        if isinstance(goal, Placement):
            meets = any(suits(goal, name) for name in scarce.nodes)
        else:
            meets = goal in scarce.nodes
        if not meets:
            return scarce
        is_harmless = load.needs == _NOTHING.needs and not scarce.load.clashes_with(load)
        return scarce if is_harmless else scarce.beside(load)

    def _search(
        self, new: Successor, load: _Load, priority: int
    ) -> tuple[list[Node], list[NodeName]]:
        """The nodes that take the task, until enough of them also do beside the planned ones; and
        the names of these."""
        state, placement = self._survey.state, new.spec.placement
        if placement not in self._nodes:
            self._nodes[placement] = deque(sorted(self._survey.suitability.suiting(placement)))
        names = deque(node.name for node in new.nodes) if new.only_node else self._nodes[placement]
        nodes: list[Node] = []
        free: list[NodeName] = []
        for _ in range(len(names)):
            node = state.nodes[names.popleft()]
            room, planned = self._room(node, priority), self._planned.get(node.name, _NOTHING)
            if takes := load.needs.fits(room) and not new.of_node(node):
                nodes.append(node)
            fits = takes and load.needs.fits_beside(planned.needs, room)
            (free if fits and not load.clashes_with(planned) else names).append(node.name)
            if len(free) == ENOUGH_NODES:
                break
        names.extendleft(reversed(free))
        return nodes, free

    def _room(self, node: Node, priority: int) -> Resources:
        """The room of the node without the tasks that stop or may be preempted."""
        if (node.name, priority) not in self._rooms:
            state = self._survey.state
            tasks = (t for t in state.tasks_at(node.name) if t.wanted and t.priority >= priority)
            held = sum((state.spec_of(task).reservations for task in tasks), Resources())
            self._rooms[node.name, priority] = node.facts.capacity - held
        return self._rooms[node.name, priority]


def _own_node(new: Successor, move: Move) -> NodeName | None:
    """The node to which it returns, unless its next task has outgrown that."""
    node = new.survey.state.nodes.get(move.returns_to) if move.returns_to else None
    if node is None:
        return move.returns_to
    suits = new.survey.suitability.suits(new.spec.placement, node.name)
    return node.name if suits and new.has_room(node) else None


def _growth(new: Successor) -> _Load:
    """What the task needs beyond the one that still runs on its node."""
    old = new.survey.state.spec_of(new.place.wanted[-1])
    return _Load(new.spec.reservations - old.reservations, frozenset(host_ports(new.spec)))


def _load_of(new: Successor) -> _Load:
    load = _Load(new.spec.reservations, frozenset(host_ports(new.spec)))
    if new.spec.placement.max_replicas_per_node:
        load = replace(load, exclusive=load.exclusive | {new.key.owner})
    for task, needs in new.followers:
        load += _Load(needs, frozenset(host_ports(new.survey.state.spec_of(task))))
    return load
