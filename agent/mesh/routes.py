"""Sets up the network interface and the routes to containers on other machines.

Both are derived from the plan and compared with the current state.
"""

import contextlib
import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address
from typing import Any, Final

from agent.mesh import wireguard
from agent.mesh.commands import Commands, MeshFailure, parsed
from agent.mesh.plan import MTU_MIN, NO_SERVICES, Peer, Plan, Way
from agent.mesh.port import Port, taking
from agent.mesh.table import card_name
from orb.address_blocks import blocks_with

KINDS: Final = {Way.WIREGUARD: ("wireguard", "tun"), Way.VXLAN: ("vxlan",), Way.ROUTES: ()}
"""The interface types of each way, as `ip` names them. A `tun` belongs to `wireguard-go`."""
OVERHEAD: Final = {Way.WIREGUARD: 80, Way.VXLAN: 70, Way.ROUTES: 0}
"""The bytes that the tunnel adds to a packet over IPv6, the larger case."""
MTU_USUAL: Final = 1500
LOOPBACK: Final = "lo"
NETWORK_IDS: Final = 1 << 24
"""The VXLAN network identifiers."""
_IP_MTU: Final = 14
_IPV6_MTU: Final = 24
"""Options of a connected socket, from Linux' `in.h` and `in6.h`."""

PROTOCOL: Final = "79"
"""Marks routes as ours: `ip route show proto 79`."""
UNREACHABLE: Final = "unreachable"
_SHOW: Final = ("ip", "-j", "-4", "route", "show")


async def have_card(plan: Plan, port: Port, commands: Commands) -> str:
    """Ensure that the interface is up; return its name, empty if the plan needs none. Raises
    MeshFailure."""
    card = card_name(plan.cluster)
    there = await shown(card, commands)
    is_replaced = bool(there) and not (plan.has_tunnel and _kind(there) in KINDS[plan.way])
    if is_replaced:
        await commands.run("ip", "link", "del", card)  # the way has changed
        there = {}
    if not plan.has_tunnel:
        return ""
    if not there:
        make = _make_vxlan(plan, card, commands) if plan.way is Way.VXLAN else None
        await (make or wireguard.make_card(card, commands))
        there = await shown(card, commands)
    own = hardware_address(plan.address)
    if plan.way is Way.VXLAN and there.get("address") != own:  # the machine has a new address
        await commands.run("ip", "link", "set", card, "address", own)
    mtu = mtu_of(plan)
    if there.get("mtu") == mtu and "UP" in there.get("flags", ()):
        return card
    bring_up = ("ip", "link", "set", card, "mtu", str(mtu), "up")

    async def open_port() -> None:
        with taking(plan.port):
            await commands.run(*bring_up)

    # A VXLAN opens its port now. The `wireguard-go` of a replaced interface may still have it.
    is_opened = plan.way is Way.VXLAN and not is_replaced
    await (port.use(open_port) if is_opened else commands.run(*bring_up))
    return card


async def shown(card: str, commands: Commands) -> Mapping[str, Any]:
    """What `ip` reports of an interface; empty: it does not exist."""
    with contextlib.suppress(MeshFailure):
        said = parsed(await commands.run("ip", "-j", "-d", "link", "show", card))
        return dict(said[0])
    return {}


def _kind(there: Mapping[str, Any]) -> str:
    return str(there.get("linkinfo", {}).get("info_kind", ""))


def is_in_kernel(there: Mapping[str, Any]) -> bool:
    """Whether the kernel encrypts the traffic of the interface."""
    return _kind(there) != "tun"


async def _make_vxlan(plan: Plan, card: str, commands: Commands) -> None:
    network = str(int(plan.cluster[:8], 16) % NETWORK_IDS)
    kind = ("type", "vxlan", "id", network, "dstport", str(plan.port), "nolearning")
    await commands.run("ip", "link", "add", card, "address", hardware_address(plan.address), *kind)


async def have_address(plan: Plan, commands: Commands) -> None:
    """Give the machine its own address in the ranges, and remove any other one there."""
    found = parsed(await commands.run("ip", "-j", "-4", "addr", "show", "dev", LOOPBACK))
    there = {IPv4Address(each["local"]) for one in found for each in one.get("addr_info", ())}
    if plan.address not in there:
        await commands.run("ip", "addr", "add", f"{plan.address}/32", "dev", LOOPBACK)
    for other in sorted(there - {plan.address}):
        if any(other in network for network in plan.ranges):
            await commands.run("ip", "addr", "del", f"{other}/32", "dev", LOOPBACK)


def mtu_of(plan: Plan) -> int:
    """The largest packet size that reaches all peers without fragmentation."""
    if plan.mtu:
        return plan.mtu
    # The path to an endpoint in a block is the tunnel itself, which would shrink at each check.
    blocks = {str(block) for peer in plan.peers for block in peer.blocks}
    endpoints = sorted((peer.endpoint for peer in plan.peers if plan.has_way_to(peer)), key=_mtu_to)
    outside = (at for at in endpoints if at.version == 6 or blocks.isdisjoint(blocks_with(str(at))))
    way = next(map(_mtu_to, outside), MTU_USUAL)  # the search in blocks is slow, and ends here
    return max(MTU_MIN, way - OVERHEAD[plan.way])


def _mtu_to(endpoint: IPv4Address | IPv6Address) -> int:
    """The path MTU that the kernel knows for an address. Sends nothing."""
    is_new = isinstance(endpoint, IPv6Address)
    family = socket.AF_INET6 if is_new else socket.AF_INET
    option = (socket.IPPROTO_IPV6, _IPV6_MTU) if is_new else (socket.IPPROTO_IP, _IP_MTU)
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((str(endpoint), 9))
        return min(MTU_USUAL, probe.getsockopt(*option))
    return MTU_USUAL


@dataclass(frozen=True, slots=True)
class Route:
    """A route of the main table."""

    to: str
    type: str = "unicast"
    card: str = ""
    gateway: str = ""
    source: str = ""
    """The source address of packets that programs of this machine send there."""
    metric: int = 0
    """Of two routes with the same destination, the one with the lower metric is used."""

    def words(self) -> Iterator[str]:
        """The route as arguments of `ip route`."""
        yield from (self.type, self.to)
        if self.gateway:
            yield from ("via", self.gateway)
        if self.card:
            yield from ("dev", self.card)
        if self.card and self.gateway:
            yield "onlink"
        if self.source:
            yield from ("src", self.source)
        if self.metric:
            yield from ("metric", str(self.metric))
        yield from ("proto", PROTOCOL)


def routes(plan: Plan, card: str) -> Iterator[Route]:
    """The routes of a plan. *card* is the tunnel's interface; empty: there is none."""
    # Addresses that no network has are unreachable: they must not go to the internet or in circles.
    # A block from an older range is a range itself, and the kernel keeps only one route to it.
    peers = list(filter(plan.has_way_to, plan.peers))
    routed = {block for peer in peers for block in peer.blocks}
    for one in plan.ranges:
        if one not in routed:
            # A network may fill a block of this machine: the route to its bridge must come first.
            yield Route(str(one), UNREACHABLE, metric=1 if one in plan.blocks else 0)
    for peer in peers:
        gateway = {Way.WIREGUARD: "", Way.ROUTES: str(peer.endpoint), Way.VXLAN: str(peer.address)}
        for block in peer.blocks:
            yield Route(str(block), "unicast", card, gateway[plan.way], str(plan.address))


async def have_routes(plan: Plan, card: str, commands: Commands) -> None:
    """Apply the routes of the plan, and remove all others of ours in its ranges. Raises
    MeshFailure."""
    shown = parsed(await commands.run(*_SHOW, "proto", PROTOCOL))
    found = (_shown(each, card) for each in shown)
    there = {route for route in found if _is_in(route, plan.ranges)}
    wanted = dict.fromkeys(routes(plan, card))
    lines = [
        *(f"route del {' '.join(route.words())}" for route in there - wanted.keys()),
        *(f"route replace {' '.join(route.words())}" for route in wanted if route not in there),
    ]
    if not lines:
        return
    try:  # one unreachable peer must not prevent the routes to the others
        text = "".join(f"{line}\n" for line in lines)
        await commands.run("ip", "-4", "-force", "-batch", "-", text=text)
    except MeshFailure as failure:
        if plan.way is not Way.ROUTES:
            raise
        remedy = "plain routes need all nodes on one link: choose vxlan or wireguard"
        raise MeshFailure(f"{failure}; {remedy}") from failure


async def have_service_route(plan: Plan, commands: Commands) -> None:
    """Make the machine accept packets for services: those that the firewall does not send to a task
    go to its proxy, or are refused. Raises MeshFailure."""
    if plan.service_range == NO_SERVICES:
        return
    services = str(plan.service_range)
    if not parsed(await commands.run(*_SHOW, "table", "local", services)):
        local = ("local", services, "dev", "lo", "table", "local", "proto", PROTOCOL)
        await commands.run("ip", "-4", "route", "replace", *local)


async def drop_routes(
    networks: Sequence[IPv4Network], commands: Commands, *, but: Sequence[IPv4Network] = ()
) -> None:
    """Remove our routes into *networks*, except those into *but*. Raises MeshFailure."""
    shown = parsed(await commands.run(*_SHOW, "proto", PROTOCOL))
    there = (_shown(each, each.get("dev", "")) for each in shown)
    old = (one for one in there if _is_in(one, networks) and not _is_in(one, but))
    lines = [f"route del {' '.join(one.words())}\n" for one in old]
    if lines:
        await commands.run("ip", "-4", "-batch", "-", text="".join(lines))


async def drop_service_route(services: IPv4Network, commands: Commands) -> None:
    """Remove our route to services. Raises MeshFailure if there is none."""
    local = ("local", str(services), "dev", "lo", "table", "local", "proto", PROTOCOL)
    await commands.run("ip", "-4", "route", "del", *local)


def _shown(route: Mapping[str, Any], card: str) -> Route:
    """A route as `ip -j` shows it. The kernel finds the interface to a neighbour itself."""
    return Route(
        to=str(IPv4Network(route["dst"])),
        type=route.get("type", "unicast"),
        card=route.get("dev", "") if card or "gateway" not in route else "",
        gateway=route.get("gateway", ""),
        source=route.get("prefsrc", ""),
        metric=route.get("metric", 0),
    )


def _is_in(route: Route, networks: Sequence[IPv4Network]) -> bool:
    return any(map(IPv4Network(route.to).subnet_of, networks))


def hardware_address(address: IPv4Address) -> str:
    """The MAC address of a machine in the VXLAN, derived from its address so that peers need not
    ask."""
    return ":".join(f"{byte:02x}" for byte in (0x02, 0x4F, *address.packed))


async def have_neighbours(peers: Iterable[Peer], card: str, commands: Commands) -> None:
    """Tell the VXLAN the address of each machine. Raises MeshFailure."""
    neighbours, endpoints = {}, {}
    for peer in peers:
        neighbours[str(peer.address)] = hardware_address(peer.address)
        endpoints[hardware_address(peer.address)] = str(peer.endpoint)
    shown = parsed(await commands.run("ip", "-j", "-4", "neigh", "show", "dev", card))
    known = {each["dst"]: each.get("lladdr", "") for each in shown}
    shown = parsed(await commands.run("bridge", "-j", "fdb", "show", "dev", card))
    found = {each["mac"]: each.get("dst", "") for each in shown if each.get("dst")}
    for mac in sorted(found.keys() - endpoints.keys()):
        await commands.run("bridge", "fdb", "del", mac, "dev", card, "dst", found[mac], "self")
    batch = [
        *(f"neigh del {at} dev {card}" for at in sorted(known.keys() - neighbours.keys())),
        *(
            f"neigh replace {at} lladdr {mac} dev {card} nud permanent"
            for at, mac in neighbours.items()
            if known.get(at) != mac
        ),
    ]
    if batch:
        await commands.run("ip", "-4", "-batch", "-", text="".join(f"{line}\n" for line in batch))
    lines = [
        f"fdb replace {mac} dev {card} dst {at} self permanent\n"
        for mac, at in endpoints.items()
        if found.get(mac) != at
    ]
    if lines:
        await commands.run("bridge", "-batch", "-", text="".join(lines))
