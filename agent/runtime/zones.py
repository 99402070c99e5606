"""Tracks this engine's networks that are part of the cluster's container network, and their
containers, for the other nodes."""

import contextlib
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.docker_endpoints import gateway_rank, networks_of
from orb.bridge_options import GATEWAY_MODE, MASQUERADE, is_usual
from orb.container import NetworkSpec
from orb.ids import ReplicaKey, TaskId
from orb.work import BoundPort, LanAddress, ShutIn

SHORT_ID_LENGTH: Final = 12
LABEL_ZONE: Final = "orb.zone"
"""The cluster-wide name of a network that is part of it."""
ALONE: Final = "~"
"""The prefix of networks that are older than the container network: they exist on this node only,
and their containers reach all services, as before."""
LABEL_INTERNAL: Final = "orb.internal"
"""Marks such a network if its containers reach nothing outside."""
LABEL_NODE: Final = "orb.node"
"""The node of such a network. Nodes that share an engine have networks of their own, so that each
container gets an address from a block of its node."""
MTU: Final = "com.docker.network.driver.mtu"
IPV6_MTU_MIN: Final = 1280
"""RFC 8200: an interface with a smaller MTU has no IPv6, so its container does not start."""
IN_NFTABLES: Final = (
    "the Docker Engine keeps its rules in nftables, where it drops packets between networks: set "
    "`firewall-backend` to `iptables` in daemon.json"
)
HIDDEN: Final = (
    "other nodes and published ports do not reach it: the Docker Engine forwards no IPv6 to it. "
    "Set `userland-proxy` to `true` in daemon.json, or an IPv4 `address` for the agent"
)
_LABELS: Final = (LABEL_ZONE, LABEL_INTERNAL, LABEL_NODE)


@dataclass(frozen=True, slots=True)
class OnZone:
    """A container on such a network."""

    replica: ReplicaKey
    address: str
    task: TaskId
    others: tuple[str, ...] = ()
    """Its addresses on other networks of any kind; known only on its own node."""
    short_id: str = ""
    """The start of its ID, which is its default host name; set only on its own node."""


@dataclass(frozen=True, slots=True)
class Zone:
    """A network of an app, as far as it is on this engine."""

    name: str
    subnets: tuple[str, ...]
    is_internal: bool = False
    containers: tuple[OnZone, ...] = ()
    open_subnets: tuple[str, ...] = ()
    """The subnets of an internal one whose containers have not asked for that: they belong to
    another app that shares it, or to another release."""


def _hidden_ports(inspected: Mapping[str, Any], running: Running) -> Iterator[BoundPort]:
    """The ports that the engine should have published at an IPv6 address. Without its
    `userland-proxy` it does not, and reports no error."""
    known = {(port.container, port.protocol) for port in running.ports}
    for key, places in (inspected["HostConfig"].get("PortBindings") or {}).items():
        number, _, protocol = key.partition("/")
        is_asked = any(":" in place.get("HostIp", "") for place in places or ())
        if is_asked and (int(number), protocol) not in known:
            yield BoundPort(container=int(number), host=int(number), address="", protocol=protocol)


async def _nothing() -> str:
    return "the container network is off"


async def _no_look() -> None:
    """Do nothing: there is no engine."""


class Zones:
    """Passes networks and containers from the runtime to the container network."""

    def __init__(self) -> None:
        self.is_on = False
        """Whether new networks of apps become part of it."""
        self.obstacle = ""
        """Why this engine's networks cannot be part of it; empty: they can."""
        self.node = ""
        """The name of the node."""
        self.ranges: tuple[str, ...] = ()
        """The addresses of the container network on all nodes."""
        self.mtu = 0
        """The MTU of their interfaces; 0: the default."""
        self.changed: Callable[[], None] = lambda: None
        self.guard: Callable[[], Awaitable[str]] = _nothing
        """Waits until the firewall knows all networks on this engine. Returns an error if it does
        not."""
        self.decided: Callable[[], Awaitable[None]] = _no_look
        """Waits until `is_on` is known, up to a time limit."""
        self.look: Callable[[], Awaitable[None]] = _no_look
        """Reads all networks of this engine. Raises RuntimeFailure."""
        self.list_tasks: Callable[[], Awaitable[None]] = _no_look
        """Reads the containers of this engine, unless they are known or it does not answer."""
        self._networks: dict[str, Zone] = {}
        """The networks by the engine's ID."""
        self._containers: dict[str, tuple[OnZone, ...]] = {}
        self.tasks: tuple[OnZone, ...] | None = None
        """The containers on networks of any kind, once for each; None: not yet listed."""
        self.lan_addresses: tuple[LanAddress, ...] = ()
        """The addresses of containers on networks that lead past the node."""
        self.shut_in: tuple[ShutIn, ...] = ()
        """The containers on bridges that lead to no other node."""

    @property
    def here(self) -> tuple[Zone, ...]:
        """All networks; the parts of one network are combined."""
        found: dict[str, Zone] = {}
        internal = {one.name for one in self._networks.values() if one.is_internal}
        for identity, one in self._networks.items():
            known = found.get(one.name, Zone(one.name, ()))
            is_open = one.name in internal and not one.is_internal
            found[one.name] = Zone(
                one.name,
                (*known.subnets, *one.subnets),
                one.name in internal,
                (*known.containers, *self._containers.get(identity, ())),
                (*known.open_subnets, *(one.subnets if is_open else ())),
            )
        return tuple(found[name] for name in sorted(found))

    async def look_if_possible(self) -> None:
        """Keep the known networks if the engine does not answer. Containers can outlive it, and
        still need routes to new blocks and tasks."""
        with contextlib.suppress(RuntimeFailure):
            await self.look()

    async def is_used(self) -> bool:
        """Whether containers run on a network that is part of it. They need its firewall: the
        engine neither protects them nor leads them outside."""
        with contextlib.suppress(RuntimeFailure):
            await self.look()
            await self.list_tasks()
        return any(one.containers and not one.name.startswith(ALONE) for one in self.here)

    def knows(self, identity: str) -> bool:
        """Whether the engine's network is known."""
        return identity in self._networks

    def reached(self, inspected: Mapping[str, Any], running: Running) -> Running:
        """The task of an inspected container. Its ports get the container's address if other nodes
        reach it directly on all its networks: answers may leave through any of them. Only then the
        ports that the engine has not published can be used."""
        there = sorted(networks_of(inspected).items())
        there.sort(key=lambda each: gateway_rank(each[1]))  # UDP answers leave by the default route
        own = [one["IPAddress"] for _, one in there if self._is_shared(one["NetworkID"])]
        hidden = tuple(_hidden_ports(inspected, running)) if running.running else ()
        if not own or len(own) < len(there):
            return replace(running, remark=HIDDEN) if hidden and not running.remark else running
        here = (replace(port, address=own[0]) for port in hidden)
        ports = tuple(replace(port, direct=own[0]) for port in (*running.ports, *here))
        return replace(running, ports=ports)

    def _is_shared(self, identity: str) -> bool:
        zone = self._networks.get(identity)
        return self.is_on and zone is not None and not zone.name.startswith(ALONE)

    def take_backend(self, name: str) -> None:
        """Note with what the engine changes the firewall."""
        self.obstacle = IN_NFTABLES if name == "nftables" else ""

    def take_network(self, identity: str, labels: Mapping[str, str], subnets: list[str]) -> None:
        """Add a network."""
        name = labels.get(LABEL_ZONE, f"{ALONE}{identity}")
        zone = Zone(name, tuple(subnets), LABEL_INTERNAL in labels)
        if self._networks.get(identity) != zone:
            self._networks[identity] = zone
            self.changed()

    def keep(self, identities: Iterable[str]) -> None:
        """Drop all other networks."""
        kept = set(identities)
        if gone := [one for one in self._networks if one not in kept]:
            for one in gone:
                del self._networks[one]
            self.changed()

    def take_containers(
        self, containers: Iterable[tuple[ReplicaKey, TaskId, Mapping[str, Any]]]
    ) -> None:
        """Replace the containers by these running ones, as the engine lists them."""
        found: dict[str, list[OnZone]] = {}
        for replica, task, container in containers:
            networks = networks_of(container).values()
            addresses = {network["IPAddress"] for network in networks} - {""}
            short_id = container.get("Id", "")[:SHORT_ID_LENGTH]
            for network in networks:
                if address := network["IPAddress"]:
                    others = tuple(sorted(addresses - {address}))
                    on = OnZone(replica, address, task, others, short_id)
                    found.setdefault(network["NetworkID"], []).append(on)
        now = {
            identity: tuple(sorted(each, key=lambda one: (one.replica, one.address)))
            for identity, each in found.items()
        }
        if now != self._containers or self.tasks is None:
            self._containers = now
            self.tasks = tuple(one for each in now.values() for one in each)
            self.changed()


def zone_name(environment: str, app: str, spec: NetworkSpec) -> str:
    """The cluster-wide name of a network of an app."""
    return f"/{spec.outside}" if spec.outside else f"{environment}/{app}/{spec.name}"


def in_zone(zones: Zones, environment: str, app: str, spec: NetworkSpec) -> NetworkSpec:
    """The settings of a new network. The zone label is added if it becomes part of the container
    network; a manifest cannot set that label."""
    labels = {key: text for key, text in spec.labels.items() if key not in _LABELS}
    if zones.is_on and is_usual(spec):
        labels[LABEL_ZONE] = zone_name(environment, app, spec)
        labels[LABEL_NODE] = zones.node
        if spec.internal:
            labels[LABEL_INTERNAL] = "yes"
    return spec if labels == spec.labels else replace(spec, labels=labels)


def options_in_zone(spec: NetworkSpec, mtu: int) -> dict[str, str]:
    """The engine's options for such a network: it forwards all packets, because the cluster's
    firewall has already filtered them."""
    if LABEL_ZONE not in spec.labels:
        return {}
    options = {GATEWAY_MODE: "nat-unprotected", MASQUERADE: "false"}
    return {**options, **({MTU: str(_mtu_for(spec, mtu))} if mtu else {})}


def _mtu_for(spec: NetworkSpec, tunnel: int) -> int:
    """That of the tunnel, or a smaller one of the manifest: the way to the outside may need it."""
    largest = max(tunnel, IPV6_MTU_MIN) if spec.enable_ipv6 else tunnel
    with contextlib.suppress(ValueError):
        if 0 < (asked := int(spec.driver_opts.get(MTU, "0"))) < largest:
            return asked
    return largest
