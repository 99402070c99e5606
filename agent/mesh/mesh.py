"""Applies and maintains the container network of a cluster on this machine, and reports its state.

The network stays when the agent ends: containers can still reach each other.
"""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from agent.mesh import wireguard
from agent.mesh.commands import Commands, MeshFailure, SystemCommands
from agent.mesh.connections import (
    Boots,
    SilentMachines,
    end_connections,
    forget,
    forget_untranslated,
    lost,
    stale,
)
from agent.mesh.delivery import Delivery
from agent.mesh.firewall import Firewall, Forwarding
from agent.mesh.ownership import Sole, recall, remember
from agent.mesh.plan import Peer, Plan, Way
from agent.mesh.port import Port
from agent.mesh.reach import Reach
from agent.mesh.requirements import have_bridges, have_settings, have_trust, obstacle
from agent.mesh.routes import (
    drop_routes,
    drop_service_route,
    have_address,
    have_card,
    have_neighbours,
    have_routes,
    have_service_route,
    is_in_kernel,
    mtu_of,
    shown,
)
from agent.mesh.state import MeshState, PeerState
from agent.mesh.table import card_name, table_name
from agent.mesh.watch import Changed, Watch, has_table
from orb.clock import Clock
from orb.concurrency import run_until_first_ends
from orb.logs import Logger

PROCESSES: Final = Path("/proc")
LOOK_SECONDS: Final = 30.0
"""The interval between checks if no change was noticed: a check costs 50 ms of CPU."""
OUTDATED: Final = (
    "`nft` is missing, so its firewall keeps outdated rules, and containers may not reach "
    "services: install the package nftables"
)
SHARED_KEY: Final = (
    "several machines have one key, as clones do: delete `mesh/key` in the agent's data folder "
    "there, and restart the agent"
)

log = Logger("mesh")


class Mesh:
    """The network of the cluster with that fingerprint. Its files are in *folder*."""

    def __init__(
        self,
        folder: Path,
        cluster: str,
        clock: Clock,
        forwarding: Forwarding,
        commands: Commands | None = None,
    ) -> None:
        self._folder = folder
        self._clock = clock
        own = SystemCommands()
        self._commands = commands or own
        self._firewall = Firewall(self._commands, forwarding)
        self._table = table_name(cluster)
        self._sole = Sole(f"orb-{self._table}")
        self._watch = Watch(self._table, clock, own.processes)
        self._changing = asyncio.Lock()
        self._plan: Plan | None = None
        self._in_force: Plan | None = None
        """The plan whose firewall rules are in force."""
        self._cleaned: Plan | None = None
        """The plan for which connections to former tasks were ended last."""
        self._boots, self._silent = Boots(), SilentMachines()
        self._tables_cleaned = 0
        """How often the firewall had made its table by then."""
        self._checked_at = clock.monotonic()
        """When all of the network was last compared with the plan."""
        self._key = ""
        self._port = Port(clock, folder)
        self._endpoints = wireguard.Endpoints()
        self._reach = Reach(clock, self._peers_changed)
        self._delivery = Delivery(clock, self._peers_changed)
        self.peers_changed: Callable[[], None] = lambda: None
        """Called when a peer starts or stops answering."""
        self._able: set[Way] = set()
        """Ways for which this machine has met all requirements."""
        self.state = MeshState()
        """The active configuration and its problems."""

    async def obstacle(self, way: Way = Way.WIREGUARD) -> str:
        """Why this machine cannot take part; empty: it can. Without other machines, `routes` is
        enough for every way."""
        if way not in self._able:
            if why := await obstacle(way, self._commands, is_root=os.geteuid() == 0):
                return why
            self._able.add(way)
        return ""

    async def key(self) -> str:
        """The public key of this machine; the first call generates the key pair. Raises
        MeshFailure."""
        self._key = self._key or await wireguard.own_key(self._folder, self._commands)
        return self._key

    async def left_way(self, is_used: Callable[[], Awaitable[bool]], /) -> str:
        """The way of the network that an earlier agent has left; empty: there is none. Another
        program may have deleted its table meanwhile: then it counts only if it *is_used*."""
        traces = recall(self._folder)
        if traces is None or traces.way not in set(Way):
            return ""
        return traces.way if has_table(table_name(traces.cluster)) or await is_used() else ""

    def has_rules(self) -> bool:
        """Whether the firewall has rules of this cluster, of whichever agent."""
        return has_table(self._table)

    @property
    def trouble(self) -> str:
        """A problem if the firewall has rules that cannot be changed any more. They stay: without
        them, containers of all networks would reach each other, and nothing outside."""
        return OUTDATED if not self._commands.has("nft") and self.has_rules() else ""

    async def put(self, plan: Plan) -> MeshState:
        """Apply *plan*. Failures are recorded in the state, and `run` retries them.

        The state shows the plan's version once all of it is applied.
        """
        async with self._changing:
            before, self._plan = self._plan, plan
            only_rules = self._is_whole(before) and plan.differs_only_in_rules(before)
            changed = self._watch.forget()
            only_rules &= Changed.SETTINGS not in changed
            await self._have(plan, changed, only_rules=only_rules)
            await self._end_old_connections()
            self._watch.forget_own()
        return self.state

    async def _end_old_connections(self) -> None:
        """End connections to tasks and machines that the plan no longer has. The firewall must have
        the new rules first, or the next packet would lead to the old task again."""
        if self._plan is not None and self._tables_cleaned != self._firewall.times_made:
            self._tables_cleaned = self._firewall.times_made
            await forget_untranslated(self._plan, self._commands)
        before, self._cleaned = self._cleaned, self._in_force
        if (plan := self._in_force) is None:
            return
        restarted = () if before is plan else self._boots.restarted(plan)
        gone, callers = [*restarted], [*restarted, *self._silent.new(plan, self._reach.answers)]
        if before is not None and before is not plan:
            await forget([*stale(before, plan)], before.service_range, self._commands)
            gone += lost(before, plan)
        if gone or callers:
            await end_connections(gone, self._commands, PROCESSES, callers)

    async def run(self) -> None:
        """Revert changes that other programs make, until cancelled."""
        self._watch.start()
        try:
            await run_until_first_ends(self._look_after(), self._ask_peers(), self._delivery.run())
        finally:
            self._watch.stop()

    async def _look_after(self) -> None:
        while True:
            await self._watch.wait(LOOK_SECONDS)
            async with self._changing:
                if self._plan is not None:
                    await self._look(self._plan, self._watch.forget())
                    await self._end_old_connections()
                    self._watch.forget_own()

    async def _ask_peers(self) -> None:
        while True:
            try:
                await self._reach.run()
            except MeshFailure as failure:
                log.warning("it is not known which nodes answer", why=str(failure))
                await self._clock.sleep(LOOK_SECONDS)

    def _peers_changed(self) -> None:
        if self._plan is not None:
            addresses = {peer.name: peer.address for peer in self._plan.peers}
            self.state = replace(
                self.state,
                peers=tuple(
                    self._heard(peer, addresses[peer.name])
                    for peer in self.state.peers
                    if peer.name in addresses
                ),
            )
        self.peers_changed()

    def _heard(self, peer: PeerState, address: IPv4Address) -> PeerState:
        """The state of a peer with the newest answers."""
        answers = self._reach.answers(address)
        is_blocked = bool(answers) and self._delivery.is_blocked(address)
        return replace(peer, answers=answers and not is_blocked, is_blocked=is_blocked)

    async def _look(self, plan: Plan, changed: Changed) -> None:
        """Check for changes. A container that starts or ends changes a dozen interfaces: then only
        the bridges are checked, unless a complete check is due. So are plain routes: the kernel
        deletes them if their interface goes down or loses its address."""
        card, is_due = self.state.card, self._clock.monotonic() - self._checked_at >= LOOK_SECONDS
        if changed is Changed.CARDS and self._is_whole(plan) and not is_due:
            there = await shown(card, self._commands) if card else {}
            if not card or "UP" in there.get("flags", ()):
                with contextlib.suppress(MeshFailure):  # the next check is a complete one
                    await have_bridges(plan, self._commands)
                    if plan.way is Way.ROUTES and plan.peers:
                        await have_routes(plan, "", self._commands)
                return
        await self._have(plan, changed)

    def _is_whole(self, plan: Plan | None) -> bool:
        """Whether the plan was completely applied at the last check."""
        return plan is not None and plan.version == self.state.version and not self.state.failure

    async def _have(self, plan: Plan, changed: Changed, *, only_rules: bool = False) -> None:
        why = await self.obstacle(plan.way if plan.has_tunnel else Way.ROUTES)
        if why or not self._sole.is_ours():
            self.state = MeshState(obstacle=why, is_by_other=not why)
            return
        if not only_rules:
            await self._drop_former_routes(plan)
        try:
            # Apply the firewall first: without it, containers of all networks reach each other.
            remember(self._folder, plan)
            await self._firewall.put(
                plan,
                is_changed=Changed.TABLE in changed,
                is_watched=only_rules and self._watch.hears_all and Changed.ENGINE not in changed,
            )
            before, self._in_force = self._in_force, plan
            self._delivery.ask(plan.containers)
            if before and before.zones != plan.zones:  # its first container starts at once
                await have_bridges(plan, self._commands)
            if only_rules:
                self.state = replace(self.state, version=plan.version)
                return
            self._checked_at = self._clock.monotonic()
            await self._set_up(plan)
        except MeshFailure as failure:
            await self._failed(plan, failure, self.state.version)
            return
        try:
            await self._connect(plan)
        except MeshFailure as failure:  # containers run, and other nodes are reached by proxies
            await self._failed(plan, failure, plan.version)
        else:
            self.state = await self._described(plan, version=plan.version)

    async def _drop_former_routes(self, plan: Plan) -> None:
        """Remove the routes into ranges that the plan no longer has, while the traces still name
        them. Other routes with our mark may belong to another cluster on this machine."""
        traces = recall(self._folder)
        if traces and traces.service_range != plan.service_range:
            with contextlib.suppress(MeshFailure):  # there is none with our mark
                await drop_service_route(traces.service_range, self._commands)
        if traces and (former := sorted({*traces.ranges} - {*plan.ranges})):
            self._firewall.note_former(former, traces.service_range)
            try:
                await drop_routes(former, self._commands, but=plan.ranges)
            except MeshFailure as failure:  # the network works all the same
                log.warning("routes to former addresses of containers stay", why=str(failure))

    async def _failed(self, plan: Plan, failure: MeshFailure, version: int) -> None:
        if str(failure) != self.state.failure:
            log.warning("the container network is not complete", why=str(failure))
        self.state = await self._described(plan, version=version, why=str(failure))

    async def _set_up(self, plan: Plan) -> None:
        """Set up what containers of this machine need. Raises MeshFailure."""
        await have_settings(self._commands)
        await have_address(plan, self._commands)
        await have_service_route(plan, self._commands)
        await have_bridges(plan, self._commands)

    async def _connect(self, plan: Plan) -> None:
        """Set up the ways to other machines. Raises MeshFailure."""
        self._reach.ask(plan.address, (peer.address for peer in plan.peers), mtu_of(plan))
        card = await have_card(plan, self._port, self._commands)
        if card and plan.way is Way.WIREGUARD:
            now = self._clock.now() // 1000
            silent = {one.key for one in plan.peers if self._reach.answers(one.address) is False}
            await wireguard.remove_locked_out(card, silent, now, self._commands)
            known = (await self.key(), self._folder, now, self._commands)
            await self._port.use(lambda: wireguard.configure(card, plan, *known))
            await self._endpoints.renew(card, plan, silent, self._commands)
        if card and plan.way is Way.VXLAN:
            await have_neighbours(filter(plan.has_way_to, plan.peers), card, self._commands)
        await have_routes(plan, card, self._commands)
        if card:
            await have_trust(card, self._commands)

    async def _described(self, plan: Plan, version: int, why: str = "") -> MeshState:
        card = card_name(plan.cluster) if plan.has_tunnel else ""
        there = await shown(card, self._commands) if card else {}
        known = await self._known(card) if card and plan.way is Way.WIREGUARD else {}
        now = self._clock.now() // 1000
        return MeshState(
            version=version,
            way=plan.way,
            is_in_kernel=is_in_kernel(there),
            card=card,
            address=str(plan.address),
            # Networks live longer than a tunnel is missing, and cannot change their MTU.
            mtu=there.get("mtu", 0 if plan.way is Way.ROUTES else mtu_of(plan)),
            peers=tuple(
                self._heard(_peer_state(peer, plan, known.get(peer.key), now), peer.address)
                for peer in plan.peers
            ),
            failure=why,
        )

    async def _known(self, card: str) -> Mapping[str, wireguard.Known]:
        """The peers that WireGuard reports, by their keys; empty if the interface does not
        exist."""
        with contextlib.suppress(MeshFailure):
            return wireguard.read(await self._commands.run("wg", "show", card, "dump")).peers
        return {}


def _obstacle_to(peer: Peer, plan: Plan) -> str:
    if not plan.has_way_to(peer):
        return f"`mesh = {plan.way}` needs IPv4: set such an `address` for the agent there"
    return SHARED_KEY if plan.way is Way.WIREGUARD and not peer.key else ""


def _peer_state(peer: Peer, plan: Plan, known: wireguard.Known | None, now: int) -> PeerState:
    endpoint = str(peer.endpoint) if plan.way is Way.ROUTES else wireguard.endpoint(peer)
    said = PeerState(name=peer.name, endpoint=endpoint, obstacle=_obstacle_to(peer, plan))
    if known is None:
        return said
    return replace(
        said,
        endpoint=known.endpoint,
        handshake_seconds=max(0, now - known.handshake_at) if known.handshake_at else None,
        received_bytes=known.received_bytes,
        sent_bytes=known.sent_bytes,
    )
