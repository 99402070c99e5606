"""Derives the firewall table of one cluster from the plan: sets, maps, chains. Pure functions.

The table accepts and refuses packets; one rule in the engine's own firewall lets it forward the
rest. The engine protects nothing here (`gateway_mode_ipv4=nat-unprotected`, because it would drop
packets of other nodes), so the table must be in force before the first container starts. It
contains only addresses, numbers and digests.

The kernel picks a random slot of a service for each connection; a task has as many slots as its
weight needs.
"""

import hashlib
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from math import gcd
from typing import Final

from agent.mesh.plan import Backend, Plan, Way, Zone
from agent.mesh.sources import GROUPS, changing_sources

DIGITS: Final = 12
"""The length of a digest that replaces a name in the firewall: enough for millions of networks."""

ADDRESSES: Final = "type ipv4_addr"
PAIRS: Final = "type ipv4_addr . ipv4_addr"
PORTS: Final = "type ipv4_addr . inet_service"
NETWORKS: Final = "type ipv4_addr; flags interval"
VERDICTS: Final = "type ipv4_addr : verdict"
VERDICTS_OF_NETWORKS: Final = "type ipv4_addr : verdict; flags interval"
TASKS: Final = "typeof ip daddr . numgen random mod 2 : ip daddr"

OVERLAY_CARD: Final = "docker_gwbridge"
"""Containers on overlay networks leave by this bridge, with addresses that they do not list."""

SLOTS_MAX: Final = 1_000
"""Slots of one service, unless it has more tasks: weights are rounded to fit."""

Slots = Mapping[IPv4Address, Sequence[IPv4Address]]
"""The task of each slot, by the address of the service."""


@dataclass(frozen=True, slots=True)
class Holder:
    """A set of the firewall, or a map if its elements have values."""

    declaration: str
    elements: Mapping[str, str] = field(default_factory=dict)
    """Keys and values; the values of a set are empty."""

    @property
    def kind(self) -> str:
        """`set` or `map`."""
        return "map" if " : " in self.declaration else "set"


@dataclass(frozen=True, slots=True)
class Table:
    """The desired firewall table."""

    name: str
    holders: Mapping[str, Holder]
    chains: Mapping[str, tuple[str, ...]]
    """The rules of each chain."""
    slots: Mapping[IPv4Address, int]
    """The number of slots of each service."""


def table_name(cluster: str) -> str:
    """The name of the cluster's table."""
    return f"orb_{cluster[:DIGITS]}"


def card_name(cluster: str) -> str:
    """The name of the tunnel's network interface, within the kernel's limit of 15 characters."""
    return f"orbmesh-{cluster[:7]}"


def table_of(plan: Plan, before: Mapping[IPv4Address, int] | None = None) -> Table:
    """The firewall table for *plan*.

    The kernel reads the number of slots and then the slot; the table may change in between. So a
    service keeps the slots that it had *before*, filled with running tasks.
    """
    tasks = {one.address: slots(one.backends) for one in plan.services if one.by_kernel}
    counts = {address: len(found) for address, found in tasks.items() if found}
    filled = {at: max(count, (before or {}).get(at, 0)) for at, count in counts.items()}
    zones = _Zones(plan.zones)
    near = _near(plan, tasks, zones)
    # A container on several networks sends everything through its default route.
    several = {at: zones.of(each) for each in plan.joined for at in each} | dict(plan.mixed)
    holders = {
        **_fixed_sets(plan, zones),
        "direct": _set(ADDRESSES, tasks),
        "proxied": _set(
            PORTS,
            (
                f"{one.address} . {at}"
                for one in plan.services
                if one.by_kernel
                for at in one.proxied
            ),
        ),
        "self": _set(PAIRS, _to_itself(plan, _own(plan, tasks, *near.values()))),
        "task": _task_map(tasks, filled),
        **{_near_map(subnet): _task_map(found, filled) for subnet, found in near.items()},
        "count": Holder(VERDICTS, {str(at): f"goto n{count}" for at, count in counts.items()}),
        **{_reach(name): _set(NETWORKS, found) for name, found in _reached(plan, zones).items()},
        "zone": Holder(
            VERDICTS_OF_NETWORKS,
            {str(net): f"jump {_rules(each.name)}" for each in plan.zones for net in each.subnets},
        ),
        "several": Holder(
            VERDICTS, {str(at): f"jump {_rules(*names)}" for at, names in several.items() if names}
        ),
    }
    chains = {
        **{f"n{count}": _balance(count, near) for count in sorted(set(counts.values()))},
        **{_rules(each.name): (_accept(each.name),) for each in plan.zones},
        **{_rules(*names): tuple(map(_accept, names)) for names in several.values() if names},
        **_fixed_chains(plan),
    }
    return Table(table_name(plan.cluster), holders, chains, filled)


def _fixed_sets(plan: Plan, zones: _Zones) -> dict[str, Holder]:
    addresses = (plan.address, *(peer.address for peer in plan.peers))
    # A node that has lost its first block may have a subnet there. `nft` refuses what overlaps.
    machines = [address for address in addresses if zones.at(address) is None]
    subnets = [subnet for zone in plan.zones for subnet in zone.subnets]
    closed = (zone for zone in plan.zones if zone.is_internal)
    internal = [one for zone in closed for one in zone.subnets if one not in zone.open_subnets]
    balanced = (one for one in plan.services if one.by_kernel)
    held = [one.address for one in balanced if one.is_held and not slots(one.backends)]
    guests = (at for at in plan.mixed if not any(at in each for each in plan.ranges))
    starting = (f"{at} . {one.address}" for one in plan.services for at in one.starting)
    return {
        "inside": _set(NETWORKS, plan.ranges),
        "own": _set(NETWORKS, plan.blocks),
        "known": _set(NETWORKS, [*machines, *subnets]),
        "internal": _set(NETWORKS, internal),
        "guests": _set(ADDRESSES, guests),
        "free": _set(ADDRESSES, sorted(plan.free or ())),
        "listed": _set(ADDRESSES, sorted(plan.listed or ())),
        "hold": _set(ADDRESSES, held),
        "starting": _set(PAIRS, starting),
    }


def _fixed_chains(plan: Plan) -> dict[str, tuple[str, ...]]:
    """The chains that do not depend on tasks or networks."""
    services, card = plan.service_range, card_name(plan.cluster)
    # Another machine on the network could otherwise send packets in the name of a container.
    spoofed = f'ip saddr @inside iifname != "{card}" jump bridged'
    balance = f'ip daddr {services} meta iifkind "bridge" ip daddr vmap @count'
    to_proxy = "ip daddr . tcp dport @proxied"
    return {
        **_judging_chains(plan),
        "pre": (
            "type nat hook prerouting priority -105; policy accept;",
            f"ip saddr . ip daddr @starting {balance}",
            f"{to_proxy} accept",
            balance,
        ),
        "out": (
            "type nat hook output priority -105; policy accept;",
            f"{to_proxy} accept",
            f"ip daddr {services} ip daddr vmap @count",
        ),
        "post": changing_sources(plan),
        "passing": (
            "type filter hook forward priority -10; policy accept;",
            *([spoofed] if plan.way is Way.WIREGUARD else []),
            # Large packets then pass without ICMP messages, even if a network's MTU is too large.
            "ip daddr @inside tcp flags syn / syn,rst tcp option maxseg size set rt mtu",
            # The caller's kernel repeats a dropped packet after 1, 3 and 7 s.
            "ip daddr @hold drop",
            "ct state established,related accept",
            f"ip daddr {services} goto refuse",
            f"ip daddr @inside ct status dnat ct original ip daddr != {services} accept",
            "ip saddr @inside ip daddr @inside goto among",
            f"ip saddr @internal ip daddr != {GROUPS} goto refuse",
            f"ct original ip daddr {services} goto outer",
            # Published ports are open to everybody.
            "ip daddr @inside ct status dnat accept",
            # The default route of these containers is a network outside of the cluster's ranges.
            'ip saddr @guests ip daddr @inside meta iifkind "bridge" ip saddr vmap @several',
            "ip daddr @inside drop",
        ),
        "coming": (
            "type filter hook input priority -10; policy accept;",
            "ct state established,related accept",
            f"{to_proxy} ip saddr @inside goto among",
            f"{to_proxy} goto outer",
            "ip daddr @hold drop",
            "ip daddr @direct goto refuse",
            f"ip saddr @inside ip daddr {services} goto among",
            f"ip daddr {services} goto outer",
        ),
    }


def _judging_chains(plan: Plan) -> dict[str, tuple[str, ...]]:
    """The chains that refuse packets, that drop errors, and that filter packets between
    containers."""
    services = plan.service_range
    unreachable = "icmp type destination-unreachable icmp code host-unreachable"
    return {
        "refuse": (
            # A reset to a container does not pass the address translation. The kernel limits ICMP
            # errors to about one a second for each caller; further ones wait.
            "ct status dnat reject with icmp port-unreachable",
            "meta l4proto tcp reject with tcp reset",
            "reject with icmp port-unreachable",
        ),
        # A physical card has no kind, so `iifkind != "bridge"` would not match it.
        "bridged": ('meta iifkind "bridge" return', "drop"),
        "failing": (
            "type filter hook postrouting priority -10; policy accept;",
            # The task has just ended, or nobody knows its address yet. The caller's kernel repeats
            # the packet, which then reaches a task.
            f"{unreachable} ct original ip daddr {services} drop",
        ),
        "among": (
            # The other node has checked these: it knows the networks of its containers first.
            "ip saddr != @own accept",
            f"ip daddr {services.network_address + 1} accept",
            "ip saddr vmap @several",
            "ip saddr vmap @zone",
            # This node may learn of the network a moment later, and the second packet then passes.
            "ip daddr @inside ip daddr != @known drop",
            # The same for a container that has just started, which may have further networks.
            *([] if plan.listed is None else ["ip saddr != @listed drop"]),
            "goto refuse",
        ),
        "outer": ("accept",) if plan.free is None else _outer(services.network_address + 1),
    }


def _outer(resolver: IPv4Address) -> tuple[str, ...]:
    """The rules for callers of services from outside of the cluster's ranges. Programs of this
    machine pass, other machines do not. Packets are dropped instead of refused: the caller may be a
    task that has just started, perhaps with the address of another one."""
    return (
        f"ip daddr {resolver} accept",
        "ip saddr @free accept",
        "ip saddr vmap @several",
        "ip saddr @guests drop",
        f'iifname != "lo" iifname != "{OVERLAY_CARD}" drop',
    )


def _near(plan: Plan, tasks: Slots, zones: _Zones) -> dict[IPv4Network, Slots]:
    """The slots for UDP callers in each subnet of this machine, of the services where they differ.

    A UDP server answers from its address in the caller's subnet, if it has one. The kernel restores
    the address of the service only if the question went to that address too.
    """
    joined = plan.joined_here()
    found: dict[IPv4Network, dict[IPv4Address, Sequence[IPv4Address]]] = {}
    for service, each in tasks.items():
        others = ((task, at) for task in each for at in joined.get(task, ()) if at != task)
        for task, at in dict.fromkeys(others):
            if subnet := zones.subnet_at(at):
                there = found.setdefault(subnet, {})
                there[service] = [at if one == task else one for one in there.get(service, each)]
    return dict(sorted(found.items()))


def _near_map(subnet: IPv4Network) -> str:
    return f"udp_{_digest(str(subnet))}"


def _task_map(tasks: Slots, filled: Mapping[IPv4Address, int]) -> Holder:
    return Holder(
        TASKS,
        {
            f"{at} . {slot}": str(each[slot % len(each)])
            for at, each in tasks.items()
            for slot in range(filled.get(at, 0))
        },
    )


def _balance(count: int, near: Mapping[IPv4Network, Slots]) -> tuple[str, ...]:
    """The rules for services with so many slots. One that is not in a map goes on to the next."""
    pick = f"dnat to ip daddr . numgen random mod {count} map"
    subnets = (subnet for subnet, tasks in near.items() if count in map(len, tasks.values()))
    return (
        *(f"meta l4proto udp ip saddr {one} {pick} @{_near_map(one)}" for one in subnets),
        f"{pick} @task",
    )


def _accept(zone: str) -> str:
    return f"ct original ip daddr @{_reach(zone)} accept"


def _reach(zone: str) -> str:
    """The set of addresses that containers of a network reach."""
    return f"z_{_digest(zone)}"


def _rules(*zones: str) -> str:
    """The chain for callers on these networks."""
    return f"in_{_digest(*zones)}"


def _digest(*names: str) -> str:
    """A digest of a network's name. The name may be any text and must not get into firewall
    rules."""
    return hashlib.sha256("\0".join(names).encode()).hexdigest()[:DIGITS]


def _set(declaration: str, elements: Iterable[object]) -> Holder:
    return Holder(declaration, dict.fromkeys(map(str, elements), ""))


def _own(plan: Plan, *tasks: Slots) -> Iterator[IPv4Address]:
    """Those of *tasks* that run on this machine."""
    found = dict.fromkeys(address for one in tasks for each in one.values() for address in each)
    return (address for address in found if any(address in block for block in plan.blocks))


def _to_itself(plan: Plan, tasks: Iterable[IPv4Address]) -> Iterator[str]:
    """The sources and destinations of calls that return to their container. It calls from the
    address of its default route, and its service may lead to another one."""
    joined = plan.joined_here()
    return (f"{source} . {task}" for task in tasks for source in joined.get(task, (task,)))


def _reached(plan: Plan, zones: _Zones) -> dict[str, list[object]]:
    """What containers of each network reach: its subnets, the other addresses of its containers,
    and its services."""
    found: dict[str, list[object]] = {zone.name: list(zone.subnets) for zone in plan.zones}
    for name in (name for names in plan.mixed.values() for name in names):
        found.setdefault(name, [])
    for addresses in plan.joined:
        for name in zones.of(addresses):
            found[name] += (address for address in addresses if zones.at(address) != name)
    for service in plan.services:
        for name in service.zones:
            found.get(name, []).append(service.address)
    return found


class _Zones:
    """Finds the network of an address."""

    def __init__(self, zones: Iterable[Zone]) -> None:
        found = sorted((subnet, zone.name) for zone in zones for subnet in zone.subnets)
        self._subnets = found
        self._starts = [subnet.network_address for subnet, _ in found]

    def at(self, address: IPv4Address) -> str | None:
        """The name of the network with this address; None: there is none."""
        return self._find(address)[1]

    def subnet_at(self, address: IPv4Address) -> IPv4Network | None:
        """The subnet with this address; None: there is none."""
        return self._find(address)[0]

    def _find(self, address: IPv4Address) -> tuple[IPv4Network, str] | tuple[None, None]:
        place = bisect_right(self._starts, address) - 1
        if place < 0 or address not in self._subnets[place][0]:
            return None, None
        return self._subnets[place]

    def of(self, addresses: Iterable[IPv4Address]) -> tuple[str, ...]:
        """The names of a container's networks, each once, in order."""
        return tuple(sorted({name for at in addresses if (name := self.at(at)) is not None}))


def slots(backends: Sequence[Backend]) -> tuple[IPv4Address, ...]:
    """The task of each slot, in a stable order."""
    open_ones = sorted((one.address, one.weight) for one in backends if one.weight > 0)
    if not open_ones:
        return ()
    unit = gcd(*(weight for _, weight in open_ones))
    total = sum(weight // unit for _, weight in open_ones)
    scale = min(1.0, SLOTS_MAX / total)
    return tuple(
        address
        for address, weight in open_ones
        for _ in range(max(1, round(weight // unit * scale)))
    )
