"""The routes of all services, with the version of each change."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import takewhile
from typing import Final

from controlplane.dispatcher.route_messages import OLDER, Receiver, RouteMessages
from controlplane.dispatcher.stop_order import StopOrder
from controlplane.routing.derive import route_of, route_of_removed, target_of
from controlplane.routing.host_certificates import certificate_of, wildcard_of
from controlplane.routing.moved_entry_points import MovedEntryPoints, is_reached
from controlplane.state.former_revisions import app_spec_of
from controlplane.state.tables import Service, State, Task
from orb.ids import ServiceKey, TaskId
from orb.logs import Logger
from orb.routes import Route
from orb.traffic import TLS_AUTO, TLS_OFF
from orb.v1 import agent_pb2 as pb

SLICE: Final = 200
"""Routes that are derived before other work gets a turn, where time allows."""

log = Logger("dispatcher")


class Routes:
    """Derives the routes from the state; their version is the index of the state.

    Only the leader keeps this data. A new leader derives all routes at its current index.
    """

    def __init__(self, state: State) -> None:
        self.version = -1
        """The version of the newest change."""
        self.of: dict[ServiceKey, Route] = {}
        self.left: dict[TaskId, int] = {}
        """The version since which a task has no route; only for tasks that once had one."""
        self.index = -1
        """The index of the state that was last processed."""
        self.order = StopOrder(state)
        self.freed: list[Task] = []
        """Tasks whose dependents have ended, so they may stop; the reader clears the list."""
        self._still_answering: dict[ServiceKey, None] = {}
        """Removed or stopping services that still answer until their dependents have ended."""
        self._inherited: dict[ServiceKey, Route] = {}
        """Routes of services that were removed before this leader's term, until first use."""
        self._state = state
        self._messages = RouteMessages(self.of)
        self._failed: dict[ServiceKey, None] = {}
        """Services whose routes could not be derived; the next change tries again."""
        self._same_hosts: dict[ServiceKey, None] = {}
        """Services that share a host with changed rules, which must be derived again."""
        self._with_secret: dict[ServiceKey, frozenset[tuple[str, str, str]]] = {}
        """The hosts and paths for which each service names a secret, with its digest."""
        self._wildcards: set[str] = set()
        """The `*` hosts of changed rules."""
        self._certificates: dict[ServiceKey, frozenset[str]] = {}
        self._moved = MovedEntryPoints(state)
        self._exchanging: dict[ServiceKey, None] = {}
        """Services between which a release moves a port or a host name; they are derived too."""

    def catch_up(self) -> bool:
        """Derive the routes of changed services. Returns whether any route changed."""
        before = self.version
        for _ in self.catching_up():
            pass
        return self.version != before

    def catching_up(self) -> Iterator[None]:
        """The same in slices; the state may change between two of them."""
        state, index = self._state, self._state.index
        if index == self.index:
            return
        if self.index < state.routes_forgotten_at or self._messages.network != state.network:
            self._start_afresh()
            keys: Iterable[ServiceKey] = [*self.of, *self._inherited, *state.services]
        else:
            newest = reversed(state.routed_at.items())
            keys = [key for key, _ in takewhile(lambda item: item[1] > self.index, newest)]
        self.freed += self.order.release()
        answering, self._still_answering = self._still_answering, {}
        again, self._failed = {**self._failed, **answering, **self._exchanging}, {}
        self._moved, known = MovedEntryPoints(state), index
        for number, key in enumerate(dict.fromkeys([*again, *keys]), start=1):
            self._renew_safely(key)
            if number % SLICE == 0:
                yield
                if state.index != known:
                    self._moved, known = MovedEntryPoints(state), state.index
        self._exchanging = self._found_exchanging((*again, *keys))
        self._mark_below_wildcards()
        same_hosts, self._same_hosts = {**self._same_hosts, **self._exchanging}, {}
        for key in same_hosts:
            self._renew_safely(key)
        self.index = index

    def messages(self, told: int | None, receiver: Receiver = OLDER) -> Sequence[pb.ServerMessage]:
        """The messages for a node that has the routes of version *told*; None if this leader has
        sent it none."""
        return self._messages.since(told, receiver)

    @property
    def certificates(self) -> frozenset[str]:
        """The digests of certificates that nodes with a proxy may have."""
        return frozenset().union(*self._certificates.values())

    def forget_tasks(self) -> None:
        """Drop tasks that no longer exist."""
        tasks = self._state.tasks
        self.left = {
            task: at for task, at in self.left.items() if task in tasks and not tasks[task].ended
        }

    # --- following -----------------------------------------------------------------------------
    def _found_exchanging(self, keys: Iterable[ServiceKey]) -> dict[ServiceKey, None]:
        """Services of the same apps that exchange a port or a host name with a changed one."""
        apps = dict.fromkeys(key.owner for key in keys)
        return {key: None for app in apps for key in self._moved.exchanging(app)}

    def _start_afresh(self) -> None:
        """Send every node the complete list: a change was missed, or all addresses changed."""
        self.version = self._state.index
        self._messages.start_afresh(self.version, self._state.network)
        if self.index < 0:
            self._inherit()

    def _inherit(self) -> None:
        """Learn all dependencies, and the removed services that still have tasks. Of two with the
        same address, the later one keeps it."""
        for service in self._state.services.values():
            self.order.learn(service)
        places: set[int] = set()
        for task in sorted(self.order.of_removed(), key=lambda one: -one.id):
            own = replace(task, place=0) if task.place in places else task
            self._inherited[task.replica.owner] = route_of_removed(self._state, own)
            places.add(task.place)

    def _renew_safely(self, key: ServiceKey) -> None:
        """Derive a service's route. If that fails, keep the old one and go on with others."""
        try:
            self._renew(key)
        except Exception as error:  # noqa: BLE001 - it is logged, and costs this service alone
            self._failed[key] = None
            log.failure("a route cannot be derived", error, service="/".join(key))

    def _renew(self, key: ServiceKey) -> None:
        service = self._state.services.get(key)
        if service is not None:
            self.order.learn(service)
        self._mark_hosts_with_secret(key, service)
        old, new = self.of.get(key), route_of(self._state, key, self._moved)
        known = old or self._inherited.pop(key, None) or new
        if known is not None and (new is None or not new.targets):
            new = self._route_while_stopping(known, new)
        if old == new:
            return
        self.version = self._state.index
        self._messages.note(key, old, new, self.version)
        before = {target.task for target in old.targets} if old is not None else set()
        after = {target.task for target in new.targets} if new is not None else set()
        self.left.update(dict.fromkeys(before - after, self.version))
        self._mark_same_hosts(old, new)
        for task in after - before:
            self.left.pop(task, None)
        self._certificates.pop(key, None)
        if new is None:
            del self.of[key]
            return
        self.of[key] = new
        named = {rule.certificate for rule in new.rules} - {""}
        if named:
            self._certificates[key] = frozenset(named)

    def _route_while_stopping(self, old: Route, new: Route | None) -> Route | None:
        """A stopping service answers as long as tasks that depend on it run. Its name resolves
        until the last task of everything removed with it has ended."""
        if new is None and not self.order.is_stopping(old.service.owner):
            return None
        state, had = self._state, {one.task: one for one in old.targets}
        running = sorted(self.order.may_answer(old.service), key=lambda task: task.id)
        held = [task for task in running if self.order.holds(task)]
        held = [task for task in held if task.ready and is_reached(state, task)] or held
        targets = tuple(had.get(task.id) or target_of(state, task) for task in held)
        if running or new is None:
            self._still_answering[old.service] = None
        if new is not None and held and not new.listens:  # added again: no task shows its ports
            new = replace(new, listens=route_of_removed(state, held[-1]).listens)
        return replace(new or _left_of(state, old), targets=targets)

    def _mark_same_hosts(self, old: Route | None, new: Route | None) -> None:
        """Services at the same host show the same certificate, so a change affects all of them."""
        rules = [() if route is None else route.rules for route in (old, new)]
        if rules[0] != rules[1]:
            for rule in (*rules[0], *rules[1]):
                self._mark_host(rule.host)

    def _mark_hosts_with_secret(self, key: ServiceKey, service: Service | None) -> None:
        """A secret applies to the whole host also while its rule is in no route yet."""
        rules = service.spec.ingress if service else ()
        named = frozenset(
            (one.host, one.path, certificate_of(self._state, app_spec_of(self._state, key), one))
            for one in rules
            if one.tls not in {TLS_AUTO, TLS_OFF}
        )
        for host, _, _ in sorted(named ^ self._with_secret.pop(key, frozenset())):
            self._mark_host(host)
        if named:
            self._with_secret[key] = named

    def _mark_host(self, host: str) -> None:
        self._same_hosts.update(dict.fromkeys(self._state.hosted.get(host, ())))
        if host.startswith("*"):
            self._wildcards.add(host)

    def _mark_below_wildcards(self) -> None:
        """Hosts may show the certificate of their `*` host."""
        changed, self._wildcards = self._wildcards, set()
        for host, users in self._state.hosted.items() if changed else ():
            if wildcard_of(host) in changed:
                self._same_hosts.update(dict.fromkeys(users))


def _left_of(state: State, route: Route) -> Route:
    """The rest of a removed service's route: others may have taken its ports, hosts and address."""
    is_free = state.places.get(route.place) is None
    listens = (
        replace(one, published=None, host_ip="", detours=())
        if one.published and state.published.get((one.published, one.protocol))
        else one
        for one in route.listens
    )
    return replace(
        route,
        place=route.place if is_free else 0,
        listens=tuple(dict.fromkeys(listens)),
        rules=tuple(rule for rule in route.rules if not state.hosted.get(rule.host)),
    )
