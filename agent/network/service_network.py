"""Makes the addresses of services answer on this machine, without configuring each of them.

One route makes every address of the network local (AnyIP). Where that is not permitted, addresses
of the loopback network are used instead: they need no privileges, but only processes reach them.
"""

import asyncio
import contextlib
import ipaddress
import os
import socket
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Final

from agent.network.addresses import why_not
from agent.network.dns_server import PORT, Dns, fallbacks
from agent.network.engine_names import ById, EngineNames, no_ids
from agent.network.kept_port import let_go
from agent.network.moved_ports import MovedPorts
from agent.network.names import Members, Names, no_members, not_led
from agent.network.proxy.left_proxies import close_left, is_served
from agent.network.route_table import Table
from agent.network.service_firewall import Changes, close_to, open_to, shifted
from agent.network.used_networks import IP_SECONDS, other_use, servers_in
from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import Firewall
from agent.runtime.names import Callers, NoCallers, Resolver
from agent.runtime.programs import run_program
from orb.clock import Clock
from orb.logs import Logger

LOOPBACK_NETWORK: Final = "127.210.0.0/16"
"""Replaces the services' network where the agent may not add routes."""
TRY_AGAIN_SECONDS: Final = 2.0
"""The interval of attempts to take the network: another agent of this machine may have ended."""
OPEN_SECONDS: Final = 20.0
"""How often the route and the firewall rules are checked if the kernel reports no change: other
programs may delete them, or give up the network."""
LEFT_SECONDS: Final = 15.0
"""If the proxy of another agent serves the network, that agent gets this time to restart: a
takeover would interrupt the services twice."""

AGAIN_SECONDS: Final = 0.5
"""How long an agent that restarts waits for the addresses of servers. It must reconnect soon."""
NAME_BYTES_MAX: Final = 99
_LOCKS: Final = "orb-services-"
"""The prefix of the lock that shows which agent serves a network."""
_OF_NAMES: Final = "names-"
"""The suffix of the lock for DNS."""

log = Logger("services")


class ServiceNetwork:
    """The services' network on this machine, for the cluster *mark*.

    It must not hide the addresses of *servers*.
    """

    by_id: ById = staticmethod(no_ids)
    """Finds containers of other nodes by their IDs."""

    def __init__(
        self,
        mark: str,
        clock: Clock,
        callers: Callers,
        chance: Random,
        servers: Sequence[str] = (),
        firewall: Firewall | None = None,
    ) -> None:
        self._mark = mark
        self.proxy: Path | None = None
        """The folder of this agent's proxy."""
        self._servers, self._firewall = servers, firewall
        self._moved = MovedPorts(firewall) if firewall else None
        self._opened_at = -OPEN_SECONDS
        self._changes = Changes()
        self._having = asyncio.Lock()
        self._clock, self._chance = clock, chance
        self.callers = callers
        self._wanted = ""
        self._has_route = False
        self._in_use: set[str] = set()
        """The networks that others used at the last attempt to take them."""
        self._clusters: tuple[str, ...] = ()
        """Other clusters that had the network at the last attempt."""
        self._lock: socket.socket | None = None
        self._left_at: float | None = None
        """Since when a network that another proxy serves has had no agent."""
        self._names_lock: socket.socket | None = None
        self._dns: Dns | None = None
        self._names: Names | None = None
        self._said = ""
        self.network = ""
        """The network at whose addresses the proxy may listen; empty: none."""
        self.reach = ""
        """The network through which tasks of this machine reach services; empty: none."""
        self.shift = 0
        """The offset between a service's port and the port at which the proxy listens for it."""
        self.resolver: Resolver | None = None
        """The resolver that containers use."""
        self._trouble = ""
        self.table: Table | None = None
        """The known services."""
        self.known: Callable[[], None] = lambda: None
        """Called when the known services have changed."""
        self.members: Members = no_members
        """Returns directly reachable containers."""
        self.by_kernel: Callable[[], bool] = not_led
        """Whether the kernel balances connections to services."""

    @property
    def has_containers(self) -> bool:
        """Whether tasks of this machine are containers."""
        return not isinstance(self.callers, NoCallers)

    @property
    def trouble(self) -> str:
        """Why containers here do not find services, if a user must act; else empty."""
        return self._trouble if self.has_containers else ""

    def own_table(self) -> Table | None:
        """The known services, unless others use their network: it must not be led away then."""
        return None if self.table is None or self.table.network in self._in_use else self.table

    async def have(self, network: str) -> None:
        """Make this machine answer at the addresses of *network*, as far as it permits that."""
        async with self._having:
            await self._have(network)

    async def _have(self, network: str) -> None:
        if network != self._wanted:
            await self._change_to(network)
        is_due = self._changes.take() or self._clock.monotonic() - self._opened_at >= OPEN_SECONDS
        if self._has_route and is_due:
            if not _is_local(_first(network)) and (why := await _add_route(network)):
                self._say(f"the route to services is gone and cannot be restored: {why}")
            await self._open()
        # Only containers have trouble. Processes keep the addresses in their variables.
        if self._lock is None or (is_due and self.trouble and not self._has_route):
            await self._acquire()
        if self._has_route and self._dns is None:
            await self._have_names()
        if self.resolver is not None and self.resolver.network != network:
            self.resolver = None
        if self._moved and self.shift and self.table and self.table.network == self.network:
            await self._moved.follow(self.table, is_due=is_due)

    async def _change_to(self, network: str) -> None:
        before, had_route, resolver = self._wanted, self._has_route, self.resolver
        self.release()
        # Containers that start meanwhile need a resolver; they are led to the new network later.
        self._wanted, self.resolver = network, resolver
        if had_route:  # the old addresses must be reachable again
            await asyncio.to_thread(drop_route, before)

    def release(self) -> None:
        """Stop answering at all addresses."""
        if self._dns is not None:
            self._dns.end()
        self._changes.stop()
        for lock in filter(None, (self._lock, self._names_lock)):
            lock.close()
        self._lock, self._names_lock, self._left_at = None, None, None
        self._dns, self.resolver = None, None
        self.network, self.reach, self._has_route = "", "", False
        self.shift = 0

    def know(self, table: Table) -> None:
        """Replace the known services."""
        self.table = table
        self.known()
        self._names = EngineNames(
            table,
            self.callers.here,
            is_led=bool(self.shift),
            members=self.members,
            by_kernel=self.by_kernel,
        )
        self._names.by_id = self.by_id
        if self._dns is not None:
            self._dns.names = self._names

    async def run(self) -> None:
        """Answer DNS queries until cancelled; retry to take the network while another agent has
        it."""
        while True:
            if self._dns is not None:
                await self._dns.run()
            await self._clock.sleep(TRY_AGAIN_SECONDS)
            if self._wanted:
                await self.have(self._wanted)

    async def _acquire(self) -> None:
        if not self._has_route:
            self._opened_at = self._clock.monotonic()
            self._has_route = await self._route(self._wanted)
            if self._has_route:
                if self._lock is not None:  # that of the loopback network
                    self._lock.close()
                self._lock, self.network = None, ""
                await self._open()
        actual = self._wanted if self._has_route else LOOPBACK_NETWORK
        self.reach = actual
        name = f"{_LOCKS}{self._mark}-{actual}"
        if _is_held(name):
            self._left_at = None  # another agent of the cluster on this machine serves the network
        elif not self._may_come_back(actual):
            self._lock = _lock(name)
            if self._lock is not None:
                await close_left(self._mark, actual, frozenset(_held()), self.proxy)
            self.network = actual if self._lock else ""

    def _may_come_back(self, network: str) -> bool:
        """Whether the agent whose proxy serves the network may just be restarting."""
        if not is_served(self._mark, network, self.proxy):
            return False
        now = self._clock.monotonic()
        self._left_at = now if self._left_at is None else self._left_at
        return now - self._left_at < LEFT_SECONDS

    async def _have_names(self) -> None:
        """Answer DNS queries, unless another agent of the cluster on this machine does."""
        if self._names_lock is None:
            self._names_lock = _lock(f"{_LOCKS}{_OF_NAMES}{self._mark}-{self._wanted}")
        if self._names_lock is None:
            self.resolver = self._resolver()
        else:
            await self._start_dns()

    async def _open(self) -> None:
        """Let containers in, and redirect the ports for the machine's own programs."""
        self._opened_at = self._clock.monotonic()
        if self._firewall is not None:
            self._changes.start()
            try:
                shift = await open_to(self._wanted, self._firewall, self.shift)
            except RuntimeFailure as failure:
                self._say(f"containers may be unable to reach services: {failure}")
            else:
                if shift != self.shift and self._dns is not None:
                    self._dns.end()  # a new one is started at the current address
                    self._dns = None
                self.shift = shift

    async def _start_dns(self) -> None:
        port = shifted(PORT, self.shift)
        dns = Dns(_first(self._wanted), self._clock, self.callers, self._chance, port, self._mark)
        try:
            await dns.start()
        except OSError as error:
            if self._lock is None and _is_held(f"{_LOCKS}{self._mark}-{self._wanted}"):
                # An agent before 0.2 that has the network also answers DNS queries.
                self.resolver = self._resolver()
                return
            where = f"port {port} of {_first(self._wanted)}"
            self._trouble = (
                f"containers on this node cannot resolve services: {where}: {why_not(error)}"
            )
            self._say(self._trouble)
            return
        self._trouble = ""
        self._dns, dns.names = dns, self._names
        self.resolver = self._resolver()
        log.info("services answer", network=self._wanted, dns=_first(self._wanted))

    def _resolver(self) -> Resolver:
        own = _first(self._wanted)
        return Resolver(own, fallbacks(own), self._wanted)

    async def _route(self, network: str) -> bool:
        """Make every address of the network local. Returns whether they are."""
        # The agent of another cluster leaves its route while it restarts.
        if not (self._clusters and _is_local(_first(network))):
            self._clusters = tuple(_other_clusters(network, self._mark))
        cluster = next(iter(self._clusters), "")
        if other := cluster or await other_use(network) or await self._server_in(network):
            self._in_use.add(network)
            self._trouble = (
                f"containers here do not find services: their network {network} is in use "
                f"({other}); choose another `service-network` of the servers"
            )
            self._say(self._trouble)
            return False
        self._in_use.discard(network)
        self._trouble = ""
        why = await _add_route(network)
        return self._cannot(why) if why else True

    def _cannot(self, why: str) -> bool:
        """Report that the network is not possible, unless the agent lacks privileges: then this is
        expected. Containers then use the engine's DNS, which knows those on the same machine."""
        told = f"containers on this node cannot resolve services: {why}"
        self._trouble = told if os.geteuid() == 0 else ""
        self._say(told)
        return False

    async def _server_in(self, network: str) -> str:
        """A server whose address the network would hide; empty: none."""
        is_restart = _is_local(_first(network))  # the last agent has checked it
        found = await servers_in(network, self._servers, AGAIN_SECONDS if is_restart else None)
        return f"the server {found[0]}" if found else ""

    def _say(self, what: str) -> None:
        if what != self._said:
            self._said = what
            log.warning(what)


async def _add_route(network: str) -> str:
    """Add the local route of *network*. Returns why that has failed."""
    words = ("ip", "-4", "route", "replace", "local", network, "dev", "lo")
    try:
        code, said = await run_program(words, IP_SECONDS)
    except RuntimeFailure as failure:
        return str(failure)
    return f"{said} (the agent is not root?)" if code else ""


def _is_local(address: str) -> bool:
    """Whether packets to an address stay on this machine."""
    with contextlib.suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((address, PORT))  # sends nothing: the kernel only chooses the route
        return bool(probe.getsockname()[0] == address)
    return False


def drop_route(network: str) -> None:
    """Remove the local route of *network*, unless an agent of this machine serves it."""
    if any(name.startswith(_LOCKS) and name.endswith(f"-{network}") for name in _held()):
        return
    let_go(_first(network))
    command = ("ip", "-4", "route", "del", "local", network, "dev", "lo")
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        subprocess.run(command, capture_output=True, timeout=IP_SECONDS, check=False)  # noqa: S603 - a network that was read as one
    close_to(network)


def _first(network: str) -> str:
    """The first address, where the DNS of every node is."""
    return str(ipaddress.IPv4Network(network).network_address + 1)


def _held() -> Iterator[str]:
    """The lock names that processes of this machine hold."""
    for line in Path("/proc/net/unix").read_text(errors="replace").splitlines():
        yield line.partition("@")[2].rstrip("@")


def _is_held(name: str) -> bool:
    return name[:NAME_BYTES_MAX] in _held()


def _lock(name: str) -> socket.socket | None:
    """A machine-wide lock, held until the process ends; None: another process holds it."""
    held = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        held.bind(f"\0{name[:NAME_BYTES_MAX]}")
    except OSError:
        held.close()
        return None
    return held


def _other_clusters(text: str, mark: str) -> Iterator[str]:
    """Other clusters whose agents serve an overlapping network on this machine."""
    network = ipaddress.IPv4Network(text)
    for name in _held():
        if not name.startswith(_LOCKS):
            continue
        other, _, served = name.removeprefix(_LOCKS).removeprefix(_OF_NAMES).rpartition("-")
        with contextlib.suppress(ValueError):  # any program may use such a name
            if other != mark and ipaddress.IPv4Network(served).overlaps(network):
                yield "another cluster on this machine"
