"""Delays the stop of a task until no proxy sends it requests and none is in progress.

A sidecar may serve the ports of the task whose network it has joined. So it also waits for the
requests of that task, if that has left the routes.

Has no side effects except its own memory; times are from a monotonic clock. Only the leader keeps
this data: a new leader starts again, and delays a stop at most a little longer.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final

from controlplane.dispatcher.needed_room import NeededRoom
from controlplane.dispatcher.routes import Routes
from controlplane.state.indexes import served_by
from controlplane.state.tables import Node, State, Task
from orb.colocation import service_in
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.routes import Seen

ACKNOWLEDGE_MS_MAX: Final = Millis(10_000)
"""Tasks no longer wait for a proxy that has not applied new routes for this long."""
REQUESTS_MS_MAX: Final = Millis(600_000)
"""How long requests in progress may take, such as downloads and WebSockets, if the next revision
already serves. Connections of other protocols may never end: they get only the grace period, as do
requests while another task waits for the room, or a dependency for its own stop."""
ALONE_MS_MAX: Final = Millis(2_000)
"""How long endless streams and connections of other protocols may last if no other task of the
service takes new ones. They do not end by themselves, and all other clients would wait for them."""
CHANGES_MAX: Final = 1_000
"""Versions whose time is remembered; a proxy that is further behind is late since the oldest."""

NOTHING_SEEN: Final = Seen(version=-1, settled=-1)


@dataclass(slots=True)
class Leaving:
    """A task that is to stop but has not been told yet."""

    index: int
    """The index of the state in which the task is to stop."""
    grace_ms: Millis
    """How long requests in progress may take after the last proxy has applied the new routes."""
    version: int | None = None
    """The first version of the routes without *drained*; None if there is none yet."""
    drained: tuple[Task, ...] = ()
    """The tasks whose requests it may be answering, known together with *version*."""
    unrouted_at: Millis | None = None
    """Since when no relevant proxy sends the task new requests."""


@dataclass(slots=True)
class Proxy:
    """What the leader knows about the proxy of a node."""

    since: Millis
    """The start of its session, or when the proxy was first missed."""
    connected: bool = False
    seen: Seen = NOTHING_SEEN
    late: bool = False
    """Whether the proxy was reported as late."""
    late_at: int = -1
    """The version that the proxy had applied then."""
    lives_until: Millis = Millis(0)
    """Until then, tasks wait for the proxy even if its node counts as silent. The agent
    disconnected while the node still answered, or has just returned, so the machine runs and its
    proxy uses the routes that it has."""


class Handover:
    """Decides when tasks may be told to stop."""

    def __init__(self, state: State, routes: Routes) -> None:
        self.leaving: dict[TaskId, Leaving] = {}
        self.proxies: dict[NodeName, Proxy] = {}
        self.patience = 1
        """Proxies get so many times as long: an overloaded leader sends and reads late."""
        self._state, self._routes = state, routes
        self._released: dict[TaskId, None] = {}
        self._room = NeededRoom(state)
        self._served: dict[ServiceKey, bool] = {}
        """The answers of `_is_served` during one call of `release`."""
        self._versions: list[int] = []
        self._times: list[Millis] = []
        self._unheard_until: Millis | None = None
        """Until then, tasks wait for the proxies of suspect nodes that have had no session: a new
        leader cannot tell a restarting agent from a silent machine."""
        self._is_sending = False
        """Whether sessions still wait for their turn to send the newest version."""

    # --- events --------------------------------------------------------------------------------
    def routes_changed(self, now: Millis) -> None:
        """Record a new version of the routes."""
        if self._unheard_until is None:
            self._unheard_until = Millis(now + self._acknowledge_ms)
        self._versions.append(self._routes.version)
        self._times.append(now)
        if len(self._versions) > 2 * CHANGES_MAX:
            del self._versions[:CHANGES_MAX], self._times[:CHANGES_MAX]

    @contextmanager
    def sending(self, now: Callable[[], Millis]) -> Iterator[None]:
        """The time to apply the newest version begins after this: in a large cluster, sending may
        take longer than that time."""
        self._is_sending = True
        try:
            yield
        finally:
            self._is_sending, self._times[-1] = False, now()

    def connected(self, node: NodeName, now: Millis) -> None:
        """Record a new session of a node's agent."""
        until = Millis(0 if self._answers(node) else now + self._acknowledge_ms)
        fresh = Proxy(since=now, connected=True, lives_until=until)
        self.proxies[node] = self._as_told(node, fresh)

    def disconnected(self, node: NodeName, now: Millis) -> None:
        """Record the end of a session. A restarted agent returns soon, so tasks wait for its proxy
        as for a late one; they do not wait for the proxy of a silent machine."""
        known = self.proxies.get(node)
        if known is not None:
            is_alive = self._answers(node) or now < known.lives_until
            until = Millis(now + self._acknowledge_ms if is_alive else 0)
            gone = Proxy(since=now, seen=known.seen, lives_until=until)
            self.proxies[node] = self._as_told(node, gone)

    def heard(self, node: NodeName, seen: Seen) -> None:
        """Record which routes a proxy has applied."""
        proxy = self.proxies.get(node)
        if proxy is not None:
            proxy.seen = seen

    def let_go(self, task: TaskId) -> None:
        """Mark a task that has begun to stop by itself or was told to by another leader."""
        self.leaving.pop(task, None)
        self._released[task] = None

    # --- decisions -----------------------------------------------------------------------------
    def holds(self, task: Task) -> bool:
        """Whether the task, which is to stop, must not be told yet. `release` frees it later."""
        if task.id in self._released:
            return False
        if not _gets_requests(self._state, task):
            self._released[task.id] = None  # a stop that was told is never withdrawn
            return False
        if task.id not in self.leaving:
            self.leaving[task.id] = Leaving(self._state.index, self.grace_of(task))
        return True

    def is_held(self, task: TaskId) -> bool:
        """Whether the task has not been told to stop because it may still receive requests."""
        return task in self.leaving

    def release(self, now: Millis) -> list[Task]:
        """The tasks that may be told to stop now."""
        if not self.leaving:
            return []
        free = self._forget()
        waited_for = [proxy.seen for proxy in self._waited_for(now)]
        oldest = min((seen.version for seen in waited_for), default=None)
        settled = _Settled(waited_for)
        self._served.clear()
        self._room.look_again()
        for task_id, leaving in list(self.leaving.items()):
            if task_id in self._routes.order.waiting:  # a dependent has begun to stop since
                del self.leaving[task_id]  # it is back in the routes, and will leave them anew
                continue
            task = self._state.tasks[task_id]
            version = self._version(task, leaving)
            if version is None or (leaving.drained and oldest is not None and oldest < version):
                continue
            if leaving.unrouted_at is None:
                leaving.unrouted_at = now
            busy = (one for one in leaving.drained if not settled.is_so(one.id, version))
            limits = (self._limit(one, task_id, settled, now) for one in busy)
            if now - leaving.unrouted_at >= max(limits, default=0):
                self.let_go(task_id)
                free.append(task)
        return free

    def _limit(self, task: Task, held: TaskId, settled: _Settled, now: Millis) -> Millis:
        """How long requests of the task may delay the stop of *held*: itself, or its sidecar."""
        leaving = self.leaving[held]
        if task.id not in settled.finite and not self._is_served(task.replica.owner):
            return min(leaving.grace_ms, ALONE_MS_MAX)
        is_own = task.id == held  # a sidecar may serve nothing, and must not delay its release long
        may_last = is_own and task.id in settled.requests and _is_replaced(self._state, task)
        if not may_last or held in self._routes.order.awaited or self._room.is_held_by(task, now):
            return leaving.grace_ms
        return max(leaving.grace_ms, REQUESTS_MS_MAX)

    def _is_served(self, service: ServiceKey) -> bool:
        """Whether a task of the service takes new connections."""
        if service not in self._served:
            numbers = self._state.replicas_of_service.get(service, ())
            replicas = (ReplicaKey(*service, number) for number in numbers)
            tasks = (task for replica in replicas for task in self._state.tasks_in(replica))
            self._served[service] = any(map(served_by, tasks))
        return self._served[service]

    def waits_for(self, node: NodeName, now: Millis) -> bool:
        """Whether tasks are delayed because of the node's proxy."""
        known, proxy = self._state.nodes.get(node), self.proxies.get(node)
        may = known is not None and self._may_bring(known, proxy, now)
        return may and not (proxy and self._is_late(proxy, now))

    def grace_of(self, task: Task) -> Millis:
        """How long requests of the task may take after the last proxy has removed it."""
        return self._state.spec_of(task).container.stop_grace_period_ms

    def newly_late(self, now: Millis) -> Iterator[tuple[NodeName, bool]]:
        """Proxies that have become late (True) or have caught up (False). Silent nodes are left
        out, and a late proxy stays late until it has applied newer routes."""
        for node, proxy in self.proxies.items():
            if not _has_proxy(self._state, node):
                continue
            is_stuck = proxy.late and proxy.seen.version <= proxy.late_at
            is_late = is_stuck or self._is_late(proxy, now)
            if is_late is not proxy.late:
                proxy.late, proxy.late_at = is_late, proxy.seen.version
                yield node, is_late

    def _as_told(self, node: NodeName, proxy: Proxy) -> Proxy:
        """The new record, with the lateness that was already reported."""
        known = self.proxies.get(node)
        if known is not None:
            proxy.late, proxy.late_at = known.late, known.late_at
        return proxy

    def forget(self) -> None:
        """Drop data about removed tasks and nodes."""
        tasks = self._state.tasks
        self._released = {
            task: None for task in self._released if task in tasks and not tasks[task].ended
        }
        self.proxies = {
            node: proxy
            for node, proxy in self.proxies.items()
            if proxy.connected or node in self._state.nodes
        }

    def _version(self, task: Task, leaving: Leaving) -> int | None:
        routes = self._routes
        if leaving.version is None and routes.index >= leaving.index:
            own = [task] if task.ports else []
            joined = [one for one in _joined(self._state, task) if self._has_left(one)]
            leaving.drained = (*own, *joined)
            versions = (routes.left.get(one.id, routes.version) for one in leaving.drained)
            leaving.version = max(versions, default=routes.version)
        return leaving.version

    def _has_left(self, task: Task) -> bool:
        """Whether the task is in no route. It may have left under an earlier leader."""
        route = self._routes.of.get(task.replica.owner)
        if task.id in self._routes.left or route is None:
            return True
        return all(one.task != task.id for one in route.targets)

    def _forget(self) -> list[Task]:
        """Drop tasks that get no requests any more. Returns the sidecars among them that are still
        to be told: the cause may be a successor without a node, which wakes no session."""
        untold: list[Task] = []
        for task_id in list(self.leaving):
            task = self._state.tasks.get(task_id)
            if task is None or not _gets_requests(self._state, task):
                del self.leaving[task_id]
                if task is not None and task.beside and task.state is TaskState.RUNNING:
                    untold.append(task)
        return untold

    def _waited_for(self, now: Millis) -> Iterator[Proxy]:
        for name, node in self._state.nodes.items():
            proxy = self.proxies.get(name)
            if self._may_bring(node, proxy, now):
                if proxy is None:
                    proxy = self.proxies[name] = Proxy(
                        since=now, lives_until=self._unheard_until or Millis(0)
                    )
                if not self._is_late(proxy, now):
                    yield proxy

    def _may_bring(self, node: Node, proxy: Proxy | None, now: Millis) -> bool:
        """Whether the node may send requests to tasks, as far as is known."""
        if not node.facts.proxy:
            return False
        if proxy is None and node.status is NodeStatus.SUSPECT:
            return now < (self._unheard_until or 0)
        return node.status is NodeStatus.READY or (proxy is not None and now < proxy.lives_until)

    @property
    def _acknowledge_ms(self) -> int:
        return ACKNOWLEDGE_MS_MAX * self.patience

    def _answers(self, node: NodeName) -> bool:
        known = self._state.nodes.get(node)
        return known is not None and known.status is NodeStatus.READY

    def _is_late(self, proxy: Proxy, now: Millis) -> bool:
        if proxy.seen.version >= self._routes.version or not self._versions:
            return False
        if not self._routes.version:
            return False  # a new cluster has no routes; agents of the first release do not report
        missed = bisect_right(self._versions, proxy.seen.version)
        if self._is_sending and missed == len(self._versions) - 1:
            return False
        return now - max(self._times[missed], proxy.since) >= self._acknowledge_ms


class _Settled:
    """The tasks without requests in progress, according to all proxies."""

    def __init__(self, said: list[Seen]) -> None:
        self._busy = frozenset(task for seen in said for task in seen.busy)
        self.requests = frozenset(task for seen in said for task in seen.requests)
        self.finite = frozenset(
            task for seen in said for task in {*seen.requests}.difference(seen.endless)
        )
        """The tasks with requests other than endless streams."""
        coarse = (seen.settled for seen in said if not seen.busy)
        self._settled = min(coarse, default=None)

    def is_so(self, task: TaskId, version: int) -> bool:
        """Whether no proxy has requests in progress for the task, which *version* no longer has."""
        return task not in self._busy and (self._settled is None or self._settled >= version)


def _is_replaced(state: State, task: Task) -> bool:
    """Whether a task of another revision serves for the replica."""
    others = state.tasks_in(task.replica)
    return any(one.wanted and one.revision != task.revision and served_by(one) for one in others)


def _gets_requests(state: State, task: Task) -> bool:
    return bool(
        task.desired is Desired.STOP
        and not task.ended
        and task.state < TaskState.STOPPING
        and (task.ports or _joined(state, task))
    )


def _joined(state: State, task: Task) -> list[Task]:
    """The task with ports in whose network this one has served, if there is one. None if a
    successor runs there already: that may try to get the port for a short time only."""
    if not task.beside or task.served_since is None:
        return []
    if any(one.wanted and one.beside == task.beside for one in state.tasks_in(task.replica)):
        return []
    name = service_in(state.spec_of(task).container.networking.mode)
    others = filter(None, map(state.tasks.get, task.beside))
    return [one for one in others if one.replica.service == name and one.ports and not one.ended]


def _has_proxy(state: State, name: NodeName) -> bool:
    """Whether the node answers and has a proxy."""
    node = state.nodes.get(name)
    return node is not None and node.status is NodeStatus.READY and bool(node.facts.proxy)
