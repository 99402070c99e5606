"""Creates the networks of an app on an engine when they are first needed, and removes them with
their last container.

The engine permits several networks of one name, and several nodes may share an engine (a cluster on
one machine). It rejects a second bridge of the same name, so the name of the bridge ensures that
each network exists once.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Final

import docker.errors
from docker import types

from agent.runtime.base import RuntimeFailure
from agent.runtime.blocks import LARGE, SMALL, Blocks
from agent.runtime.containers.attachments import Attachment, wanted
from agent.runtime.containers.body import Owner, aliases, replica_alias
from agent.runtime.containers.cluster_networks import ClusterNetworks
from agent.runtime.containers.differing_networks import difference, with_origin
from agent.runtime.containers.engine import SEVERAL_NETWORKS, Engine, at_least
from agent.runtime.containers.network_names import (
    FIRST,
    LABEL_WALL,
    LAST,
    before_closed,
    before_declared,
    bridge,
    network_name,
    part_name,
    wall,
)
from agent.runtime.containers.network_settings import settings_of
from agent.runtime.containers.segments import PARTS_MAX, drop_ways, is_full, may_grow, open_ways
from agent.runtime.containers.subnets import Subnets, ipam_body, room_of, sparing
from agent.runtime.containers.taken_bridges import (
    SAME_BRIDGE,
    TakenBridges,
    created_by_another_node,
)
from agent.runtime.containers.way_out import way_out, with_ipv6
from agent.runtime.firewall import FORWARDING, Firewall, precedes_engine
from agent.runtime.names import Resolving, no_resolver
from agent.runtime.needed_addresses import NeededAddresses
from agent.runtime.zones import LABEL_ZONE, Zones, in_zone
from orb.bridge_options import BRIDGE_NAME
from orb.container import Endpoint, Ipam, NetworkSpec
from orb.ids import TaskId
from orb.logs import Logger
from orb.routes import CONTAINER_RANGES
from orb.work import Assignment

log = Logger("networks")

SWEEP_SECONDS: Final = 30.0
"""The interval between clean-ups."""
_THERE_ALREADY: Final = ("already exists in network", "already attached")


class Networks:
    """The networks of the apps of one cluster."""

    def __init__(
        self,
        engine: Engine,
        owner: Owner,
        firewall: Firewall | None = None,
        ranges: Sequence[str] = CONTAINER_RANGES,
        blocks: Blocks | None = None,
        resolving: Resolving = no_resolver,
    ) -> None:
        """Subnets come from *blocks*, or from *ranges* if there are none."""
        self.zones = blocks.zones if blocks else Zones()
        self.zones.node = owner.node
        self.needed = NeededAddresses()
        self._resolving = resolving
        self._engine = engine
        self._owner = owner
        self._known = ClusterNetworks(engine, owner.cluster)
        self._firewall = firewall
        self._subnets, self._bridges = Subnets(engine, ranges, blocks), TakenBridges()
        self.zones.look = self._look
        self._backend = ""
        self._changing = asyncio.Lock()
        self._expecting: Counter[str] = Counter()
        """Networks with the number of containers being created for them: they must not be removed,
        even if their last container is."""
        self._swept_at = -SWEEP_SECONDS
        self._unused: frozenset[str] = frozenset()
        """Networks without a container at the last clean-up."""
        self._prepared_for: dict[TaskId, list[str]] = {}
        """Networks prepared for a task, some of which may never get a container."""

    @asynccontextmanager
    async def attached(
        self, assignment: Assignment, *, by_node: bool
    ) -> AsyncIterator[tuple[Attachment, ...]]:
        """Create the task's networks if necessary and return them, the main one first. Raises
        RuntimeFailure.

        They are not removed before the task's container exists; after a failure, empty ones are.
        With *by_node* the node's DNS resolves service names, and the container gets only the name
        of its replica: with more names, the engine would answer with the local task only and hide
        those on other nodes. The same applies to networks that several apps share, where the engine
        would not prefer an app's own services.
        """
        identities = self._prepared_for[assignment.task] = []
        try:
            async with self._changing:
                found = await self._attachments(assignment, identities, by_node=by_node)
                self._expecting.update(identities)
        except RuntimeFailure:
            await self.remove(identities)
            raise
        has_failed = False
        try:
            yield found
        except RuntimeFailure as failure:
            has_failed = not failure.temporary
            if is_full(failure, assignment.spec.container):
                raise RuntimeFailure(str(failure), temporary=True) from failure
            raise
        finally:
            self._expecting -= Counter(identities)
            if has_failed:
                await self.remove(identities)

    async def _attachments(
        self, assignment: Assignment, identities: list[str], *, by_node: bool
    ) -> tuple[Attachment, ...]:
        """Attach the networks; their IDs are added to *identities* as soon as they are known."""
        replica, container = assignment.replica, assignment.spec.container
        names = aliases(assignment)
        found: list[Attachment] = []
        app, said = (replica.environment, replica.app), wanted(container)
        specs = [with_origin(*app, await self._in_zone(*app, spec)) for spec, _ in said]
        for spec, (_, endpoint) in zip(specs, said, strict=True):
            name = before_declared(await self._name_on_engine(*app, spec), spec, specs)
            if any(map(self._is_closed_by_firewall, specs)):
                name = before_closed(name, spec, specs)
            identity = await self._prepared(name, spec, assignment.reserved)
            identities.append(identity)
            if not found and not endpoint.mac_address:
                endpoint = replace(endpoint, mac_address=container.networking.mac_address)  # noqa: PLW2901 - the same endpoint
            both = tuple(dict.fromkeys((*names, *endpoint.aliases)))
            is_led = bool(spec.outside) or LABEL_ZONE in spec.labels
            if (by_node or (is_led and self._resolving())) and self._is_routed(spec):
                both = (replica_alias(assignment),)
            differs = await self._difference(identity, spec)
            found.append(Attachment(identity, name, endpoint, both, differs, self._is_routed(spec)))
        may_add = self._firewall and len(said) > 1 and not any(one.gw_priority for _, one in said)
        if may_add and (way := way_out(replica.service, await self._known.with_ids(identities))):
            spec = in_zone(self.zones, *app, way)
            name = f"{FIRST}{await self._name_on_engine(*app, spec)}"
            identities.append(await self._prepared(name, spec, ()))
            found.append(Attachment(identities[-1], name, Endpoint(network=spec.name), ()))
        return tuple(found)

    async def _in_zone(self, environment: str, app: str, spec: NetworkSpec) -> NetworkSpec:
        """An internal network with a `name` stays outside of the container network while the engine
        has it from before: its containers reach only each other."""
        await self.zones.decided()
        zoned = in_zone(self.zones, environment, app, spec)
        may_stay = spec.internal and spec.outside and LABEL_ZONE in zoned.labels
        older = await self._known.find(spec.outside, ours=True) if may_stay else None
        if older and older.get("Internal"):
            return in_zone(Zones(), environment, app, spec)
        return zoned

    async def _difference(self, identity: str, spec: NetworkSpec) -> str:
        """Only a network with a `name` can differ: the settings of others are in their names."""
        there = await self._known.with_ids([identity]) if spec.outside and not spec.external else ()
        return difference(there[0], spec, self._owner.cluster) if there else ""

    async def _prepared(self, name: str, spec: NetworkSpec, reserved: Sequence[str]) -> str:
        """The ID of the network, once the firewall knows it: the engine lets everyone reach it."""
        identity = await self._with_room(name, spec, reserved)
        if LABEL_ZONE in spec.labels:
            if not self.zones.knows(identity):
                await self.tell_zones()
            if why := await self.zones.guard():
                raise RuntimeFailure(f"its network is not connected yet: {why}", temporary=True)
        return identity

    async def _look(self) -> None:
        """Read what the container network must know of this engine. Raises RuntimeFailure."""
        self._backend = self._backend or await self.backend() or "iptables"
        self.zones.take_backend(self._backend)
        await self.tell_zones()

    async def tell_zones(self) -> None:
        """Report which networks of the engine have addresses of the container network."""
        found = {str(one["Id"]): one for one in await self.listed()}
        there = {name: self._subnets.in_blocks(one) for name, one in found.items()}
        for identity, subnets in there.items():
            if subnets:
                self.zones.take_network(identity, found[identity].get("Labels") or {}, subnets)
        self.zones.keep(identity for identity, subnets in there.items() if subnets)

    async def have(self, environment: str, app: str, spec: NetworkSpec) -> str:
        """The ID of a network of the app, which is created if necessary. Raises RuntimeFailure."""
        return await self._get_or_create(await self._name_on_engine(environment, app, spec), spec)

    async def _with_room(self, name: str, spec: NetworkSpec, reserved: Sequence[str]) -> str:
        """The ID of the network, or of an additional, larger part if all its addresses are used, or
        if other nodes do not reach them. Containers in different parts reach each other like those
        on different nodes."""
        if not may_grow(spec):
            return await self._get_or_create(name, spec, reserved=reserved)
        part, called, known = 0, name, None
        for part in range(PARTS_MAX):
            called = part_name(name, part)
            known = await self._known.find(called, ours=not spec.outside)
            is_late = LABEL_ZONE in spec.labels and known and await self._subnets.is_late(known)
            if known is None or (not is_late and await self._has_room(known)):
                break
        identity = await self._get_or_create(called, spec, max(LARGE, SMALL - part))
        if self._firewall and known is None:
            await open_ways(self._firewall, await self.listed())
        return identity

    async def _has_room(self, network: Mapping[str, Any]) -> bool:
        room = room_of(network)
        if room is None:
            return True
        # Read this first: then a container that is created meanwhile counts twice, not never.
        expected = self._expecting[network["Id"]]
        return await self._known.count_containers(network["Id"]) + expected < room

    async def _get_or_create(
        self, name: str, spec: NetworkSpec, prefix: int = SMALL, reserved: Sequence[str] = ()
    ) -> str:
        """The ID of a network, created if necessary. *prefix* applies if its subnet comes from a
        block of this node."""
        if self._firewall and self._is_closed_by_firewall(spec):
            interface = spec.driver_opts.get(BRIDGE_NAME, bridge(name))
            await self._firewall.have_forwarding(*wall(interface))
        if found := await self._known.id_of(name, ours=not spec.outside):
            return found
        if spec.external:
            remedy = f"`docker network create {name}` makes it there"
            why = f"the external network {name} is not on this node: {remedy}"
            raise RuntimeFailure(why, path_missing=True)
        await self.needed.check(spec, [sparing(pool, reserved) for pool in spec.ipam.pools])
        try:
            return await self._create(name, spec, prefix, reserved)
        except docker.errors.NotFound as error:
            # The engine also reports this if it has no addresses left.
            raise RuntimeFailure(f"cannot make the network {name}: {error.explanation}") from error
        except RuntimeFailure as failure:
            if found := await created_by_another_node(self._known, name, spec, failure):
                return found
            if SAME_BRIDGE in str(failure):
                raise self._bridges.refusal(name, spec, failure) from failure
            raise await self._subnets.refusal(failure, spec) from failure

    def _is_routed(self, spec: NetworkSpec) -> bool:
        """Whether containers on such a network reach their node, and with it all services."""
        is_open = (
            not spec.internal or self._is_closed_by_firewall(spec) or LABEL_ZONE in spec.labels
        )
        return is_open and spec.driver in {"", "bridge"}

    def _is_closed_by_firewall(self, spec: NetworkSpec) -> bool:
        """Whether the agent's firewall closes this internal network instead of the engine, which
        would also cut off the containers' own node, and so services on others."""
        is_ours = not (spec.outside or LABEL_ZONE in spec.labels) and spec.driver in {"", "bridge"}
        return spec.internal and is_ours and self._firewall is not None

    async def connect(self, container: str, attachments: tuple[Attachment, ...]) -> None:
        """Attach a created container to its additional networks."""
        api = await self._engine.connect()
        if at_least(api.api_version, SEVERAL_NETWORKS):
            return
        for each in attachments[1:]:
            endpoint = each.endpoint
            try:
                await self._engine.change(
                    api.connect_container_to_network,
                    container,
                    each.identity,
                    aliases=list(each.aliases),
                    ipv4_address=endpoint.ipv4_address or None,
                    ipv6_address=endpoint.ipv6_address or None,
                    link_local_ips=list(endpoint.link_local_ips) or None,
                    driver_opt=dict(endpoint.driver_opts) or None,
                )
            except RuntimeFailure as failure:
                if not any(words in str(failure) for words in _THERE_ALREADY):
                    raise

    async def forget(self, task: TaskId) -> None:
        """Remove networks that were prepared for a task and are otherwise unused."""
        await self.remove(self._prepared_for.pop(task, ()))

    async def sweep(self) -> None:
        """Remove networks that an earlier agent has left: those without a container at this and the
        last clean-up. A node that shares the engine may just be creating one."""
        if self.zones.is_on:
            with contextlib.suppress(RuntimeFailure):
                await self.tell_zones()
        time = asyncio.get_running_loop().time()
        if time - self._swept_at < SWEEP_SECONDS:
            return
        self._swept_at = time
        self.needed.advertisements.restore()
        try:
            unused = await self._known.unused()
        except RuntimeFailure as failure:
            log.warning("unused networks cannot be removed now", why=failure)
            return
        await self.remove(unused & self._unused)
        self._unused = unused

    async def listed(self) -> Sequence[Mapping[str, Any]]:
        """The networks of the cluster on this engine. Raises RuntimeFailure."""
        return await self._known.all()

    async def backend(self) -> str:
        """The engine's firewall backend: `iptables` or `nftables`; empty: unknown, as before
        version 29. Raises RuntimeFailure."""
        api = await self._engine.connect()
        backend = (await self._engine.read(api.info)).get("FirewallBackend") or {}
        return str(backend.get("Driver") or "")

    async def close(self, networks: Iterable[Mapping[str, Any]], saved: str) -> None:
        """Close the internal ones of *networks* again if *saved*, the current firewall, lacks the
        rule or the jump to it. Raises RuntimeFailure."""
        is_asked = precedes_engine(saved)
        for network in networks:
            if self._firewall and (interface := (network.get("Labels") or {}).get(LABEL_WALL)):
                rule = wall(interface)
                if not is_asked or f"-A {FORWARDING} {' '.join(rule)}" not in saved:
                    await self._firewall.have_forwarding(*rule)
        await open_ways(self._firewall, networks, saved if is_asked else "")

    async def remove(self, networks: Iterable[str]) -> None:
        """Remove those that are ours and empty; the engine itself refuses to remove used ones."""
        api = await self._engine.connect()
        if not (wanted := list(networks)):
            return
        found = await self._known.all()
        ours = {network["Id"]: network for network in found}
        for network in wanted:
            async with self._changing:
                if network not in ours or self._expecting[network]:
                    continue
                with contextlib.suppress(docker.errors.NotFound, RuntimeFailure):
                    await self._engine.change(api.remove_network, network)
                    self._subnets.note_removed(ours[network])
                    interface = (ours[network]["Labels"] or {}).get(LABEL_WALL)
                    if self._firewall and interface:
                        await self._firewall.drop_forwarding(*wall(interface))
                    await drop_ways(self._firewall, found, ours[network])

    async def _name_on_engine(self, environment: str, app: str, spec: NetworkSpec) -> str:
        """The name of a network of the app. Agents before 0.2 used different names: new containers
        must join the old network to reach older containers."""
        is_closed = self._is_closed_by_firewall(spec)
        named = partial(network_name, is_closed_by_firewall=is_closed)
        usual = named(self._owner.network(environment, app), spec)
        older = named(self._owner.older_network(environment, app), spec)
        found = await self._known.id_of(older, ours=True) if older != usual else None
        if found and await self._known.is_used_by(found, environment, app):
            return older
        # A closed network sorts last, unless it exists without that prefix and has the subnet.
        is_last = is_closed and not await self._known.id_of(usual, ours=True)
        return f"{LAST}{usual}" if is_last else usual

    async def _create(
        self, name: str, spec: NetworkSpec, prefix: int, reserved: Sequence[str]
    ) -> str:
        api = await self._engine.connect()
        is_walled = self._is_closed_by_firewall(spec)
        cluster, mtu = self._owner.cluster, self.zones.mtu
        settings = settings_of(name, spec, cluster, mtu, api.api_version, is_walled=is_walled)

        async def make(ipam: types.IPAMConfig | None) -> str:
            pools = with_ipv6(ipam, name, spec)
            made = await self._engine.change(api.create_network, name, ipam=pools, **settings)
            return str(made["Id"])

        if settings["driver"] != "bridge" or spec.ipam != Ipam():
            return await make(ipam_body(spec.ipam, reserved))
        return await self._subnets.make(name, make, prefix)
