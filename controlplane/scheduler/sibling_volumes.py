"""Keeps a new replica off the volumes of the other replicas of its service, also of those that are
scaled away or between two tasks. Their nodes look empty, and have a volume of the right name."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache, cached_property, partial
from typing import NamedTuple

from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.state import colocation, last_uses, removed_nodes, taken_copies
from controlplane.state.last_tasks import has_completed_work
from controlplane.state.records import Use
from controlplane.state.tables import Node, State
from orb.ids import NodeName, ReplicaKey, ServiceKey


class Volume(NamedTuple):
    """A volume of which each node has a copy."""

    reported: str
    own_name: str
    """The rest of the key of its uses: another `name` makes it another volume."""


class SiblingVolumes:
    """Which replicas have which copy of a volume, for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._users = cache(self._count_users)
        self._takes_turns = cache(partial(_takes_turns, state))

    def keep_away(self, waiting: Iterable[PlacementRequest]) -> None:
        """Tell the requests of new replicas where the others have their data. One that has served
        is left alone: its old task may have stopped for the room on such a node. One whose copy
        another has taken counts as new."""
        for request in waiting:
            if request.blocked or request.current_nodes:
                continue
            members = (request, *request.companions)
            marked = [key for one in members if (key := self._marked(one)) is not None]
            if request.home:
                request.blocked = self._why_taken(request, request.home, marked) if marked else ""
            elif (marked or not request.returns) and not any(one.home for one in members):
                for member in members:
                    if member.demand.volumes:
                        self._note(request, member)

    def _marked(self, member: PlacementRequest) -> ReplicaKey | None:
        """Its replica, if another one has taken its copy. It then has a request of its own."""
        key = member.replica or self._state.tasks[member.tasks[0]].replica
        return key if taken_copies.node_of(self._state, key) else None

    def _why_taken(
        self, request: PlacementRequest, home: NodeName, marked: list[ReplicaKey]
    ) -> str:
        """Why it must not return to its *home*; empty if it may, or must be beside the other."""
        state = self._state
        if any(one.demand.per_node_max > 1 for one in (request, *request.companions)):
            return ""
        for key in (one for one in marked if taken_copies.node_of(state, one) == home):
            spec = state.services[key.owner].spec
            is_apart = all(one.number == key.number for one in colocation.group(state, key))
            if spec.is_global or not is_apart or self._takes_turns(key.owner):
                continue
            for data in last_uses.named(key, spec.task):
                if other := taken_copies.taker(state, key, data, home):
                    return (
                        f"{key.service}/{other} has taken over its {data.words} on {home}. "
                        "It starts on another node once all users of that copy have been ready for "
                        "a minute, unless it has other data there: see `Lost data of a node` in "
                        "docs/troubleshooting.md"
                    )
        return ""

    def _note(self, request: PlacementRequest, member: PlacementRequest) -> None:
        state, service = self._state, member.service
        tasks = [state.tasks[task] for task in member.tasks]
        spec = state.spec_of(tasks[0]) if tasks else state.services[service].spec.task
        keys = [member.replica] if member.replica else [task.replica for task in tasks]
        may_share = any(one.demand.per_node_max > 1 for one in (request, *request.companions))
        unit = tuple(one.service for one in (request, *request.companions))
        for data in last_uses.named(ReplicaKey(*service, 1), spec):
            volume = Volume(data.reported, data.key.partition(" ")[2])
            if users := self._users(service, volume, unit):
                known = request.sibling_volumes
                request.sibling_volumes = {**known, **users} if known else users
                if member.demand.per_node_max == 1 or not may_share:
                    request.needs_own_volumes |= self._needs_own(member, volume, keys, users)

    def _needs_own(
        self,
        member: PlacementRequest,
        volume: Volume,
        keys: list[ReplicaKey],
        users: Mapping[NodeName, int],
    ) -> bool:
        """Whether it must rather wait than share a copy: a node takes only one replica, or each has
        had its own, and all of *keys* on removed nodes. Else replicas may share a node."""
        if member.demand.per_node_max or member.demand.ports:
            return not self._takes_turns(member.service)
        lost = self._lost.get(volume, {}).values()
        state, away = self._state, self._away
        unmarked = {key.number for key in keys if not taken_copies.is_marked(state, key, away)}
        if unmarked.difference(*lost):
            return False
        return {*users.values(), *map(len, lost)} == {1}

    def _count_users(
        self, service: ServiceKey, volume: Volume, unit: tuple[ServiceKey, ...]
    ) -> Mapping[NodeName, int]:
        """The number of replicas with their data in each copy. The first release has recorded no
        uses, only homes. *unit* has the services that are placed together."""
        state = self._state
        if not state.nodes_with_volume.get(volume.reported):
            return {}
        homes: dict[NodeName | None, list[int]] = {}
        for replica in state.replicas_in(service):
            homes.setdefault(replica.home, []).append(replica.key.number)
        counts: dict[NodeName, int] = {}
        for node in self._nodes_with[volume.reported]:
            used = [number for one, number in _uses(node.used) if one == volume]
            retired = {_retired(state, one, node) for one in unit}
            if users := {*(used or homes.get(node.name, []))} - retired:
                counts[node.name] = len(users)
        return counts

    @cached_property
    def _nodes_with(self) -> dict[str, list[Node]]:
        """The nodes that report each volume. Searching for each service would be quadratic."""
        found: dict[str, list[Node]] = {}
        for node in self._state.nodes.values():
            for volume in node.facts.volumes:
                found.setdefault(volume, []).append(node)
        return found

    @cached_property
    def _away(self) -> Mapping[str, NodeName]:
        return removed_nodes.volumes_away(self._state)

    @cached_property
    def _lost(self) -> dict[Volume, dict[NodeName, set[int]]]:
        """The numbers of the replicas that have had each volume on the removed nodes."""
        found: dict[Volume, dict[NodeName, set[int]]] = {}
        for name, node in self._state.removed_nodes.items():
            for volume, number in _uses(node.used):
                found.setdefault(volume, {}).setdefault(name, set()).add(number)
        return found


def _retired(state: State, key: ServiceKey, node: Node) -> int | None:
    """The number that the service had on the node while it was global, if it has fewer replicas
    now. Global numbers have gaps, and the replicas that fill them go on with such copies."""
    number = last_uses.former_number(node, key)
    return number if number and number > state.services[key].spec.replicas else None


def _takes_turns(state: State, key: ServiceKey) -> bool:
    """Whether its replicas do some work and end, so that they use a node one after the other."""
    spec = state.services[key].spec
    tasks = (task for one in state.replicas_in(key) for task in state.tasks_in(one.key))
    return spec.is_job or any(has_completed_work(spec, task) for task in tasks)


def _uses(used: Sequence[Use]) -> Iterator[tuple[Volume, int]]:
    """The volumes in these records, each with the number of its replica. Other kinds of records
    match no volume."""
    for use in taken_copies.current(used):
        word, _, rest = use.key.partition(" ")
        reported, _, number = word.rpartition("/")
        if number.isdecimal():
            yield Volume(reported, rest), int(number)
