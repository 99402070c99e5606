"""Manages the traffic of a node: applies routes and reports the result to the servers."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from agent.network import problems
from agent.network.base import Certificates, IdleKernel, Kernel, Proxy, ProxyFailure, Services
from agent.network.certificates import certificates_of
from agent.network.datagrams import Datagrams, Ways, ways_of
from agent.network.departures import Departures
from agent.network.layout import (
    Layout,
    Machine,
    Place,
    layout_of,
    service_of,
    shown_in,
)
from agent.network.parts import pool_word
from agent.network.problems import (
    Circles,
    bad_certificates,
    binds_in,
    never_woken,
    silent_datagrams,
    silent_ports,
)
from agent.network.proxy.held_requests import Waiting
from agent.network.route_table import RoutesIntake, Table
from agent.network.server_ports import ServerPorts
from agent.network.service_network import LOOPBACK_NETWORK
from agent.network.service_variables import variables
from agent.network.skipped_rules import SkippedRules
from agent.network.store import RoutesStore
from agent.network.traffic_log import Revisions, TrafficLog, listen
from agent.network.traffic_reports import TrafficReports
from agent.restarts import restart_on_failure
from orb.clock import Clock
from orb.concurrency import run_until_set
from orb.ids import AppKey, ServiceKey
from orb.logs import Logger
from orb.routes import Seen, Traffic, Trouble
from orb.v1 import agent_pb2 as pb

TRY_AGAIN_SECONDS: Final = 2.0
"""The interval of retries for a taken port or a failed proxy."""
FIND_SECONDS: Final = 10.0
"""How often a machine without a proxy checks whether one was installed."""
LOOK_SECONDS_MIN: Final = 0.05
LOOK_SECONDS_MAX: Final = 0.5
"""While departing tasks have open requests, they are checked at an interval that grows up to this
value with the duration of a check."""
IDLE_LOOK_SECONDS: Final = 3.0
COUNT_SECONDS: Final = 2.0
"""How often request counts are sent to the servers."""
LEARN_SECONDS: Final = 60.0
"""The shortest interval between reloads of the proxy whose only reason is a port that turned out to
speak HTTP."""
READY_SECONDS: Final = 5.0
"""Tasks are started after this time even if services are not reachable yet."""
TROUBLES_MAX: Final = 200
"""Reported problems; users would not read a longer list."""

log = Logger("network")


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkParts:
    """What `NodeNetwork` works with."""

    proxy: Proxy
    datagrams: Datagrams
    clock: Clock
    store: RoutesStore
    services: Services
    certificates: Certificates
    addresses: Callable[[], tuple[str, ...]]
    """Returns the addresses of published ports."""
    log_socket: str = ""
    """The abstract socket for the proxy's request log; empty: requests are not counted."""
    wake: Callable[[], None]
    """Called when there is a message for the servers."""
    direct: Callable[[], frozenset[str]] = frozenset
    """Returns the address blocks of directly reachable containers."""
    has_route: Callable[[str], bool] = lambda _: True
    """Returns whether the machine has a route to an address."""
    kernel: Kernel = field(default_factory=IdleKernel)
    servers: ServerPorts = field(default_factory=ServerPorts)
    skipped: SkippedRules = field(default_factory=SkippedRules)


class NodeNetwork:
    """Always applies the newest routes."""

    def __init__(self, parts: NetworkParts) -> None:
        self._parts = parts
        self._intake = RoutesIntake()
        self._table: Table | None = None
        self._changed = asyncio.Event()
        self.look_again = self._changed.set  # other inputs of the layout have changed
        self._is_tried = asyncio.Event()
        """Set after the first attempt to apply routes."""
        parts.certificates.changed = self._changed.set
        self._left = asyncio.Event()
        self._machine = Machine(addresses=parts.addresses())
        self._layout = Layout()
        """The applied layout."""
        self._basis: tuple[Table, Machine, str, Mapping[str, str], Mapping[str, str]] | None = None
        """The inputs of the applied layout and of its troubles."""
        self._is_put = asyncio.Event()
        self._to_confirm: tuple[Table, Machine, Layout, Mapping[Place, str]]
        """What the proxy uses, and the places that it could not get."""
        self._confirmed = self._layout.tasks
        """The tasks of the last routes of which the servers were told."""
        self._wanted: Sequence[Place] = ()
        self._ways: Ways = {}
        self._silent: Mapping[Place, str] = {}
        """UDP places that are not available, with the reasons."""
        self._wanted_basis: tuple[Table, Machine] | None = None
        self._departures = Departures()
        self._has_looked = False
        self._revisions = Revisions()
        self._waiting = Waiting(parts.wake)
        self._log = TrafficLog(self._revisions.of)
        self._circles = Circles()
        self._missing_routes = problems.MissingRoutes(parts.has_route)
        self._learned_at = 0.0
        """When the detected HTTP ports were last read."""
        self._counted: Sequence[Traffic] = ()
        self._found: tuple[Trouble, ...] = ()
        self._seen: Seen | None = None
        """None: there is nothing to tell yet. The routes of a new cluster have version 0."""
        self._told: Seen | None = None

    @property
    def proxy(self) -> str:
        """The installed proxy: `haproxy 2.6.12`; empty: none."""
        return self._parts.proxy.found

    @property
    def can_hold(self) -> bool:
        """Whether requests can wait here until the first task of a service is ready."""
        return bool(self.proxy) and self._parts.proxy.can_hold

    async def find(self) -> None:
        """Detect the proxy, and load the last known routes."""
        if not await self._parts.proxy.find():
            log.warning("no HAProxy 2.6 or newer: apt-get install haproxy")
        elif self._table is None:
            self._table = self._parts.store.load()
            here = self._parts.certificates.here
            shown = {host: one for host, one in self._parts.proxy.shown().items() if one in here}
            self._machine = replace(self._machine, shown=shown, spoken=self._parts.proxy.spoken())
            self._changed.set()
            if self._table is not None:
                await self._parts.services.have(self._table.network)
                self._parts.services.know(self._table)

    async def run(self) -> None:
        """Route requests to tasks until cancelled."""
        while not self.proxy:
            await self._parts.clock.sleep(FIND_SECONDS)
            await self.find()
        parts: dict[str, Callable[[], Awaitable[None]]] = {
            "proxy": self._parts.proxy.run,
            "datagrams": self._parts.datagrams.run,
            "names": self._parts.services.run,
            "certificates": self._parts.certificates.run,
            "routes": self._keep,
            "confirmation": self._confirm,
            "departures": self._look,
            "ports of servers": partial(self._parts.servers.run, self._parts.clock),
            "skipped rules": partial(self._parts.skipped.run, self._parts.clock),
        }
        if self._parts.log_socket:
            parts["traffic log"] = partial(
                listen, self._parts.log_socket, self._log.add, self._waiting.add, self._circles.add
            )
            parts["traffic"] = self._count
        async with asyncio.TaskGroup() as group:
            for name, part in parts.items():
                group.create_task(restart_on_failure(name, part, self._parts.clock), name=name)

    def begin(self) -> bytes:
        """Start a session with a server that knows nothing. Returns the checksums for it."""
        self._told = None
        self._waiting.restart()
        if self._seen is not None:
            self._parts.wake()
        return self._intake.begin()

    def take(self, message: pb.Routes) -> None:
        """Accept routes from the servers. Raises InvalidInput."""
        table = self._intake.take(message)
        if table is not None:
            self._table = table
            self._changed.set()

    async def ready(self) -> None:
        """Wait until the first attempt to apply routes, up to a time limit."""
        if self._table is not None and self.proxy and not self._is_tried.is_set():
            await run_until_set(self._is_tried, self._parts.clock.sleep(READY_SECONDS))

    def news(self) -> Seen | None:
        """The version of the applied routes, if it was not sent in this session."""
        if self._seen == self._told:
            return None
        self._told = self._seen
        return self._seen

    def traffic(self) -> Sequence[Traffic]:
        """The traffic since the last call."""
        counted, self._counted = self._counted, ()
        return counted

    def waiting(self) -> Sequence[ServiceKey]:
        """The services without a ready task that clients wait for here."""
        return self._waiting.take()

    def variables(self, app: AppKey) -> Mapping[str, str]:
        """Environment variables with the addresses of an app's services, for tasks without DNS.
        A task keeps them, so they include those that the proxy has yet to open."""
        if self._table is None or not (reach := self._parts.services.reach):
            return {}
        here = {place for frontend in self._layout.frontends for place in frontend.binds}
        here |= self._ways.keys() - self._silent.keys()
        is_sure = reach != LOOPBACK_NETWORK or not self._basis or self._basis[0] is not self._table
        return variables(self._table, reach, app, lambda place: is_sure or place in here)

    async def _keep(self) -> None:
        """Apply the newest routes whenever an input changes."""
        while True:
            await run_until_set(self._changed, self._parts.clock.sleep(TRY_AGAIN_SECONDS))
            self._changed.clear()
            table = self._table
            if table is not None:
                await self._parts.services.have(table.network)
                self._parts.certificates.want(certificates_of(table.routes.values()))
                self._machine = replace(
                    self._machine,
                    addresses=self._parts.addresses(),
                    network=self._parts.services.network,
                    has_containers=self._parts.services.has_containers,
                    shift=self._parts.services.shift,
                    can_hold=self._parts.proxy.can_hold,
                    certificates=self._parts.certificates.here,
                    not_elliptic=self._parts.certificates.not_elliptic,
                    trusted_for=self._parts.certificates.trusted_for(self._parts.clock.now()),
                    pool=pool_word(self.proxy),
                    spoken=self._spoken(table),
                    direct=self._parts.direct(),
                )
                try:
                    await self._put(table)
                except ProxyFailure as failure:
                    log.warning("routes are not in force", version=table.version, why=failure)
                    self._parts.certificates.drop_rejected(failure)
                self._is_tried.set()

    def _spoken(self, table: Table) -> frozenset[str]:
        """The backends that speak HTTP. New ones are applied together with other changes, or once a
        minute, because each requires a reload."""
        known, now = self._machine.spoken, self._parts.clock.monotonic()
        is_due = now - self._learned_at >= LEARN_SECONDS
        if not is_due and self._basis is not None and self._basis[0] is table:
            return known
        self._learned_at = now
        self._log.keep_learned(table.routes)
        return frozenset(one for one in self._log.learned(known) if service_of(one) in table.routes)

    async def _put(self, table: Table) -> None:
        wanted = self._wanted_binds(table)
        refused = {**self._parts.proxy.refused(wanted), **self._parts.servers.refused(wanted)}
        machine = replace(self._machine, taken=frozenset(refused))
        before, self._silent = self._silent, self._parts.datagrams.put(self._ways)
        found, bad = self._circles.found(), dict(self._parts.certificates.bad)
        basis = (table, machine, self._parts.services.trouble, found, bad)
        if self._basis == basis and self._silent == before:
            if self._missing_routes.has_found_one() or self._parts.skipped.have_changed:
                self._is_put.set()
            return
        layout = layout_of(table, machine)
        # Save the routes first: an agent that is killed while it applies them starts with them.
        self._parts.store.keep(table)
        await self._parts.proxy.put(layout)
        self._parts.services.know(table)
        self._layout, self._basis = layout, basis
        self._machine = replace(self._machine, shown=shown_in(layout))
        self._parts.certificates.sweep(frozenset(self._machine.shown.values()))
        self._revisions.remember(table)
        self._to_confirm = table, self._machine, layout, refused
        self._is_put.set()
        await self._parts.services.have(table.network)  # the firewall follows moved ports

    async def _confirm(self) -> None:
        """Tell the servers of routes once the kernel uses them too. That may take longer than in
        the proxy, which gets newer routes meanwhile."""
        while True:
            await self._is_put.wait()
            self._is_put.clear()
            table, machine, layout, refused = self._to_confirm
            try:
                await self._parts.kernel.follow()
            except ProxyFailure as failure:
                log.warning("routes are not in force", version=table.version, why=failure)
                await run_until_set(self._is_put, self._parts.clock.sleep(TRY_AGAIN_SECONDS))
                self._is_put.set()
                continue
            self._departures.back(layout.tasks)
            self._departures.left(self._confirmed - layout.tasks, table.version)
            self._confirmed = layout.tasks
            await self._look_once()
            found = self._troubles(table, machine, layout, refused)
            self._tell(table, tuple(found)[:TROUBLES_MAX])

    async def _count(self) -> None:
        """Periodically prepare a report of the traffic."""
        reports = TrafficReports(self._parts.proxy, self._log, self._revisions.of)
        while True:
            await self._parts.clock.sleep(COUNT_SECONDS)
            counted = await reports.next(self._layout, self._parts.clock.monotonic())
            if counted is not None:
                self._counted = counted
                self._parts.wake()

    def _wanted_binds(self, table: Table) -> Sequence[Place]:
        """The places at which the proxy would listen if none were taken."""
        basis = (table, self._machine)
        if self._wanted_basis != basis:
            self._wanted_basis = basis
            self._wanted = tuple(binds_in(layout_of(*basis)))
            self._ways = ways_of(*basis)
        return self._wanted

    async def _look(self) -> None:
        """Check whether departing tasks have become idle."""
        wait = LOOK_SECONDS_MIN
        while True:
            if self._departures.tasks:
                await run_until_set(self._left, self._parts.clock.sleep(wait))
                wait = min(wait * 1.5, LOOK_SECONDS_MAX)
            else:
                await run_until_set(self._left, self._parts.clock.sleep(IDLE_LOOK_SECONDS))
            if self._left.is_set():
                self._left.clear()
                wait = LOOK_SECONDS_MIN
            else:
                await self._look_once()
                if self._seen is not None or self._parts.proxy.why_down:
                    self._say(self._seen.version if self._seen else -1)  # -1: none is applied

    async def _look_once(self) -> None:
        try:
            busy = {*await self._parts.proxy.busy()}
            busy.update(await self._parts.kernel.busy(self._departures.tasks))
        except ProxyFailure as failure:
            log.debug("the proxy cannot be looked at", why=failure)
            return
        self._has_looked = True
        self._departures.looked(busy)

    def _tell(self, table: Table, troubles: tuple[Trouble, ...]) -> None:
        for trouble in troubles:
            if self._seen is None or trouble not in self._seen.troubles:
                log.warning(trouble.message, service=".".join(trouble.service))
        self._found = troubles
        self._say(table.version)
        if self._departures.tasks:
            self._left.set()

    def _say(self, version: int) -> None:
        settled = self._departures.settled if self._has_looked else version - 1
        proxy, busy = self._parts.proxy, self._departures.tasks
        seen = Seen(
            version=version,
            settled=min(version, settled),
            troubles=(*problems.of_proxy(proxy), *self._found)[:TROUBLES_MAX],
            busy=busy,
            requests=tuple(task for task in busy if task in proxy.answering.tasks),
            endless=tuple(task for task in busy if task in proxy.answering.endless),
        )
        if seen != self._seen:
            self._seen = seen
            self._parts.wake()

    def _troubles(
        self, table: Table, machine: Machine, layout: Layout, refused: Mapping[Place, str]
    ) -> Iterator[Trouble]:
        yield from problems.without_address(table, self._parts.services.trouble)
        yield from problems.on_other_machines(table, self._parts.services)
        yield from self._missing_routes.troubles(table, machine)
        yield from never_woken(table, machine)
        yield from bad_certificates(table, self._parts.certificates.bad)
        yield from problems.troubles(table, self._circles.found())
        yield from silent_ports(table, machine, layout, refused)
        yield from silent_datagrams(self._ways, self._silent, self._machine)
        yield from self._parts.skipped.troubles(table, machine)
