"""Checks that the firewall still has the rules of the agent and of the Docker Engine.

Other programs delete them: a reload of firewalld or ufw, or an `iptables-restore`. The agent
restores its own rules, both those that close networks and those that open ports. The engine
restores its rules only at its next start. The same holds for the forwarding of packets, which
`sysctl --system` turns off on hardened machines.
"""

import asyncio
import contextlib
import errno
import fcntl
import socket
import struct
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Protocol

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.host_binding import (
    EVERYWHERE,
    network_ids,
    wider_external_ports,
    wider_ports,
)
from agent.runtime.containers.ingress_ports import Routes
from agent.runtime.containers.other_firewalls import OtherFirewalls
from agent.runtime.containers.subnets import is_ipv4
from agent.runtime.docker_endpoints import networks_of
from agent.runtime.firewall import FORWARDING, redirections
from orb.bridge_options import (
    BRIDGE_NAME,
    GATEWAY_MODE,
    MASQUERADE,
    NO_ADDRESS,
    ROUTED,
    is_off,
    is_on,
)
from orb.logs import Logger

CHECK_SECONDS: Final = 10.0
"""Between two checks."""
MISSES_MAX: Final = 1
"""Consecutive checks with missing engine rules before this is reported: an engine that is starting
has not added all of them."""
REMEDY: Final = "restart the engine: `systemctl restart docker`"
APART: Final = (
    "the Docker Engine keeps its rules in nftables, which closes ports of containers that neither "
    "manifest nor image names to other nodes; set `firewall-backend` to `iptables` in daemon.json"
)
NOT_FORWARDED: Final = (
    "the kernel forwards no packets, so containers and other machines do not reach each other; run "
    "`sysctl net.ipv4.ip_forward=1`, and correct the file in /etc/sysctl.d that sets it to 0"
)
OUTDATED: Final = (
    "the firewall has outdated rules of the Docker Engine, as after `netfilter-persistent reload`: "
    "ports lead to the wrong container or to none"
)
IP_FORWARD: Final = Path("/proc/sys/net/ipv4/ip_forward")
CARDS: Final = Path("/sys/class/net")
_SIOCGIFADDR: Final = 0x8915

Listed = Mapping[str, Any]
"""A container or a network, as the engine lists it."""

log = Logger("firewall")


class InternalNetworks(Protocol):
    """Restores the rules that close internal networks."""

    async def listed(self) -> Sequence[Mapping[str, Any]]:
        """The networks of the cluster on this engine. Raises RuntimeFailure."""
        ...

    async def close(self, networks: Iterable[Mapping[str, Any]], saved: str) -> None:
        """Close the internal ones if *saved* lacks the rule. Raises RuntimeFailure."""
        ...

    async def backend(self) -> str:
        """The firewall backend of the engine; empty: unknown. Raises RuntimeFailure."""
        ...


class OpenPorts(Protocol):
    """Restores the rules that open ports of containers."""

    def check(self, saved: str) -> None:
        """Schedule a repair if *saved* lacks some of the rules."""
        ...


class FirewallReader(Protocol):
    """Reads the firewall."""

    async def saved(self) -> str:
        """All its rules, as `iptables-save` writes them. Raises RuntimeFailure."""
        ...


@dataclass(frozen=True, slots=True)
class Bridge:
    """A network whose containers reach other machines."""

    interface: str
    subnets: tuple[str, ...]
    """Those that need the engine's rules for it. The container network has its own rules."""
    needs_address: bool
    """Whether the engine gives it an IPv4 address, which is the gateway of its containers."""


def lacks_address(interface: str) -> bool:
    """Whether the interface exists and has no IPv4 address."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            fcntl.ioctl(probe, _SIOCGIFADDR, struct.pack("40s", interface.encode()))
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False


class Rules:
    """Checks the firewall rules of one machine."""

    def __init__(
        self,
        firewall: FirewallReader,
        networks: InternalNetworks,
        openings: OpenPorts | None,
        others: OtherFirewalls | None = None,
        cards: Path = CARDS,
        ip_forward: Path = IP_FORWARD,
    ) -> None:
        self._firewall = firewall
        self._networks = networks
        self._openings = openings
        self._others = others
        self._cards = cards
        self._ip_forward = ip_forward
        self._checked_at = -CHECK_SECONDS
        self._misses = 0
        self._has_seen_engine = False
        self._misled = frozenset[str]()
        """The containers whose ports led elsewhere at the last check."""
        self._trouble = ""
        """The problem with the engine's rules."""
        self.with_ids: Callable[[Sequence[str]], Awaitable[Sequence[Listed]]] | None = None
        """Reads networks that are not the cluster's. Raises RuntimeFailure."""
        self.wider = ""
        """A port that is open to more machines than its network says. That may be meant, so it
        must not hide a problem."""

    @property
    def trouble(self) -> str:
        """The worst problem, and the remedy; empty if there is none."""
        return self._trouble or (self._others.trouble if self._others else "")

    async def check(
        self,
        containers: Collection[Listed] = (),
        tasks: Iterable[Running] = (),
        routes: Routes = lambda _: None,
    ) -> None:
        """Check the rules, unless that was done recently, and restore the agent's. *tasks*: those
        that the engine has just shown. While it removes the rules of an ended container, which
        takes minutes for many ports, it lists it as running but does not show it."""
        now = asyncio.get_running_loop().time()
        if now - self._checked_at < CHECK_SECONDS:
            return
        self._checked_at = now
        try:
            saved = await self._firewall.saved()
            networks = await self._networks.listed()
            if self._openings:
                self._openings.check(saved)
            await self._networks.close(networks, saved)
            external = await self._external(containers, networks)
            is_nftables = ":DOCKER " not in saved and await self._networks.backend() == "nftables"
        except RuntimeFailure as failure:
            log.warning("the rules of the firewall cannot be checked", why=failure)
            return
        if is_nftables:
            self._set_trouble(APART)
            return
        bridges = [one for one in bridges_in(networks) if (self._cards / one.interface).exists()]
        lack = next(self._missing_rules(saved, bridges), "") or self._bridge_down(bridges)
        plain = {one["Id"]: one for one in on_bridges(containers, networks, self._cards)}
        asked = [task for task in tasks if task.running and task.container_id in plain]
        self.wider = min(wider_ports(containers, networks, routes), default="") or min(
            wider_external_ports(containers, external, routes, saved), default=""
        )
        needs_engine = any(one.subnets for one in bridges)
        if self._others:
            needs_way_out = needs_engine and not self._has_seen_engine
            await self._others.check(saved, asked, needs_way_out=needs_way_out)
        running = (plain[task.container_id] for task in asked)
        found = misled(saved, running) if self._has_seen_engine else ()
        before, self._misled = self._misled, frozenset(found)
        if not lack and needs_engine and _is_zero(self._ip_forward):
            self._set_trouble(NOT_FORWARDED)
        elif not lack and before & self._misled:  # at one check, it may just have ended
            self._set_trouble(f"{OUTDATED}; {REMEDY}")
        else:
            self._report_after_repetition(lack)

    async def _external(
        self, containers: Iterable[Listed], own: Iterable[Listed]
    ) -> Sequence[Listed]:
        """The other networks of the containers. Raises RuntimeFailure."""
        used = {identity for one in containers for identity in network_ids(one) if identity}
        others = sorted(used.difference(one.get("Id") for one in own))
        return await self.with_ids(others) if others and self.with_ids else ()

    def _missing_rules(self, saved: str, bridges: Sequence[Bridge]) -> Iterator[str]:
        """Missing rules of the engine; none if it was configured to leave the firewall alone."""
        has_chains = any(
            line.startswith(":DOCKER") and not line.startswith(f":{FORWARDING} ")
            for line in saved.splitlines()
        )
        self._has_seen_engine |= has_chains
        if self._has_seen_engine:
            yield from (f"{lack}; {REMEDY}" for lack in lacking(saved, bridges))

    def _bridge_down(self, bridges: Sequence[Bridge]) -> str:
        for one in bridges:
            if _is_zero(self._cards / one.interface / "flags"):
                return f"the bridge {one.interface} is down: its containers reach nothing; {REMEDY}"
            if one.needs_address and lacks_address(one.interface):
                return (
                    f"the bridge {one.interface} has lost its address, as after `nmcli networking "
                    "off`: its containers are cut off; reboot the machine: with `live-restore`, a "
                    "restart of the engine does not connect them again"
                )
        return ""

    def _report_after_repetition(self, lack: str) -> None:
        self._misses = self._misses + 1 if lack else 0
        self._set_trouble(lack if self._misses > MISSES_MAX else "")

    def _set_trouble(self, trouble: str) -> None:
        if trouble and trouble != self._trouble:
            log.warning(trouble)
        elif self._trouble and not trouble:
            log.info("the firewall and the kernel pass the packets of containers again")
        self._trouble = trouble


def _is_zero(setting: Path) -> bool:
    """Whether the lowest bit of a number of the kernel is 0; of an interface's flags, it is UP."""
    with contextlib.suppress(OSError, ValueError):
        return not int(setting.read_text(), 0) & 1
    return False


def bridges_in(networks: Iterable[Mapping[str, Any]]) -> Iterator[Bridge]:
    """Those of the engine's networks that lead outside over IPv4."""
    for network in networks:
        options = network.get("Options") or {}
        interface = options.get(BRIDGE_NAME, "")
        is_open = not network.get("Internal") and network.get("EnableIPv4", True)
        has_nat = options.get(GATEWAY_MODE) != ROUTED and not is_off(options, MASQUERADE)
        if network.get("Driver") == "bridge" and interface and is_open:
            pools = (network.get("IPAM") or {}).get("Config") or ()
            subnets = tuple(str(one["Subnet"]) for one in pools if is_ipv4(one.get("Subnet", "")))
            needs_address = bool(subnets) and not is_on(options, NO_ADDRESS)
            yield Bridge(interface, subnets if has_nat else (), needs_address)


def on_bridges(
    containers: Iterable[Listed], networks: Iterable[Listed], cards: Path
) -> Iterator[Listed]:
    """The running containers whose networks are all bridges of this machine that the engine does
    not close. Others may use addresses and routes that the agent does not know."""
    names = ((one, (one.get("Options") or {}).get(BRIDGE_NAME)) for one in networks)
    here = (one for one, name in names if name and (cards / name).exists())
    usual = {one.get("Id") for one in here if not one.get("Internal")}
    for container in containers:
        own = set(network_ids(container))
        if container["State"] == "running" and own and own <= usual:
            yield container


def misled(saved: str, containers: Iterable[Listed]) -> Iterator[str]:
    """The IDs of containers with a published port that the engine's rules do not lead to them."""
    led = redirections(saved, "DOCKER")
    for container in containers:
        addresses = [one["IPAddress"] for one in networks_of(container).values()]
        for port in container.get("Ports") or ():
            if port.get("PublicPort") and "." in (at := port.get("IP", "")):
                place = ("" if at == EVERYWHERE else at, port["Type"], port["PublicPort"])
                if led.get(place) not in {f"{one}:{port['PrivatePort']}" for one in addresses}:
                    yield container["Id"]


def lacking(saved: str, bridges: Iterable[Bridge]) -> Iterator[str]:
    """What containers cannot do because rules of the engine are missing."""
    lines = saved.splitlines()
    engine_jumps = [line for line in lines if line.startswith("-A") and " -j DOCKER" in line]
    if not any(line.startswith("-A PREROUTING") for line in engine_jumps):
        yield "the firewall lacks rules of the Docker Engine: published ports do not work"
    passing = [line for line in engine_jumps if line.startswith("-A FORWARD")]
    if all(line.endswith(f" -j {FORWARDING}") for line in passing):
        yield (
            "the firewall lacks rules of the Docker Engine: containers may have no outside "
            "connections"
        )
    led = [line for line in lines if line.startswith("-A POSTROUTING") and "MASQUERADE" in line]
    for bridge in bridges:
        for subnet in bridge.subnets:
            if not any(f"-s {subnet} " in line for line in led):
                yield (
                    "the firewall lacks rules of the Docker Engine: containers on "
                    f"{subnet} reach no other machine"
                )
