"""The requirements of a group of equal pending tasks, extracted from their spec once."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from controlplane.scheduler.awaited_paths import AwaitedPath
from controlplane.scheduler.process_nodes import needs_image, remote_volumes
from controlplane.scheduler.spread import spread_over
from controlplane.state.database_copies import Taken
from controlplane.state.homes import tracked_volumes
from controlplane.state.tables import SpecKey
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.spec import Placement, Port, PublishMode, TaskSpec

DEMANDS_REMEMBERED_MAX: Final = 50_000
"""Demands that are cached between passes; at the limit, all are dropped."""
ASKED_MAX: Final = 1 << 61
"""The largest amount; it exceeds that of any node, so larger requests are reduced to it."""
CPU: Final = "cpu"
MEMORY: Final = "memory"


class HostPort(NamedTuple):
    """A port that a task uses on its node, on any address: `apply` refuses duplicates."""

    number: int
    protocol: int


@dataclass(frozen=True, slots=True, eq=False)
class Demand:
    """The requirements of a spec. Equal ones are the same object: compare them by identity."""

    needs: tuple[tuple[str, int], ...]
    """The amounts: CPU (milli) and MEMORY (bytes), even if 0, then kinds of devices."""
    kinds: tuple[str, ...]
    """The kinds of devices in *needs*."""
    constraints: tuple[str, ...]
    platform: str
    where: tuple[tuple[str, ...], str]
    """Constraints and platform: the key for results that never change within a pass."""
    ports: tuple[HostPort, ...]
    per_node_max: int
    """The maximum of replicas per node; 0 for no limit."""
    spread: tuple[str, ...]
    """The attributes over which tasks are spread, most important first; nodes come last."""
    volumes: tuple[str, ...]
    """Full names of its tracked volumes; nodes that have all of them are preferred."""
    remote_volumes: tuple[str, ...]
    """Those of file servers and plugins, which nodes that run processes must already have."""
    needs_image: bool
    """Whether it cannot run as a process."""


@dataclass(slots=True, eq=False)
class PlacementRequest:
    """Pending tasks that are equal for the scheduler, oldest first."""

    service: ServiceKey
    priority: int
    demand: Demand
    tasks: list[TaskId] = field(default_factory=list)
    home: NodeName | None = None
    """The only allowed node."""
    other_homes: list[NodeName] | None = None
    """Nodes with unused copies for which it may exchange its home. Its siblings share the list."""
    avoid: tuple[NodeName, ...] = ()
    awaited_path: AwaitedPath | None = None
    """The bound path for which it avoids nodes."""
    sibling_folders: tuple[Taken, ...] = ()
    """The nodes where other replicas have the files of their database."""
    sibling_volumes: Mapping[NodeName, int] = field(default_factory=dict)
    """How many other replicas have their data in its volumes on each node. They count as neighbours
    also while they do not run."""
    needs_own_volumes: bool = False
    """Whether it waits rather than share these."""
    current_nodes: tuple[NodeName, ...] = ()
    """The nodes of other tasks of the replica, which this one will replace. They do not count as
    neighbours, so that an update leaves replicas on their nodes."""
    cordoned_node: NodeName | None = None
    """Its cordoned node, to which it may return although new tasks are refused there."""
    preferred_node: NodeName | None = None
    """The node with the data of its sidecars, which it gets if it fits there."""
    alone: bool = False
    """Whether no other task of the service has a node."""
    reserved_node: NodeName | None = None
    """The node where others are stopping to make room for its only task."""
    blocked: str = ""
    """Why it must wait; empty if it need not."""
    gives_way: bool = False
    """Whether it waits so that others get the room: none is reserved for it then."""
    replica: ReplicaKey | None = None
    """The replica, if it must be together with others."""
    home_reason: str = ""
    """Why it has a home, if not because of its own data."""
    moves_as_a_whole: bool = False
    """Whether its task must not go to *home* alone: the old one keeps its sidecars running."""
    companion_tasks: list[TaskId] = field(default_factory=list)
    """Tasks of other replicas that go to the same node, in this order."""
    companions: list[PlacementRequest] = field(default_factory=list)
    """The requirements of all others that go there; *demand* is then the sum of all."""
    same_service_count: int = 0
    """The number of other tasks of its service in the group."""
    own_demand: Demand | None = None
    """The requirements of its own task, if it is in a group."""
    demand_after_stops: Demand | None = None
    """The requirements of the whole group after stopping tasks have ended, whose room their
    successors use; None if they are the same."""
    tried_after: int = -1
    """Set after as many of its tasks as possible were placed together: the number of times that
    reserved room had been released by then; -1 before."""
    settled: int = 0
    """The number of its tasks that are decided."""
    returns: bool = False
    """Whether its replicas have served: they come before those that never had room."""
    has_left_room: bool = False
    """Whether their last tasks have left room for these: not if preempted or their node is away."""
    was_preempted: bool = False
    """Whether their last tasks were preempted or scaled away: others have had the room since."""
    may_return_smaller: bool = False
    """Whether they need more than the tasks that failed before them. Without room for these, the
    old version returns; it does not for a replica that has stopped for its update."""

    @property
    def is_down(self) -> bool:
        """Whether its replicas have served, and have no task on a node now."""
        return self.returns and not self.current_nodes

    @property
    def refusal_key(self) -> tuple[Demand, bool]:
        """Equal for plain requests that find no room for the same reason. The second task of a
        replica may displace less than a first one, so its refusal says nothing about others."""
        return self.demand, bool(self.current_nodes)

    @property
    def rank(self) -> int:
        """Its right to reserved room: by priority, and then replicas that are down come first,
        the preempted ones after the others."""
        return 3 * self.priority + self.is_down * (2 - self.was_preempted)

    @property
    def sort_key(self) -> tuple[int, bool, tuple[bool, ...], TaskId]:
        """The sort key for the order in a pass, lowest first; it advances with *settled*.

        A higher priority comes first, then a task for which others are stopping, then one whose
        replica had room until now, then one that has only one possible node, then one whose replica
        is down, or has served, then one that cannot return smaller, then the oldest.
        """
        had_room = self.is_down and (self.has_left_room or self.home is not None)
        had_room = had_room and not self.was_preempted
        is_free, can_wait = self.home is None, self.may_return_smaller
        later = (not had_room, is_free, not self.is_down, not self.returns, can_wait)
        return -self.priority, self.reserved_node is None, later, self.tasks[self.settled]

    @property
    def after_stops(self) -> PlacementRequest:
        """The requirements after stopping tasks have ended."""
        return (
            self
            if self.demand_after_stops is None
            else replace(self, demand=self.demand_after_stops)
        )

    @property
    def undecided_tasks(self) -> list[TaskId]:
        """Its own undecided tasks, and those of its group."""
        return [*self.tasks[self.settled :], *self.companion_tasks]


_Shape = tuple[object, ...]


class Demands:
    """Caches the demands of specs between passes."""

    def __init__(self) -> None:
        self._by_spec: dict[SpecKey, tuple[TaskSpec, Demand]] = {}
        self._by_shape: dict[_Shape, Demand] = {}
        self._sums: dict[tuple[Demand, ...], Demand] = {}

    def of(self, key: SpecKey, spec: TaskSpec) -> Demand:
        """The demand of *spec*, which has the key *key* in the state."""
        known = self._by_spec.get(key)
        if known is not None and known[0] is spec:
            return known[1]
        if len(self._by_spec) >= DEMANDS_REMEMBERED_MAX:
            self._by_spec.clear()
            self._by_shape.clear()
            self._sums.clear()
        demand = self._read(key[0], spec)
        self._by_spec[key] = (spec, demand)
        return demand

    def sum(self, demands: tuple[Demand, ...]) -> Demand:
        """The sum of the demands on one node; all but amounts and volumes is that of the first."""
        if len(self._sums) >= DEMANDS_REMEMBERED_MAX:
            self._sums.clear()
        known = self._sums.get(demands)
        if known is None:
            known = self._sums[demands] = _summed(demands)
        return known

    def _read(self, service: ServiceKey, spec: TaskSpec) -> Demand:
        needs, placement = spec.reservations, spec.placement
        devices = _devices(needs.devices) if needs.devices else ()
        shape: _Shape = (
            needs.milli_cpus,
            needs.memory_bytes,
            devices,
            placement.constraints,
            placement.platform,
            _host_ports(spec.ports) if spec.ports else (),
            placement.max_replicas_per_node,
            placement.spread,
            tracked_volumes(service, spec) if spec.container.mounts else (),
            remote_volumes(service, spec) if spec.container.mounts else (),
            needs_image(spec),
        )
        demand = self._by_shape.get(shape)
        if demand is None:
            demand = self._by_shape[shape] = _demand(service, spec, placement, devices)
        return demand


def _demand(
    service: ServiceKey, spec: TaskSpec, placement: Placement, devices: tuple[tuple[str, int], ...]
) -> Demand:
    return Demand(
        needs=(
            (CPU, min(spec.reservations.milli_cpus, ASKED_MAX)),
            (MEMORY, min(spec.reservations.memory_bytes, ASKED_MAX)),
            *devices,
        ),
        kinds=tuple(kind for kind, _ in devices),
        constraints=placement.constraints,
        platform=placement.platform,
        where=(placement.constraints, placement.platform),
        ports=_host_ports(spec.ports),
        per_node_max=placement.max_replicas_per_node,
        spread=spread_over(placement),
        volumes=tracked_volumes(service, spec),
        remote_volumes=remote_volumes(service, spec),
        needs_image=needs_image(spec),
    )


def _summed(demands: tuple[Demand, ...]) -> Demand:
    needs: dict[str, int] = {}
    for demand in demands:
        for what, amount in demand.needs:
            needs[what] = min(needs.get(what, 0) + amount, ASKED_MAX)
    kinds = tuple(sorted(kind for kind in needs if kind not in {CPU, MEMORY}))
    return replace(
        demands[0],
        needs=tuple((what, needs[what]) for what in (CPU, MEMORY, *kinds)),
        kinds=kinds,
        volumes=tuple(dict.fromkeys(volume for demand in demands for volume in demand.volumes)),
    )


def _devices(counts: Mapping[str, int]) -> tuple[tuple[str, int], ...]:
    return tuple((kind, min(count, ASKED_MAX)) for kind, count in sorted(counts.items()))


def _host_ports(ports: tuple[Port, ...]) -> tuple[HostPort, ...]:
    return tuple(
        HostPort(port.published, int(port.protocol))
        for port in ports
        if port.mode is PublishMode.HOST and port.published
    )
