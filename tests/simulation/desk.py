"""The leader's part of traffic in the simulation: the real routes and the real connection
draining."""

from collections.abc import Callable, Iterator
from typing import Final, Protocol

from controlplane.dispatcher.connection_draining import Handover
from controlplane.dispatcher.routes import Routes
from controlplane.routing.derive import route_of
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ServiceKey, TaskId
from orb.lifecycle import Desired
from orb.routes import Route, Seen
from tests.simulation.clockwork import Clockwork

LOOK_MS: Final = 100
"""The interval of checks for expired time limits."""
NODES_PER_MS: Final = 50
"""The number of nodes that are checked in one millisecond, including the pause after it."""

Told = Callable[[int, int, list[Route], list[ServiceKey] | None], None]
Witness = Callable[[Task, Handover], None]


class Line(Protocol):
    """One session: its node, and the routes that were sent."""

    number: int
    routes_told: int | None


class Desk:
    """The state of one leader's term."""

    def __init__(
        self, clockwork: Clockwork, look_again: Callable[[NodeName], None], witness: Witness
    ) -> None:
        self._clockwork, self._look_again, self._witness = clockwork, look_again, witness
        self._made: dict[int | None, tuple[int, list[Route], list[ServiceKey] | None]] = {}
        self._is_due = False
        self.begin(State())
        clockwork.every(LOOK_MS, self._release)

    def begin(self, state: State) -> None:
        """Start a leader's term."""
        self._state = state
        self.routes = Routes(state)
        self.handover = Handover(state, self.routes)
        self.asked_at: dict[TaskId, int] = {}
        """When each task whose stop is delayed was first seen to need it."""
        self.follow()

    def follow(self) -> bool:
        """Update the routes from the state; return whether they have changed."""
        has_changed = self.routes.catch_up()
        freed, self.routes.freed = self.routes.freed, []
        for task in freed:
            if task.node is not None:
                self._look_again(task.node)
        if not has_changed:
            return False
        self.handover.routes_changed(self._clockwork.now)
        self._made.clear()
        self._release_soon()
        return True

    def changes(self, line: Line) -> tuple[int, list[Route], list[ServiceKey] | None] | None:
        """What a node must be sent: the version, the changed and the removed routes (None: this is
        a complete set). None: nothing is new."""
        told, line.routes_told = line.routes_told, self.routes.version
        if told == self.routes.version:
            return None
        if told not in self._made:
            self._made[told] = self._changes(told)
        return self._made[told]

    def _changes(self, told: int | None) -> tuple[int, list[Route], list[ServiceKey] | None]:
        messages = self.routes.messages(told)
        parts = [message.routes for message in messages]
        named = [ServiceKey(*_key(one.service)) for part in parts for one in part.set]
        gone = [ServiceKey(*_key(one)) for part in parts for one in part.remove]
        routes = [self.routes.of[key] for key in named]
        return parts[-1].version, routes, None if parts[0].full else gone

    def stale(self) -> Iterator[str]:
        """The routes whose ports or host names differ from those that a new leader would find."""
        state = self._state
        for key in state.services if self.routes.index == state.index else ():
            kept, fresh = self.routes.of[key], route_of(state, key)
            if fresh is not None and _entries(kept) != _entries(fresh):
                yield f"the route of {key.app}.{key.service} is stale"

    def holds(self, task: Task) -> bool:
        """Whether the stop of a task is still delayed."""
        if self.routes.order.holds(task):
            return True
        held = self.handover.holds(task)
        if held:
            self.asked_at.setdefault(task.id, self._clockwork.now)
            self._release_soon()
        return held

    def seen(self, node: NodeName, seen: Seen) -> None:
        """Accept the state of a proxy."""
        self.handover.heard(node, seen)
        self._release_soon()

    def _release_soon(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._clockwork.after(1 + len(self._state.nodes) // NODES_PER_MS, self._release)

    def _release(self) -> None:
        self._is_due = False
        self.routes.order.expire(self._clockwork.now, self.handover.is_held)
        for task in self.handover.release(self._clockwork.now):
            if task.desired is Desired.STOP and task.node is not None:
                self._witness(task, self.handover)
                self._look_again(task.node)


def _key(message: object) -> tuple[str, str, str]:
    names = ("environment", "app", "service")
    environment, app, service = (str(getattr(message, name)) for name in names)
    return environment, app, service


def _entries(route: Route) -> object:
    return [one for one in route.listens if one.published], route.rules, route.names
