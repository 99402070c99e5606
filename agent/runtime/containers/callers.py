"""Lets containers ask the DNS of their node, and finds the one that asks by its address."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_network
from typing import Any, Final

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.attachments import Attachment
from agent.runtime.containers.body import (
    LABEL_CLUSTER,
    LABEL_DNS,
    LABEL_REPLICA,
    LABEL_SERVICES,
    LABEL_TASK,
    Owner,
)
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.listed_states import MAY_RUN, really_running
from agent.runtime.containers.observed import addresses_of
from agent.runtime.containers.tasks import has_labels_of_image, read_replica
from agent.runtime.names import Caller, MachineDns, Resolver, Resolving, no_resolver, search_domains
from agent.runtime.zones import Zones
from orb.container import DEFAULT_NETWORK, Networking
from orb.ids import AppKey, ReplicaKey, ServiceKey, TaskId
from orb.spec import ContainerSpec
from orb.work import Assignment

ENGINE_DNS: Final = "127.0.0.11"
"""The engine's DNS in a container. Named in `dns`, it would ask itself for seconds."""
NO_SERVER: Final = "-"
"""As the label with the `dns` servers: the node asks none for this container."""
USUAL_OPTION: Final = "attempts:2"
"""A default of resolvers. A container without any option would get those of its machine."""
PLAIN_MACHINE: Final = MachineDns()
LOOK_SECONDS_MIN: Final = 0.2
"""The minimum time between two listings; callers in between wait for the next one."""
STRANGERS_MAX: Final = 1_000
"""Remembered addresses that belong to no container of ours; beyond that they are looked up
again."""
LOOKS: Final = 2
"""How often the engine is asked for a container before its address counts as a stranger's."""


class Callers:
    """Finds containers of a cluster by address; several nodes of it may share the engine."""

    def __init__(
        self,
        engine: Engine,
        owner: Owner,
        images: Images,
        zones: Zones | None = None,
        resolving: Resolving = no_resolver,
    ) -> None:
        self._zones = zones or Zones()
        self._zones.list_tasks = self._list_first
        self._resolving = resolving
        self._engine = engine
        self._images = images
        self._owner = owner
        self._lock = asyncio.Lock()
        self._looked_at = -LOOK_SECONDS_MIN
        self._here: dict[ServiceKey, dict[int, str]] = {}
        self._shown: Mapping[str, Running] = {}
        self.known: Mapping[str, Caller | None] = {}
        """Known addresses; None: no container of ours."""

    def here(self, service: ServiceKey) -> Mapping[int, str]:
        """The container addresses of a service, by replica number."""
        return self._here.get(service, {})

    async def look(self, address: str) -> Caller | None:
        """Look up a container again; None: it is not ours, or the engine does not answer."""
        async with self._lock:
            loop = asyncio.get_running_loop()
            for _ in range(LOOKS):  # the engine lists a container a little after its first question
                if address in self.known:
                    break
                await asyncio.sleep(self._looked_at + LOOK_SECONDS_MIN - loop.time())
                self._looked_at = loop.time()
                await self.refresh()
            if address not in self.known:
                ours = {each: caller for each, caller in self.known.items() if caller}
                is_full = len(self.known) - len(ours) >= STRANGERS_MAX
                self.known = {**(ours if is_full else self.known), address: None}
        return self.known[address]

    async def _list_first(self) -> None:
        """List the containers if nobody has yet. Without a resolver, no later listing follows."""
        if self._zones.tasks is None and self._resolving() is not None:
            await self.refresh()

    async def refresh(self, shown: Mapping[str, Running] | None = None) -> None:
        """Update all entries; they stay unchanged while the engine does not answer. *shown* has the
        last inspections of containers, and serves later calls too."""
        self._shown = self._shown if shown is None else shown
        try:
            api = await self._engine.connect()
            wanted = {"label": [f"{LABEL_CLUSTER}={self._owner.cluster}"], "status": [*MAY_RUN]}
            listed = await self._engine.read(api.containers, all=True, filters=wanted)
            found = await really_running(self._engine, listed, self._shown)
            known = self._engine, self._images
            ours = [each for each in found if not await has_labels_of_image(each, *known)]
        except RuntimeFailure:
            return
        self.take(ours)

    def take(self, containers: list[Mapping[str, Any]]) -> None:
        """Replace the entries by these running containers, as the engine lists them."""
        known: dict[str, Caller | None] = {}  # a new container may have a stranger's address
        here: dict[ServiceKey, dict[int, str]] = {}
        ours: list[tuple[ReplicaKey, TaskId, Mapping[str, Any]]] = []
        for container in containers:
            labels = container["Labels"]
            replica = read_replica(labels.get(LABEL_REPLICA, ""))
            if replica is None or container["HostConfig"]["NetworkMode"] == "host":
                continue
            ours.append((replica, TaskId(int(labels[LABEL_TASK])), container))
            resolvers = _resolvers_of(container)
            for address in addresses_of(container):
                known[address] = Caller(replica.owner, resolvers)
                here.setdefault(replica.owner, {}).setdefault(replica.number, address)
        self.known, self._here = known, here
        self._zones.take_containers(ours)


def _resolvers_of(container: Mapping[str, Any]) -> tuple[str, ...] | None:
    """The `dns` servers of a listed container that the node asks; None: it has none. One at a
    loopback address runs on the node or in the container. So the node stops after it and reports a
    failure, and the engine's DNS tries the container. The default bridge has no such DNS."""
    listed = container["Labels"].get(LABEL_DNS, "").split(",")
    if listed == [NO_SERVER]:
        return ()
    named = tuple(one for one in listed if one not in {"", ENGINE_DNS})
    if not named or container["HostConfig"]["NetworkMode"] == "bridge":
        return named or None
    local = (at for at, one in enumerate(named, 1) if one.startswith("127.") or one == "::1")
    return named[: next(local, None)]


def asking(
    assignment: Assignment,
    resolver: Resolver,
    machine: MachineDns = PLAIN_MACHINE,
    attachments: Sequence[Attachment] = (),
) -> Assignment:
    """The task with the node as its container's DNS server, before its own resolvers. The node must
    not carry queries out of internal networks or past a tunnel, so such a container asks itself."""
    container, replica = assignment.spec.container, assignment.replica
    networking = _with_ndots(container.networking, machine)
    # Without the engine's DNS in between, some programs query all listed servers at once.
    named = () if networking.mode == "bridge" else _fallbacks(networking)
    is_closed, may_route = _is_closed(container, attachments), container.security.may_change_routes
    if is_closed and not may_route:  # each lookup would wait for those that it cannot reach
        named = tuple(one for one in named if _is_inside(one, networking, resolver))
    others = named or (() if is_closed or networking.mode == "bridge" else resolver.others)
    search = networking.dns_search
    if not _finds_short_names(networking):
        own = search_domains(AppKey(replica.environment, replica.app))
        search = (*own, *(search or machine.search))
    told = replace(
        networking, dns=(resolver.address, *others), dns_search=tuple(dict.fromkeys(search))
    )
    labels = {**container.labels, LABEL_SERVICES: resolver.network}
    if is_closed or (may_route and named):
        labels[LABEL_DNS] = NO_SERVER
    elif networking.dns:
        labels[LABEL_DNS] = ",".join(networking.dns)
    changed = replace(container, networking=told, labels=labels)
    return replace(assignment, spec=replace(assignment.spec, container=changed))


def _is_closed(container: ContainerSpec, attachments: Sequence[Attachment]) -> bool:
    """Whether all its networks are internal. One that differs from the manifest may be open."""
    internal = {
        one.name for one in container.networking.networks if one.internal and not one.external
    }
    is_declared = internal.issuperset(container.networks or (DEFAULT_NETWORK,))
    is_sure = not container.networking.mode and not any(one.difference for one in attachments)
    return is_declared and is_sure


def _is_inside(server: str, networking: Networking, resolver: Resolver) -> bool:
    """Whether a server is in the container, a service, or on a network with a declared subnet."""
    declared = (pool.subnet for one in networking.networks for pool in one.ipam.pools)
    blocks = filter(None, ("127.0.0.0/8", "::1/128", resolver.network, *declared))
    return any(ip_address(server) in ip_network(one, strict=False) for one in blocks)


def _fallbacks(networking: Networking) -> tuple[str, ...]:
    """The `dns` servers that a container asks itself if its node gets no answer.

    The engine writes IPv6 addresses into the container's file. Some programs then ask them beside
    the node, and hear that services do not exist. So they are left to the node, unless the
    container would have no fallback.
    """
    named = tuple(one for one in networking.dns if one != ENGINE_DNS)
    if all(":" in one or one.startswith("127.") for one in named):
        return named
    return tuple(one for one in named if ":" not in one or one == "::1")


def _with_ndots(networking: Networking, machine: MachineDns) -> Networking:
    """The settings with the option `ndots` that the container would inherit, but without `ndots:0`.

    The engine's DNS adds that one itself, and then still forwards short names. Search domains would
    be no remedy: with `ndots:0`, musl (Alpine) tries none.
    """
    options = networking.dns_opt or machine.options
    if not _has_ndots(options):
        return networking
    options = tuple(option for option in options if option != "ndots:0") or (USUAL_OPTION,)
    return replace(networking, dns_opt=options)


def _has_ndots(options: Iterable[str]) -> bool:
    return any("ndots" in option for option in options)


def _finds_short_names(networking: Networking) -> bool:
    """Whether the node receives queries for the plain name `web`, and knows the asking container.

    Then the container keeps the search domains of its machine, as in Compose: users reach company
    hosts by short names, and `nslookup` of busybox fails if one domain lacks the name. The engine
    does not forward short names if `ndots` is set.
    """
    has_engine_resolver = not networking.mode
    return has_engine_resolver and not _has_ndots(networking.dns_opt)
