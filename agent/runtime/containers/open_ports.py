"""Finds ports at which containers listen though neither the manifest nor the image names them, and
makes them reachable.

With Compose the containers of a network reach each other at every port. The engine publishes only
ports that are known when a container is created. So the agent looks for further listening ports,
and the node's firewall redirects to them as it does for published ones.
"""

import errno
import hashlib
import socket
import zlib
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.connections import is_here, ports_heard_at
from agent.runtime.containers.body import Owner
from agent.runtime.containers.host_config import exposed_ports
from agent.runtime.containers.ingress_ports import IngressPorts, Routes, is_on_node
from agent.runtime.containers.listeners import EPHEMERAL, Sockets
from agent.runtime.containers.steady_ports import Found, SteadyPorts
from agent.runtime.containers.unreached_ports import unused_addresses, why_unreached
from agent.runtime.docker_endpoints import networks_of
from agent.runtime.firewall import Firewall, is_behind_people, redirections
from orb.logs import Logger
from orb.work import BoundPort

PORTS: Final = range(61_000, 65_000)
"""Ports of the node that are redirected: the kernel and the engine assign only lower ones."""
NAMED_MAX: Final = 1_000
"""Named ports of one container that are always redirected; images may name more."""
JUMPS: Final = 4
"""Rules outside of the agent's chains that jump to them."""
PUT_AGAIN: Final = "swept out"
"""Marks rules that must be applied again."""
_LOCAL: Final = ("-m", "addrtype", "--dst-type", "LOCAL")

log = Logger("openings")


@dataclass(frozen=True, slots=True)
class Opening:
    """A port of a container, and the node's port that is redirected to it."""

    address: str
    port: int
    host: int


@dataclass(frozen=True, slots=True)
class _Container:
    """A running container, and the ports found at the last check."""

    pid: int
    listens: tuple[int, ...]
    openings: tuple[Opening, ...] = ()
    unused: frozenset[str] = frozenset()
    """Its addresses to which no connections to its service are sent."""


class Openings:
    """The redirected ports of one node's containers; other nodes use *address*."""

    def __init__(
        self,
        owner: Owner,
        address: str,
        firewall: Firewall,
        kernel: Found | None = None,
        routes: Routes = lambda _: None,
    ) -> None:
        self._ingress = IngressPorts(routes, Sockets())
        self._kernel = kernel or SteadyPorts(Sockets())
        self._chain = chain_of(owner)
        self._address = address
        self._firewall = firewall
        self._containers: dict[str, _Container] = {}
        self._in_force = ""
        self._inherited: list[Opening] = []
        """Those that an earlier agent has left in the firewall."""

    @property
    def have_changed(self) -> bool:
        """Whether a container has started or stopped listening at a port."""
        if self._ingress.have_changed:
            return True
        known = self._containers.items()
        return any(self._kernel.listening(one.pid, name) != one.listens for name, one in known)

    async def answer_at(
        self, container: str, port: int, otherwise: Callable[[], Awaitable[tuple[bool, str]]]
    ) -> tuple[bool, str]:
        """Whether others reach a port of a container, and if not, why. If it is not known to listen
        there, the answer is found *otherwise*; the port may open meanwhile."""
        if (known := self._known_answer(container, port)) is not None:
            return known
        answer = await otherwise()
        return self._known_answer(container, port) or answer

    def _known_answer(self, container: str, port: int) -> tuple[bool, str] | None:
        if (known := self._containers.get(container)) is None:
            return None
        there = [one for one in self._kernel.listeners(known.pid, container) if one.port == port]
        why = why_unreached(there, port, known.unused)
        return (not why, why) if there else None

    def keep(self, containers: Iterable[str]) -> None:
        """Drop all other containers."""
        here = frozenset(containers)
        self._ingress.keep(here)
        for gone in self._containers.keys() - here:
            self._kernel.forget(gone)
        self._containers = {key: one for key, one in self._containers.items() if key in here}

    def look(self, inspected: Mapping[str, Any], running: Running) -> Running:
        """The task with the ports that were found; they work only after `open`."""
        identity, pid = running.container_id, int(inspected["State"]["Pid"])
        networks = networks_of(inspected).values()
        address = next((each["IPAddress"] for each in networks if each["IPAddress"]), "")
        self._containers.pop(identity, None)
        running = self._without_lost(running, address)
        ruled = sorted(self._ingress.look(inspected, running))
        if ruled and is_on_node(inspected):
            own = (BoundPort(container=port, host=port, address=self._address) for port in ruled)
            return replace(running, ports=(*running.ports, *own))
        if not (running.running and address and ip_address(self._address).version == 4):
            self._kernel.forget(identity)
            return running
        listens = self._kernel.listening(pid, identity)
        known = {port for port, kind in exposed_ports(inspected["Config"]) if kind == "tcp"}
        bound = {port.container for port in running.ports if port.protocol == "tcp"}
        others = sorted(known - bound)[:NAMED_MAX]
        openings = tuple(self._openings(identity, address, {*listens, *others, *ruled} - bound))
        used = {address, *(port.direct for port in running.ports)}
        unused = unused_addresses(networks_of(inspected), used)
        self._containers[identity] = _Container(pid, listens, openings, unused)
        ports = (*running.ports, *map(self._bound, openings))
        is_quiet = not listens and running.image_port is None and self._kernel.sees(identity)
        are_watched = all(one.protocol == "tcp" and one.container < EPHEMERAL for one in ports)
        return replace(running, ports=ports, ports_unused=bool(ports) and is_quiet and are_watched)

    async def open(self, unseen: Collection[str] = ()) -> None:
        """Redirect all found ports, and remove outdated redirections. Those of an earlier agent
        stay for *unseen*, the addresses of containers that the engine has not shown yet: other
        nodes still use their ports."""
        found = [opening for one in self._containers.values() for opening in one.openings]
        self._inherited = [one for one in self._inherited if one.address in unseen]
        taken = {one.host for one in found}
        found += [one for one in self._inherited if one.host not in taken]
        text = rules(self._chain, self._address, sorted(found, key=lambda each: each.host))
        if self._is_local or text == self._in_force or not (found or self._in_force):
            return
        self._in_force = self._in_force and PUT_AGAIN  # a failed `put` may have changed one table
        try:
            await self._firewall.put(text)
            self._in_force = PUT_AGAIN  # the former rules are gone, also if the rest fails
            chain = self._chain
            await self._firewall.have("nat", "PREROUTING", *_LOCAL, "-j", chain)
            await self._firewall.have("nat", "OUTPUT", *_LOCAL, "-j", chain)
            await self._firewall.have("nat", "POSTROUTING", "-j", f"{chain}-BACK")
            await self._firewall.have_forwarding("-j", chain)
        except RuntimeFailure as failure:
            # The next check retries; until then other nodes know ports that do not work.
            log.warning(
                "other nodes cannot reach all ports of containers on this node", why=failure
            )
        else:
            self._in_force = text

    def check(self, saved: str) -> None:
        """Schedule all rules for the next `open` if *saved*, the current firewall, lacks some:
        other programs may have deleted them, or restored older ones. An engine that restarts puts
        its own before them. Redirections of an earlier agent go too: `close-task-ports` does not
        cover them, and another container may get their address."""
        has_all = _count(saved, self._chain) >= _count(self._in_force, self._chain) + JUMPS
        there = redirections(saved, self._chain)
        if not self._in_force:
            led = ((at, host, *to.rpartition(":")) for (at, _, host), to in there.items())
            self._inherited = [
                Opening(address, int(port), host)
                for at, host, address, _, port in led
                if at == self._address and port.isdigit()
            ]
        if there != redirections(self._in_force, self._chain):
            self._in_force = PUT_AGAIN
        elif not (has_all and is_behind_people(saved, self._chain)):
            self._in_force = self._in_force and PUT_AGAIN

    @property
    def _is_local(self) -> bool:
        """Whether all nodes are on this machine: then they reach containers directly."""
        return ip_address(self._address).is_loopback

    def _without_lost(self, running: Running, address: str) -> Running:
        """The task without ports at an address that the machine has lost: the engine answers there
        only, so they are redirected anew. The firewall does not redirect datagrams: they go to the
        *address* of the container if other nodes reach it directly. Otherwise it is not told to
        them, because a container of theirs may have the same one."""
        lost = [
            port
            for port in running.ports
            if port.address != self._address and not is_here(port.address)
        ]
        if not (lost and address):
            return running
        remark, udp = running.remark, [port for port in lost if port.protocol != "tcp"]
        if far := next((port for port in udp if not port.direct), None):
            why = f"its port {far.container}/udp answers at the former address of this node only"
            remark = "; ".join(filter(None, (remark, f"{why}: restart the service")))
        # Others would use the first place that is left, such as 127.0.0.1.
        gone = {(port.container, port.protocol) for port in lost}
        kept = [port for port in running.ports if (port.container, port.protocol) not in gone]
        kept += [
            replace(port, address=address, host=port.container) if port.direct else port
            for port in udp
        ]
        return replace(running, ports=tuple(kept), remark=remark)

    def _openings(self, identity: str, address: str, ports: Iterable[int]) -> Iterator[Opening]:
        """Assign ports of the node. The same container port always gets the same one, also after a
        restart. Ports at which programs listen at the node's address, such as published ones, are
        left out: a redirection would take their connections."""
        taken = {each.host for one in self._containers.values() for each in one.openings}
        knows_listeners = False
        for port in sorted(ports):
            first = zlib.crc32(f"{identity}:{port}".encode())
            places = (PORTS[(first + step) % len(PORTS)] for step in range(len(PORTS)))
            for host in (place for place in places if place not in taken):
                if not knows_listeners and _is_in_use(host):
                    # Only once: the proxy may have thousands of sockets.
                    taken |= ports_heard_at(Path("/proc/net"), self._address)
                    knows_listeners = True
                if host not in taken:
                    taken.add(host)
                    yield Opening(address, port, host)
                    break

    def _bound(self, opening: Opening) -> BoundPort:
        if self._is_local:
            return BoundPort(container=opening.port, host=opening.port, address=opening.address)
        return BoundPort(container=opening.port, host=opening.host, address=self._address)


def _is_in_use(port: int) -> bool:
    """Whether a socket has the port at some address. It may be an outgoing connection, which ends
    soon."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("", port))
        except OSError as error:
            return error.errno == errno.EADDRINUSE
    return False


def chain_of(owner: Owner) -> str:
    """The name of a node's chain: several nodes may share a machine."""
    return f"ORB-{hashlib.sha256(owner.label.encode()).hexdigest()[:8]}"


def _count(text: str, chain: str) -> int:
    """The number of rules in the agent's chains, and of those that jump to them."""
    return sum(
        line.startswith("-A") and (f" {chain} " in f"{line} " or f" {chain}-BACK " in f"{line} ")
        for line in text.splitlines()
    )


def rules(chain: str, address: str, openings: Iterable[Opening]) -> str:
    """The chains in the format of `iptables-restore`. The source address becomes that of the
    container's own node, because some containers have no other route, and some have several."""
    found = list(openings)
    lead = [
        f"-A {chain} -d {address}/32 -p tcp --dport {each.host}"
        f" -j DNAT --to-destination {each.address}:{each.port}"
        for each in found
    ]
    led = [f"-d {each.address}/32 -p tcp --dport {each.port}" for each in found]
    # Connections to the address of a service keep their source: it leads back to the caller.
    via = f"-m conntrack --ctstate DNAT --ctorigdst {address}"
    led = [f"{words} {via}" for words in dict.fromkeys(led)]
    lines = [
        "*nat",
        f":{chain} - [0:0]",
        f":{chain}-BACK - [0:0]",
        *lead,
        *(f"-A {chain}-BACK {words} -j MASQUERADE" for words in led),
        "COMMIT",
        "*filter",
        f":{chain} - [0:0]",
        *(f"-A {chain} {words} -j ACCEPT" for words in led),
        "COMMIT",
    ]
    return "\n".join(lines) + "\n"
