"""Distributes routes to the proxies, and frees stopping tasks when the proxies acknowledge."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from typing import Final, Protocol

from controlplane.dispatcher.background import keep_running
from controlplane.dispatcher.connection_draining import Handover
from controlplane.dispatcher.routes import Routes
from controlplane.dispatcher.spare_time import until_spare_time
from controlplane.dispatcher.turns import Turns
from controlplane.state.own_commands import Happened
from controlplane.state.tables import State, Task
from orb.clock import Clock
from orb.ids import Millis, NodeName
from orb.lifecycle import NodeStatus
from orb.routes import Route, Seen, Trouble

LOOK_EVERY_S: Final = 0.1
"""How often waiting tasks are checked, in seconds."""
BEGUN: Final = "traffic.trouble"
ENDED: Final = "traffic.well"
PAUSE_PER_NODE_S: Final = 0.0003
"""The minimum pause between two versions of the routes per node with a proxy, in seconds: about the
time it takes to send them and receive the acknowledgements. Changes meanwhile are batched."""
PAUSE_PER_SENDING: Final = 5
"""The pause as a multiple of the time that sending took: routes may be long, or the leader busy.
Without time for heartbeats it finds nodes suspect, which changes the routes again."""
PAUSE_PER_NODE_S_MAX: Final = 0.003
"""The longest pause per node, in seconds: the machine may have stalled."""
IGNORED_MAX: Final = 10
"""Services that are named because an older agent ignores their options; the rest are left out."""
PAUSE_PER_LOOK: Final = 2
"""The pause between two checks as a multiple of the last one's duration."""


class Connected(Protocol):
    """The sessions with agents."""

    def look_again(self, node: NodeName) -> None:
        """Compare the assignments of *node* again."""
        ...

    def wake_those_without(self, version: int) -> int:
        """Wake the sessions that lack this version of the routes; returns their number."""
        ...


class Traffic:
    """The state of all proxies, and the tasks that wait for them, while this server leads."""

    def __init__(
        self,
        state: State,
        clock: Clock,
        sessions: Connected,
        tell: Callable[[Happened], None],
    ) -> None:
        self.routes = Routes(state)
        self.handover = Handover(state, self.routes)
        self.turns: Final = Turns()
        """The queue of all sessions that have something to send."""
        self.troubles: dict[NodeName, tuple[Trouble, ...]] = {}
        """Problems that the proxies of connected nodes report."""
        self._said: dict[NodeName, tuple[Trouble, ...]] = {}
        self._lacking: Counter[Trouble] = Counter()
        """How many nodes have said each problem that counts only if all have it."""
        self._shared: set[Trouble] = set()
        """Those that all nodes had at the last change."""
        self._proxies = (-1, 0)
        """The number of ready nodes with a proxy, for one index of the state."""
        self._ignored: tuple[int, tuple[Trouble, ...]] = (-1, ())
        """What agents of the first release ignore, for one version of the routes."""
        self._state, self._clock = state, clock
        self._sessions, self._tell = sessions, tell
        self._due, self._moved = asyncio.Event(), asyncio.Event()

    async def run(self) -> None:
        """Update routes and free stopping tasks until cancelled."""
        async with asyncio.TaskGroup() as group:
            for name, loop in {"routes": self._follow, "hand-over": self._let_go}.items():
                group.create_task(keep_running(name, loop, self._clock), name=f"traffic-{name}")

    async def _follow(self) -> None:
        """Distribute the first change at once, and batch those that follow soon."""
        while True:
            await self._moved.wait()
            self._moved.clear()
            if self._catch_up():
                told = self._sessions.wake_those_without(self.routes.version)
                began = self._clock.monotonic()
                with self.handover.sending(self._now):
                    await asyncio.sleep(0)  # the sessions queue
                    await self.turns.take()  # and have sent
                pause = PAUSE_PER_SENDING * (self._clock.monotonic() - began)
                least, most = PAUSE_PER_NODE_S * told, PAUSE_PER_NODE_S_MAX * told
                pause = min(max(least, pause), most)
                await self._clock.sleep(pause)
                await until_spare_time(self._clock, told, most - pause)

    async def _let_go(self) -> None:
        """Free stopping tasks as soon as the last proxy allows it."""
        while True:
            await self._until_due()
            self._due.clear()
            started = self._clock.monotonic()
            for task in self.routes.order.expire(self._now(), self.handover.is_held):
                self._tell(_overdue(task))  # this event changes the state, which removes its route
            for task in self.handover.release(self._now()):
                if task.node is not None:
                    self._sessions.look_again(task.node)
            await self._clock.sleep((self._clock.monotonic() - started) * PAUSE_PER_LOOK)

    async def begin(self) -> None:
        """Start as leader: derive all routes, and assume nothing about the proxies."""
        routes = Routes(self._state)
        for _ in routes.catching_up():
            await asyncio.sleep(0)
        routes.catch_up()  # changes since the last slice, before any node receives a version
        self.routes, self.handover = routes, Handover(self._state, routes)
        self.handover.routes_changed(self._now())
        self.troubles.clear()
        self._said.clear()
        self._lacking.clear()

    def in_force(self, index: int) -> bool | None:
        """Whether every proxy on a ready node has applied the routes of that index; late proxies
        are ignored. None if no ready node has a proxy."""
        names = self._ready_proxies()
        if not names:
            return None
        proxies = [self.handover.proxies.get(name) for name in names]
        if self.routes.index < index or None in proxies:
            return False  # a proxy has just connected
        seen = [proxy.seen for proxy in proxies if proxy is not None and not proxy.late]
        version = min(index, self.routes.version)
        return bool(seen) and all(one.version >= version for one in seen)

    def state_changed(self) -> None:
        """Check routes and waiting tasks after a change of the state."""
        self._moved.set()
        if self.handover.leaving:
            self._due.set()

    def holds(self, task: Task) -> bool:
        """Whether the task, which is to stop, must not be told so yet."""
        self._due.set()
        return self.routes.order.holds(task) or self.handover.holds(task)

    def connected(self, node: NodeName) -> None:
        """Record a new session of a node."""
        self.handover.connected(node, self._now())

    def left(self, node: NodeName) -> None:
        """Record the end of a node's session."""
        self.handover.disconnected(node, self._now())
        self.troubles.pop(node, None)
        self._lacking -= _lacks(self._said.pop(node, ()))
        self._due.set()

    def seen(self, node: NodeName, seen: Seen, *, is_first_release: bool = False) -> None:
        """Process a proxy's report: the routes that it has applied, and its problems."""
        self.handover.heard(node, seen)
        if self.handover.leaving:
            self._due.set()
        troubles = seen.troubles + (self._ignored_now() if is_first_release else ())
        if troubles != (before := self._said.get(node, ())):
            self._said[node] = troubles
            if any(one.elsewhere for one in (*before, *troubles)):
                self._lacking += _lacks(troubles)
                self._lacking -= _lacks(before)
                self._weigh()
            self._show(node)

    def _ignored_now(self) -> tuple[Trouble, ...]:
        if self._ignored[0] != self.routes.version:
            found = islice(_ignored_options(self.routes.of.values()), IGNORED_MAX)
            self._ignored = (self.routes.version, tuple(found))
        return self._ignored[1]

    def sweep(self) -> None:
        """Drop data of removed objects, and report which proxies became late or caught up."""
        self.routes.forget_tasks()
        self.handover.forget()
        for node, is_late in self.handover.newly_late(self._now()):
            what = (
                "is late with new routes: updates no longer wait for it"
                if is_late
                else "is up to date"
            )
            kind = "proxy.late" if is_late else "proxy.well"
            self._tell(Happened(kind=kind, message=f"the proxy of {node} {what}", node=node))
            self._due.set()

    def _weigh(self) -> None:
        """Find the problems that all nodes share. Thousands may report the same at once."""
        if self._proxies[0] != self._state.index:
            self._proxies = self._state.index, len(self._ready_proxies())
        shared = {one for one, nodes in self._lacking.items() if nodes >= self._proxies[1]}
        if shared != self._shared:
            self._shared = shared
            for node in self._said:
                self._show(node)

    def _ready_proxies(self) -> list[NodeName]:
        nodes = self._state.nodes.values()
        return [node.name for node in nodes if node.status is NodeStatus.READY and node.facts.proxy]

    def _show(self, node: NodeName) -> None:
        """Report the node's own problems, and those that all nodes share."""
        now = tuple(one for one in self._said[node] if not one.elsewhere or one in self._shared)
        if now != (before := self.troubles.get(node, ())):
            self.troubles[node] = now
            self._tell_troubles(node, before, now)

    def _tell_troubles(
        self, node: NodeName, before: Sequence[Trouble], now: Sequence[Trouble]
    ) -> None:
        for trouble in now:
            if trouble not in before and not self._is_told(node, trouble):
                self._tell(_begun(node, trouble))
        for trouble in before:
            if trouble not in now:
                self._tell(_ended(node, trouble))

    def _is_told(self, node: NodeName, trouble: Trouble) -> bool:
        """Whether the problem was already reported, by another leader or in an older session."""
        for event in reversed(self._state.events):
            if event.node == node and event.kind in {BEGUN, ENDED}:
                about = (event.environment, event.app, event.service)
                ended = event.kind == ENDED
                same = (_ended if ended else _begun)(node, trouble)
                if about == trouble.service and event.message == same.message:
                    return not ended
        return False

    def _catch_up(self) -> bool:
        has_changed = self.routes.catch_up()
        freed, self.routes.freed = self.routes.freed, []
        for node in dict.fromkeys(task.node for task in freed if task.node is not None):
            self._sessions.look_again(node)
        if not has_changed:
            return False
        self.handover.routes_changed(self._now())
        self._due.set()
        return True

    async def _until_due(self) -> None:
        if not self.handover.leaving and not self.routes.order.waiting:
            await self._due.wait()
            return
        try:
            async with asyncio.timeout(LOOK_EVERY_S):
                await self._due.wait()
        except TimeoutError:
            return

    def _now(self) -> Millis:
        """The time on the monotonic clock."""
        return Millis(int(self._clock.monotonic() * 1000))


def _lacks(troubles: Iterable[Trouble]) -> Counter[Trouble]:
    return Counter(one for one in troubles if one.elsewhere)


def _ignored_options(routes: Iterable[Route]) -> Iterator[Trouble]:
    """The options of an ingress that an agent of the first release drops without a word."""
    for route in routes:
        used = {
            "`sticky`": any(rule.sticky for rule in route.rules),
            "`strip`": any(rule.strip for rule in route.rules),
        }
        if options := " and ".join(name for name, is_used in used.items() if is_used):
            message = f"the agent runs Orb 0.1 and ignores {options} of the ingress: upgrade it"
            yield Trouble(service=route.service, message=message)


def _overdue(task: Task) -> Happened:
    name = task.replica.name
    return Happened(
        kind="task.overdue",
        message=f"{name} stops although tasks that depend on it have not ended in time",
        environment=task.replica.environment,
        app=task.replica.app,
        service=task.replica.service,
        node=task.node or "",
    )


def _begun(node: NodeName, trouble: Trouble) -> Happened:
    return _happened(BEGUN, node, trouble, trouble.message)


def _ended(node: NodeName, trouble: Trouble) -> Happened:
    return _happened(ENDED, node, trouble, f"solved: {trouble.message}")


def _happened(kind: str, node: NodeName, trouble: Trouble, message: str) -> Happened:
    key = trouble.service
    return Happened(
        kind=kind,
        message=f"{node}: {message}",
        environment=key.environment,
        app=key.app,
        service=key.service,
        node=node,
    )
