"""Assembles the traffic of a node from its configuration, and removes it from the machine.

An agent that stops leaves its proxy and the service addresses active, because running tasks need
them. `leave` removes them when the agent is gone for good.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from pathlib import Path
from random import Random
from typing import Final

from agent.config import AgentConfig, ProxyKind, RuntimeKind
from agent.contents import Contents
from agent.mesh.commands import SystemCommands
from agent.mesh.mesh import Mesh
from agent.mesh.ownership import leave as leave_mesh
from agent.network.addresses import (
    announced_address,
    free_at,
    has_route,
    ip_of,
    is_loopback,
    own_addresses,
)
from agent.network.base import Network, NoNetwork
from agent.network.certificates import DiskCertificates
from agent.network.datagrams import Datagrams
from agent.network.kernel_ways import KernelWays
from agent.network.mesh_base import Meshing, NoMeshing
from agent.network.meshing import MeshingParts, NodeMeshing
from agent.network.node import NetworkParts, NodeNetwork
from agent.network.proxy.config import Balancers
from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.neighbours import Neighbours
from agent.network.proxy.process import HaproxyProcess
from agent.network.server_ports import ServerPorts
from agent.network.service_network import ServiceNetwork, drop_route
from agent.network.skipped_rules import SkippedRules
from agent.network.store import DiskRoutes, MeshStore
from agent.reporter import Reporter
from agent.runtime.blocks import Blocks, reached
from agent.runtime.firewall import Firewall
from agent.runtime.names import Addresses, NoCallers, Resolver
from agent.runtime.task_ports import TaskPorts
from orb.address_blocks import networks_of
from orb.clock import Clock
from orb.ids import ServiceKey
from orb.routes import Route
from orb.spec import Port

PROXY_FOLDER: Final = "proxy"
"""In the folder of the agent."""
MESH_FOLDER: Final = "mesh"
ROUTES_FILE: Final = "routes.pb"
NEIGHBOURS_FILE: Final = "taken-{}-ports.json"
NO_PROXY: Final = (
    "HAProxy is missing, is older than 2.6 or does not run, so containers here may not find "
    "services: `apt-get install haproxy`, then `orbctl restart APP -e ENV` for the apps that have "
    'started here without it; if the node needs no proxy, give its agent `proxy = "off"`'
)


@dataclass(frozen=True, slots=True)
class Made:
    """The traffic of a node, and the facts about it that the runtime needs."""

    network: Network
    services: ServiceNetwork | None
    """None: services have no addresses here."""
    contents: Contents
    """Fetches contents from the servers."""
    blocks: Blocks
    meshing: Meshing
    had_proxy: bool = False
    """An earlier agent has applied routes here."""
    task_ports: TaskPorts = field(default_factory=TaskPorts)

    def trouble(self, ip: str) -> str:
        """A problem if containers of the node at *ip* need a proxy or a program that it lacks.

        At a loopback address, as in `orbctl dev`, all containers are on one engine, whose DNS finds
        them; but not those that were created for the node's DNS.
        """
        if self.network.proxy or self.services is None or not self.services.has_containers:
            return self.meshing.trouble
        return NO_PROXY if self.had_proxy or not is_loopback(ip) else ""

    def free_at(self, ip: str, port: Port) -> tuple[str, ...]:
        """Where the node at *ip* can publish a port in host mode. `0.0.0.0` includes the addresses
        of services, so the proxy must listen at other ports there. It also includes those of other
        nodes on the loopback network. It does not include an IPv6 *ip*: if the engine publishes
        nothing there, proxies must be told another address."""
        is_apart = self.services is None or (port.published or 0) < self.services.shift
        return free_at(port, may_take_all=is_apart and "." in ip and not is_loopback(ip))

    def resolver(self) -> Resolver | None:
        """The resolver that containers use."""
        return self.services.resolver if self.services else None

    def reserved(self) -> dict[str, str]:
        """The networks that Orb routes on this machine, each with the name of its option."""
        found = dict.fromkeys(self.blocks.zones.ranges, "container-network")
        if resolver := self.resolver():
            found[resolver.network] = "service-network"
        return found

    def route(self, service: ServiceKey) -> Route | None:
        """The route of a service, if this node knows it."""
        table = self.services.table if self.services else None
        return table.routes.get(service) if table else None

    @property
    def addresses(self) -> Addresses:
        """Where tasks without DNS find services."""
        services = self.services
        return Addresses(self.network.variables, lambda: services.reach if services else "")


def make(
    config: AgentConfig,
    clock: Clock,
    reporter: Reporter,
    mark: str,
    keys: Path | None,
    ip: str = "",
) -> Made:
    """Build the node's network for the cluster *mark*. TLS keys are kept in the folder *keys*;
    None: the machine has no folder in memory. *ip* is its address, if that is known already."""
    servers = [server.host for server in config.servers]
    contents, blocks = Contents(reporter.wake.set), _blocks(servers, reporter)
    folder, log_socket = config.data / PROXY_FOLDER, f"orb-{mark}-{config.name}"
    if config.proxy is ProxyKind.OFF:
        return _without_proxy(folder, contents, blocks)
    certificates, kernel = DiskCertificates(keys, contents), KernelWays(clock, SystemCommands())
    chance = Random()  # noqa: S311 - it numbers queries to the node's own resolvers
    firewall = Firewall() if Firewall().is_ours else None
    balancers = Balancers(config.proxy_behind, config.proxy_behind_http)
    services = ServiceNetwork(mark, clock, NoCallers(), chance, servers, firewall)
    services.proxy = folder
    tcp, udp = _neighbours(config, clock, services, reporter)
    proxy = Haproxy(folder, clock, log_socket, certificates.folder, balancers, tcp)
    network = NodeNetwork(
        NetworkParts(
            proxy=proxy,
            datagrams=Datagrams(clock, neighbours=udp),
            clock=clock,
            certificates=certificates,
            store=DiskRoutes(folder / ROUTES_FILE),
            services=services,
            addresses=_published_at(config),
            log_socket=log_socket,
            wake=reporter.wake.set,
            direct=lambda: meshing.direct,
            has_route=has_route,
            servers=ServerPorts(config.servers),
            skipped=_skipped_rules(config, firewall, blocks),
            kernel=kernel,
        )
    )
    meshing = NodeMeshing(
        MeshingParts(
            name=config.name,
            cluster=mark,
            mesh=Mesh(config.data / MESH_FOLDER, mark, clock, Firewall()),
            blocks=blocks,
            clock=clock,
            endpoint=lambda: asyncio.to_thread(lambda: ip or _own_ip(config)),
            routes=services.own_table,
            servers=servers,
            wake=reporter.wake.set,
            store=MeshStore(config.data / MESH_FOLDER, mark),
            peers_changed=network.look_again,
            kernel=kernel,
        )
    )
    services.known, services.members, services.by_id = meshing.change, meshing.members, meshing.ids
    services.by_kernel = lambda: kernel.leads
    return Made(network, services, contents, blocks, meshing, (folder / ROUTES_FILE).exists())


def _blocks(servers: Sequence[str], reporter: Reporter) -> Blocks:
    """No block may hide a server, also if only the default route leads there."""
    return Blocks(reporter.wake.set, lambda: (*reached(), *map(IPv4Network, networks_of(servers))))


def _skipped_rules(config: AgentConfig, firewall: Firewall | None, blocks: Blocks) -> SkippedRules:
    own = next(iter(config.container_ranges), "")  # for a cluster without a container network
    may_have_engine = config.runtime in {RuntimeKind.AUTO, RuntimeKind.DOCKER}
    may_be_open = may_have_engine and not config.close_task_ports
    return SkippedRules(
        firewall,
        network=lambda: blocks.network or own,
        aside=asyncio.to_thread,
        task_address=(lambda: asyncio.to_thread(_own_ip, config)) if may_be_open else None,
    )


def _without_proxy(folder: Path, contents: Contents, blocks: Blocks) -> Made:
    """Ends the proxy of an earlier agent, which would keep its ports with outdated routes."""
    if folder.exists():
        HaproxyProcess(folder).kill()
    return Made(NoNetwork(), None, contents, blocks, NoMeshing())


def _neighbours(
    config: AgentConfig, clock: Clock, services: ServiceNetwork, reporter: Reporter
) -> Iterator[Neighbours]:
    """Who else has TCP ports of this machine, and who has UDP ports."""
    for protocol in ("tcp", "udp"):
        file = config.data / NEIGHBOURS_FILE.format(protocol)
        yield Neighbours(clock, file=file, table=lambda: services.table, task_of=reporter.task_of)


def _own_ip(config: AgentConfig) -> str:
    """The address at which other nodes reach this one. Raises NotFound."""
    return ip_of(announced_address(config.address, config.servers))


def _published_at(config: AgentConfig) -> Callable[[], tuple[str, ...]]:
    """The addresses of published ports: those of the configuration, else all of the machine."""
    said = config.proxy_address
    return (lambda: (said,)) if said else own_addresses


def leave(data: Path) -> None:
    """Remove what outlives the agent whose folder is *data*: its proxy, its container network and
    the service addresses."""
    with ThreadPoolExecutor(1) as thread:  # the caller may run an event loop
        thread.submit(asyncio.run, leave_mesh(data / MESH_FOLDER, Firewall())).result()
    folder = data / PROXY_FOLDER
    HaproxyProcess(folder).kill()
    table = DiskRoutes(folder / ROUTES_FILE).load()
    if table is not None:
        drop_route(table.network)
