"""Lists containers on networks that Orb does not connect between nodes, for the leader: `macvlan`,
`ipvlan`, and bridges that the engine closes. A manifest does not tell the kind of an `external`
network, and only the leader sees all nodes."""

import asyncio
import contextlib
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, Final, NamedTuple

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_REPLICA
from agent.runtime.containers.cluster_networks import ClusterNetworks, Network
from agent.runtime.containers.past_the_node import PAST_THE_NODE
from agent.runtime.containers.tasks import read_replica
from agent.runtime.docker_endpoints import networks_of
from orb.work import UNCONNECTED_MAX, LanAddress, ShutIn

ROUTES: Final = Path("/proc/net/route")
ROUTES_BYTES_MAX: Final = 1 << 20
"""Nothing is said of a node with more routes, such as a BGP router: it may reach any container."""

Container = Mapping[str, Any]
"""A container as the engine lists it."""


class _Route(NamedTuple):
    interface: str
    start: int
    mask: int
    has_gateway: bool


class UnconnectedNetworks:
    """Knows the kinds of the networks of the listed containers."""

    def __init__(self, networks: ClusterNetworks, routes: Path = ROUTES) -> None:
        self._networks = networks
        self._routes = routes
        self._parents: dict[str, str] = {}
        """The interface of the node by the ID of the network; empty: it leads to no LAN."""
        self._closed: set[str] = set()
        """The IDs of the bridges that the engine treats as internal."""

    async def of(
        self, containers: Collection[Container]
    ) -> tuple[tuple[LanAddress, ...], tuple[ShutIn, ...]]:
        """The addresses on LANs and the closed bridges of those that run."""
        running = [one for one in containers if one["State"] == "running"]
        await self._learn({on["NetworkID"] for one in running for on in _endpoints(one).values()})
        is_asked = any(map(self._is_only_on_lan, running))
        routes = await asyncio.to_thread(_read_routes, self._routes) if is_asked else None
        found = (each for one in running for each in self._addresses(one, routes))
        addresses = sorted(found, key=lambda one: (one.address, one.replica))
        shut_in = sorted({each for one in running for each in self._shut_in(one)})
        return tuple(addresses[:UNCONNECTED_MAX]), tuple(shut_in[:UNCONNECTED_MAX])

    async def _learn(self, identities: set[str]) -> None:
        self._parents = {key: one for key, one in self._parents.items() if key in identities}
        self._closed &= identities
        if missing := sorted(one for one in identities if one not in self._parents):
            with contextlib.suppress(RuntimeFailure):  # a report must not hide the containers
                for one in await self._networks.with_ids(missing):
                    self._parents[one["Id"]] = _parent_of(one)
                    if one.get("Internal") and one.get("Driver") == "bridge":
                        self._closed.add(one["Id"])

    def _shut_in(self, container: Container) -> Iterator[ShutIn]:
        replica = read_replica(container["Labels"].get(LABEL_REPLICA, ""))
        for name, on in _endpoints(container).items():
            if replica and on["NetworkID"] in self._closed:
                yield ShutIn(replica=replica, network=name)

    def _is_only_on_lan(self, container: Container) -> bool:
        there = _endpoints(container).values()
        return bool(there) and all(self._parents.get(on["NetworkID"]) for on in there)

    def _addresses(
        self, container: Container, routes: Sequence[_Route] | None
    ) -> Iterator[LanAddress]:
        replica = read_replica(container["Labels"].get(LABEL_REPLICA, ""))
        lacks_bridge, there = self._is_only_on_lan(container), _endpoints(container)
        is_cut_off = lacks_bridge and not any(
            _may_reach(routes, IPv4Address(on["IPAddress"]), self._parents[on["NetworkID"]])
            for on in there.values()
        )
        for name, on in there.items():
            if replica and self._parents.get(on["NetworkID"]):
                for address in filter(None, (on["IPAddress"], on.get("GlobalIPv6Address"))):
                    yield LanAddress(
                        replica=replica,
                        network=name,
                        address=address,
                        lacks_bridge=lacks_bridge,
                        is_cut_off=is_cut_off,
                    )


def _endpoints(container: Container) -> Mapping[str, Any]:
    there = networks_of(container)
    return {name: on for name, on in there.items() if on.get("IPAddress")}


def _parent_of(network: Network) -> str:
    """Without a `parent`, the engine creates an interface that leads nowhere."""
    options = network.get("Options") or {}
    return str(options.get("parent", "")) if network.get("Driver") in PAST_THE_NODE else ""


def _may_reach(routes: Sequence[_Route] | None, address: IPv4Address, parent: str) -> bool:
    """A node does not reach a container through the parent interface, but perhaps through a router
    or through another interface on the LAN."""
    if routes is None:
        return True
    fitting = (one for one in routes if int(address) & one.mask == one.start)
    best = max(fitting, key=lambda one: one.mask, default=None)
    return best is not None and (best.has_gateway or best.interface != parent)


def _read_routes(path: Path) -> Sequence[_Route] | None:
    """The main table, where the preferred of equal routes is first; None: unknown."""
    with contextlib.suppress(OSError, ValueError, IndexError), path.open() as file:
        text = file.read(ROUTES_BYTES_MAX)
        if len(text) < ROUTES_BYTES_MAX:
            return [
                _Route(words[0], _number(words[1]), _number(words[7]), bool(_number(words[2])))
                for words in map(str.split, text.splitlines()[1:])
            ]
    return None


def _number(text: str) -> int:
    """An address, which the kernel prints in the byte order of the machine."""
    return int.from_bytes(bytes.fromhex(text), sys.byteorder)
