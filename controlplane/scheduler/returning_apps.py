"""Finds the room that an app will need on the nodes with its data after `down` or in a release.

A service waits until its dependencies are ready and its data is free. Others could fill the only
node on which it can run, although other nodes have room for them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, islice
from typing import Final

from controlplane.scheduler.affinity import request_of_next_task
from controlplane.scheduler.gains import is_moving
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.reservations import Reservation
from controlplane.scheduler.room import Room
from controlplane.state import colocation, homes, last_uses
from controlplane.state.left_data import folders_left, node_with_external, unnamed_left
from controlplane.state.tables import State
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.spec import MountKind

REPLICAS_MAX: Final = 100
"""The most replicas of an app whose room is left free: each costs time for each request."""


@dataclass(slots=True)
class ReturningApps:
    """Caches that room by app, for one pass."""

    _of_app: dict[AppKey, list[Reservation]] = field(default_factory=dict)

    def room_to_leave(self, room: Room, request: PlacementRequest) -> Sequence[Reservation]:
        """The room that new tasks of *request* should avoid if they can choose their node.
        None of it is on their preferred node; that one may refuse them, so the rest counts."""
        if request.home is not None or request.settled:
            return ()
        if request.returns and not _may_change_node(room.state, request):
            return ()
        app = request.service.owner
        if app not in self._of_app:
            self._of_app[app] = list(islice(_needed(room, app), REPLICAS_MAX))
        own = {each.replica for each in (request, *request.companions)}
        names, preferred = room.candidates.names, request.preferred_node
        elsewhere = (kept for kept in self._of_app[app] if names[kept.row] != preferred)
        return [kept for kept in elsewhere if kept.replica not in own]


def _may_change_node(state: State, request: PlacementRequest) -> bool:
    """Whether a replica that has served loses nothing on another node: no folder or volume that it
    may have written, and no distance to other replicas of its service."""
    task = state.tasks[request.tasks[0]]
    if request.replica is not None or is_moving(task):
        return False  # a unit has room of its own, and a move has a goal
    has_bind = any(one.kind is MountKind.BIND for one in state.spec_of(task).container.mounts)
    is_single = state.services[request.service].spec.replicas == 1
    return is_single and not has_bind and not request.demand.volumes


def _needed(room: Room, app: AppKey) -> Iterator[Reservation]:
    """The room of replicas that are still to come to their data, and of their sidecars."""
    state, row_of = room.state, room.candidates.row_of
    seen: set[ReplicaKey] = set()
    new = ((key, _node_with_data(state, key)) for key in _without_tasks(state, app))
    for key, node in chain(new, _led_elsewhere(state, app)):
        if node is None or node not in row_of:
            continue
        for one in (key, *colocation.group(state, key)):
            if one not in seen and _is_to_come(state, one, node):
                seen.add(one)
                yield Reservation(one, row_of[node], request_of_next_task(state, room.demands, one))


def _without_tasks(state: State, app: AppKey) -> Iterator[ReplicaKey]:
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        if not service.spec.is_global and not state.replicas_of_service.get(service.key):
            count = min(service.spec.replicas, REPLICAS_MAX)
            yield from (ReplicaKey(*service.key, number) for number in range(1, count + 1))


def _led_elsewhere(state: State, app: AppKey) -> Iterator[tuple[ReplicaKey, NodeName | None]]:
    """The replicas whose update gives them data on another node than they run on, with that."""
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        for replica in state.replicas_in(service.key) if service.spec.task.local_volumes else ():
            key = replica.key
            if key.number <= service.spec.replicas and _is_old_elsewhere(state, key, replica.home):
                yield key, homes.data_home(state, key)


def _is_to_come(state: State, key: ReplicaKey, node: NodeName) -> bool:
    return not any(task.node for task in state.tasks_in(key)) or _is_old_elsewhere(state, key, node)


def _is_old_elsewhere(state: State, key: ReplicaKey, node: NodeName | None) -> bool:
    """Whether the replica has tasks, and all are of older revisions and on other nodes."""
    wanted = [task for task in state.tasks_in(key) if task.wanted]
    newest = state.services[key.owner].revision
    return bool(wanted) and all(task.revision != newest and task.node != node for task in wanted)


def _node_with_data(state: State, key: ReplicaKey) -> NodeName | None:
    spec = state.services[key.owner].spec.task
    return (
        homes.node_with_volumes(state, key.owner, key.number, spec)
        or unnamed_left(state, key)[0]
        or last_uses.node_of(state, key, spec)
        or node_with_external(state, key)
        or folders_left(state, key)[0]
    )
