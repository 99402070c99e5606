"""Keeps half of a renamed service running on full nodes while its successor starts.

A removed service has the lowest priority, so the successor would displace all of its replicas at
once, and nothing would answer until the first new one is ready.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final, NamedTuple

from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.preempt import room_being_made
from controlplane.scheduler.renamed_room import Turnover
from controlplane.state import claims
from controlplane.state.colocation import priority
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import last_placed
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.images import full_name
from orb.lifecycle import NodeStatus, TaskState
from orb.mentions import aliases_in, plain

_HALF_NEEDED: Final = 3
_ALL_NEEDED: Final = 5
"""Costs of victims, as in `preempt.COSTS`."""


class _Serving(NamedTuple):
    """A removed service whose successor cannot take its requests yet."""

    successor: ServiceKey
    ready: Sequence[TaskId]
    half: int
    """How many of them stay."""


class ServingHalves:
    """Which tasks of removed services stay during one pass."""

    def __init__(self, state: State, turnovers: Mapping[AppKey, Turnover]) -> None:
        self._state, self._turnovers = state, turnovers
        self._starting: dict[ServiceKey, set[ReplicaKey]] = {}
        self._stopped: set[TaskId] = set()

    def note(self, tasks: Iterable[TaskId], victims: Iterable[TaskId] = ()) -> None:
        """Record that the tasks have got nodes, or will once the victims have ended."""
        if not self._turnovers:
            return
        for key in (self._state.tasks[one].replica for one in tasks):
            self._starting_in(key.owner).add(key)
        self._stopped |= _with_leaders(self._state, victims)

    def last_to_stop(self) -> dict[TaskId, int]:
        """The least costs of the tasks to keep and of their sidecars, so that other tasks of
        removed services stop first. A successor without tasks yet will need the other half."""
        state, kept = self._state, dict[TaskId, int]()
        for old in (one for app in self._serving.values() for one in app.values()):
            if not any(state.tasks_in(one.key) for one in state.replicas_in(old.successor)):
                kept |= dict.fromkeys(old.ready, _ALL_NEEDED)
            elif len(old.ready) > 1:
                kept |= dict.fromkeys(old.ready[-old.half :], _HALF_NEEDED)
        nodes = {node for task in kept if (node := state.tasks[task].node)}
        there = (task for node in nodes for task in state.tasks_at(node))
        return {task.id: kept[one] for task in there for one in task.beside if one in kept} | kept

    def share(self, request: PlacementRequest) -> int | None:
        """How many more of its tasks may get room; None for all. Only half of a service starts
        while another service of the rename has got none: that would displace the rest. One with a
        lower priority does not count, or it would be started and displaced in turn."""
        key, state = request.service, self._state
        others = (one for one in self._unserved(key.owner) if one != key)
        if not self._is_incoming(key) or all(priority(state, o) < request.priority for o in others):
            return None
        starting = self._starting_in(key)
        is_counted = self._state.tasks[request.tasks[request.settled]].replica in starting
        half = (len(self._state.replicas_of_service[key]) + 1) // 2
        return max(int(is_counted), half - len(starting))

    def why_it_waits(self, request: PlacementRequest, victims: Sequence[TaskId]) -> str:
        """Why the victims must not stop for its next task yet; empty if they may."""
        hit = _with_leaders(self._state, victims)
        serving = self._serving.get(request.service.owner, {})
        for old in sorted({self._state.tasks[one].replica.owner for one in hit} & serving.keys()):
            if self._leaves_few(serving[old], hit) and (new := self._awaits(request, serving[old])):
                return (
                    f"waits until the first replicas of {new.service} are ready: it needs the room "
                    f"of {old.service}, which keeps running until then"
                )
        return ""

    def _awaits(self, request: PlacementRequest, old: _Serving) -> ServiceKey | None:
        """The service that starts, and for which *request* can wait. No service waits for its first
        task, because others may need that. An update does not wait: it would stop its old task."""
        key, own = request.service, self._state.tasks[request.tasks[request.settled]].replica
        if self._is_incoming(key) and any(one != own for one in self._starting_in(key)):
            return key
        if key == old.successor:
            return None
        can_wait = not request.current_nodes and _ready(self._state, key)
        return old.successor if can_wait and self._starting_in(old.successor) else None

    def _is_incoming(self, key: ServiceKey) -> bool:
        """Whether a release adds it or brings it back, and a removed service must keep running."""
        turnover = self._turnovers.get(key.owner)
        if turnover is None or key.service not in turnover.names or is_outgoing(self._state, key):
            return False
        return key.owner in self._serving

    def _unserved(self, app: AppKey) -> Iterator[ServiceKey]:
        """The incoming services of the app that wait, and have no replica that starts or runs."""
        return (one for one in self._without_ready.get(app, ()) if not self._starting_in(one))

    @cached_property
    def _without_ready(self) -> dict[AppKey, list[ServiceKey]]:
        state = self._state
        found: dict[AppKey, list[ServiceKey]] = {}
        for key in dict.fromkeys(state.tasks[one].replica.owner for one in state.unplaced):
            if self._is_incoming(key) and not _ready(state, key):
                found.setdefault(key.owner, []).append(key)
        return found

    def _leaves_few(self, old: _Serving, hit: set[TaskId]) -> bool:
        left = set(old.ready) - self._stopped
        return len(left - hit) < min(old.half, len(left))

    @cached_property
    def _serving(self) -> dict[AppKey, dict[ServiceKey, _Serving]]:
        state = self._state
        found: dict[AppKey, dict[ServiceKey, _Serving]] = {}
        for app, turnover in self._turnovers.items():
            for old, new in dict.fromkeys(_successors(turnover)):
                if not self._could_answer(new) and (ready := [t.id for t in _ready(state, old)]):
                    half = max(1, len(state.replicas_of_service[old]) // 2)
                    found.setdefault(app, {})[old] = _Serving(new, ready, half)
        return found

    def _could_answer(self, key: ServiceKey) -> bool:
        """Whether half of its replicas are ready, or all that have got room."""
        state = self._state
        ready, count = len(_ready(state, key)), len(state.replicas_of_service.get(key, ()))
        return ready > 0 and (2 * ready >= count or not self._started_unready(key))

    def _starting_in(self, key: ServiceKey) -> set[ReplicaKey]:
        """The replicas that have been given room, also in this pass, and are not ready."""
        if key not in self._starting:
            self._starting[key] = self._started_unready(key)
        return self._starting[key]

    def _started_unready(self, key: ServiceKey) -> set[ReplicaKey]:
        state, service = self._state, self._state.services[key]
        may_fail = bool(service.spec.update.max_failure_ratio and _ready(state, key))
        replicas = (one.key for one in state.replicas_in(key))
        return {
            one
            for one in replicas
            if one in self._awaited
            or _is_unready(service, last_placed(state, one), may_fail=may_fail)
        }

    @cached_property
    def _awaited(self) -> set[ReplicaKey]:
        """The replicas with a task for which others are stopping."""
        waiting = map(self._state.tasks.get, room_being_made(self._state))
        return {task.replica for task in waiting if task and task.wanted and task.node is None}


def _is_unready(service: Service, task: Task | None, *, may_fail: bool) -> bool:
    """Whether the task starts, or has failed with the newest version although it may not."""
    if task is None or task.state is not TaskState.FAILED:
        return task is not None and task.wanted and not task.ready
    return task.revision == service.revision and not may_fail


def _ready(state: State, key: ServiceKey) -> list[Task]:
    """The ready tasks of a service on nodes that answer, by the numbers of their replicas."""
    replicas = sorted(one.key for one in state.replicas_in(key))
    tasks = (task for one in replicas for task in state.tasks_in(one) if task.ready and task.wanted)
    return [one for one in tasks if _answers(state, one.node)]


def _answers(state: State, name: NodeName | None) -> bool:
    return name in state.nodes and state.nodes[name].status is NodeStatus.READY


def _successors(turnover: Turnover) -> Iterator[tuple[ServiceKey, ServiceKey]]:
    """Each removed service with each one that takes over a port, a host name or an alias. Without
    these, a new service with an image of the same name counts."""
    state, app, staying = turnover.state, turnover.app, turnover.services.values()
    by_address = {address: one.key for one in staying for address in _addresses(one)}
    by_image = {_image(one): one.key for one in staying if one.key.service in turnover.names}
    for old in (state.services[ServiceKey(*app.key, name)] for name in app.outgoing):
        heirs = [by_address[one] for one in _addresses(old) if one in by_address]
        if not heirs and _image(old) in by_image:
            heirs = [by_image[_image(old)]]
        yield from ((old.key, new) for new in heirs)


def _addresses(service: Service) -> Iterator[tuple[int, str] | str]:
    """Its published ports, its host names with their paths, and its names in the app."""
    yield from (place[:2] for place in claims.places_of(service))
    yield from (rule.where for rule in service.spec.ingress)
    yield from (plain(service.key.service), *sorted(aliases_in(service.spec)))


def _image(service: Service) -> str:
    return full_name(service.spec.task.container.image)


def _with_leaders(state: State, tasks: Iterable[TaskId]) -> set[TaskId]:
    """The tasks, and those in whose containers they run: these may not work without them."""
    found = {one for task in tasks for one in (task, *state.tasks[task].beside)}
    return {one for one in found if one in state.tasks}
