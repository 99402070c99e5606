"""Maintains the container network of this node: plans it from the servers' messages, and applies
the plan with `agent.mesh`."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from agent.mesh.commands import MeshFailure
from agent.mesh.mesh import Mesh
from agent.mesh.plan import PORT, Plan, Way
from agent.mesh.state import MeshState
from agent.network.engine_names import ContainerIds
from agent.network.kernel_ways import KernelWays
from agent.network.members import ReachedMembers
from agent.network.mesh_part import OwnPart, machine, shortened
from agent.network.mesh_plan import Ground, MeshTable, members_in, plan_of
from agent.network.own_key import OwnKey
from agent.network.route_table import Table
from agent.network.silent_peers import SilentPeers
from agent.network.store import MeshStore
from agent.runtime.base import RuntimeFailure
from agent.runtime.blocks import Blocks
from orb.clock import Clock
from orb.concurrency import run_until_set
from orb.errors import NotFound
from orb.ids import ServiceKey
from orb.logs import Logger
from orb.v1 import agent_pb2 as pb

LOOK_SECONDS: Final = 10.0
"""The interval between checks of the network's state."""
SILENT_SECONDS: Final = 60.0
"""A node that has not answered for this long is reported."""
KEEP_SECONDS: Final = 10.0
"""The shortest interval between writes of the known state to disk."""
FOLLOWS_SECONDS: Final = 1.0
"""The servers describe the container network right after the first block, unless it is off."""
GUARD_SECONDS: Final = 30.0
"""A container waits this long for the firewall to know its network; then its start is retried."""
OTHERS_SECONDS: Final = 5.0
"""A container waits this long for other nodes to know its subnet. Then it starts, and their packets
to it are dropped until they do."""

log = Logger("mesh")


@dataclass(frozen=True, slots=True, kw_only=True)
class MeshingParts:
    """What `NodeMeshing` works with."""

    name: str
    cluster: str
    mesh: Mesh
    blocks: Blocks
    clock: Clock
    endpoint: Callable[[], Awaitable[str]]
    """The IP address at which other nodes reach this one."""
    routes: Callable[[], Table | None]
    """Returns the known services."""
    wake: Callable[[], None]
    """Called when there is a message for the servers."""
    kernel: KernelWays
    servers: Sequence[str] = ()
    store: MeshStore | None = None
    peers_changed: Callable[[], None] = lambda: None
    """Called when other nodes have started or stopped answering."""


class NodeMeshing:
    """Always applies the newest plan."""

    def __init__(self, parts: MeshingParts) -> None:
        self._parts, self._table = parts, MeshTable()
        self._members = ReachedMembers(self._table)
        self.ids = ContainerIds(self._table, lambda: parts.blocks.zones.here)
        self._silent = SilentPeers(self._table, parts.blocks, parts.clock, parts.store)
        self._changed, self._done = asyncio.Event(), asyncio.Event()
        self._tried = asyncio.Event()
        """Set after the first attempt to apply a plan."""
        self._is_starting = True
        """Whether it is still unknown if this node takes part."""
        self._assumed = frozenset[str]()
        """Nodes that answered the previous agent, until this one has checked them."""
        self._wanted = 0
        """Counts changes of the desired network."""
        self._reached = 0
        """The count of changes that are applied."""
        self._version = 0
        """The version of the applied message of this session; 0: none."""
        self._is_told = False
        """Whether this session has received the complete state."""
        self._own, self._own_key = OwnPart(parts.clock), OwnKey(parts.clock)
        self._way = ""
        """The last way that was not empty."""
        self._is_unsaved, self._keep_at = False, 0.0
        self._key = self._endpoint = ""
        self._lacks = ""
        """Why this machine has no tunnel to others; empty: it can have one."""
        self._trouble = ""
        """The problem that users see."""
        self._stuck = ""
        """Why the last plan could not be applied."""
        self._well_at = parts.clock.monotonic()
        """When all other nodes last answered."""
        self._told: pb.MeshPart | None = None
        self._heard = asyncio.Event()
        """Whether the servers have sent anything."""
        self._begun = asyncio.Event()
        """Whether there is a network for `Mesh` to maintain."""
        parts.blocks.zones.guard, parts.blocks.zones.decided = self._guard, self._decided
        parts.blocks.zones.changed, parts.mesh.peers_changed = self.change, self._peers_changed
        parts.kernel.in_force = self._in_force

    @property
    def trouble(self) -> str:
        """A problem that harms containers, whatever other nodes can do; empty if there is none."""
        return self._parts.mesh.trouble

    def change(self) -> None:
        """Note that an input of the plan has changed."""
        self._wanted += 1
        self._changed.set()

    def _peers_changed(self) -> None:
        self._is_unsaved = True
        self.change()
        self._parts.peers_changed()

    def begin(self) -> bytes:
        """Start a session with a server that knows nothing. Returns the checksums for it."""
        self._told, self._version, self._is_told = None, 0, False
        return self._table.begin()

    def end(self, *, is_denied: bool) -> None:
        """Note a broken session. *is_denied*: the servers do not take this machine for the node."""
        if is_denied:
            self._own_key.note_answer(is_accepted=False)
            self.change()

    def take(self, message: pb.Mesh) -> None:
        """Accept a message of the servers."""
        self._own_key.note_answer(is_accepted=True)
        self._is_told = self._take(message) or self._is_told
        self._heard.set()

    def _take(self, message: pb.Mesh) -> bool:
        was_off = not self._table.way
        is_complete = self._table.take(message)
        if is_complete:
            self._is_starting |= was_off and bool(self._table.way)
            self._is_unsaved = True  # the version does not tell: servers can repeat one
            self.change()
        return is_complete

    def recall(self) -> None:
        """Continue with the saved state until the servers send a new one."""
        kept = self._parts.store.load() if self._parts.store else None
        if kept is None or self._table.version or not self._parts.blocks.wanted:
            return
        own = next((node for node in kept.set if node.name == self._parts.name), None)
        if own is not None and own.blocks:
            kept.set.remove(own)
            if not self._parts.blocks.known:
                self._parts.blocks.take(own.blocks)
            self._take(kept)
            self._parts.kernel.is_planned = bool(kept.way)  # as the agent has left it
            if own.part.machine != machine():
                self._own_key.note_boot()
            elif kept.way and own.part.peers:
                # Without a reboot the tunnel is still there, and the proxies' ports may be closed.
                zones = self._parts.blocks.zones
                zones.is_on, zones.mtu = True, own.part.mtu
                self._assumed = frozenset(peer.name for peer in own.part.peers)

    def _keep_known(self) -> None:
        """Save the known state, at most every few seconds. It only speeds up the next start."""
        now, table = self._parts.clock.monotonic(), self._table
        is_due = self._is_unsaved and now >= self._keep_at and self._own_key.is_usable
        if self._parts.store is None or not is_due:
            return
        self._is_unsaved, self._keep_at = False, now + KEEP_SECONDS
        peers = [pb.MeshPeer(name=name) for name in sorted(self._answering)]
        part = pb.MeshPart(machine=machine(), mtu=self._parts.blocks.zones.mtu, peers=peers)
        own = pb.MeshNode(name=self._parts.name, blocks=self._parts.blocks.known, part=part)
        kept = pb.Mesh(version=table.version, full=True, way=table.way, ranges=table.ranges)
        kept.set.extend((own, *table.nodes.values()))
        self._parts.store.keep(kept)

    def members(self, service: ServiceKey, asker: ServiceKey | None) -> Mapping[int, str]:
        """The containers of a service by replica number: addresses on a network that the asking
        service shares. Those on live nodes that are not directly reachable are left out."""
        zones, peers = self._parts.blocks.zones, self._parts.mesh.state.peers
        if not zones.is_on:
            return {}
        reached = self._members.of(zones.here, peers, is_alone=self._is_alone)
        return members_in(reached, service, asker)

    @property
    def direct(self) -> frozenset[str]:
        """The blocks of other nodes that answer."""
        nodes, heard = self._table.nodes, self._answering
        return frozenset(
            block for name in self._table.beside(heard) for block in nodes[name].blocks
        )

    @property
    def _answering(self) -> frozenset[str]:
        if not self._parts.blocks.zones.is_on:
            return frozenset()
        peers = self._parts.mesh.state.peers
        silent = {peer.name for peer in peers if peer.answers is False}
        return (self._assumed - silent) | {peer.name for peer in peers if peer.answers}

    async def run(self) -> None:
        """Maintain the network until cancelled; it then stays as it is."""
        self.recall()
        mesh, zones = self._parts.mesh, self._parts.blocks.zones
        async with asyncio.TaskGroup() as group:
            group.create_task(self._keep(), name="mesh-kept")
            left = await mesh.left_way(zones.is_used)
            while True:
                await run_until_set(self._changed, self._parts.clock.sleep(LOOK_SECONDS))
                self._changed.clear()
                # When the network is turned off, its firewall stays and must know all containers.
                # The servers say so only once, so the saved state counts too.
                is_known = self._is_told or self._table.version > 0
                self._way = self._table.way or self._way or (left if is_known else "")
                if self._parts.blocks.wanted and self._way:
                    await self._put(Way(self._way))
                    self._parts.kernel.is_unused = bool(self._stuck) and not mesh.has_rules()
                    if self._reached or self._trouble:
                        self._tried.set()
                if not (self._table.way and (self._reached or self._is_starting)):
                    zones.is_on = False  # existing connections stay
                self._keep_known()
                self._done.set()
                if self._part() != self._told:
                    self._parts.wake()

    async def _keep(self) -> None:
        await self._begun.wait()
        await self._parts.mesh.run()

    async def _put(self, way: Way) -> None:
        zones, wanted = self._parts.blocks.zones, self._wanted
        self._begun.set()
        try:
            plan = await self._planned(way)
        except (MeshFailure, RuntimeFailure, NotFound, ValueError) as failure:
            if str(failure) != self._stuck:
                log.warning("the container network stays as it is", why=failure)
            self._trouble = self._stuck = str(failure)
            self._is_starting &= isinstance(failure, RuntimeFailure)  # the engine does not answer
            return
        if plan is None:
            self._is_starting = False
            return
        version = self._table.version if self._is_told else 0
        state = await self._parts.mesh.put(plan)
        self._trouble, self._is_starting = self._trouble_of(state), False
        self._assumed &= {peer.name for peer in state.peers if peer.answers is None}
        if state.is_by_other or state.version == plan.version:
            self._stuck, self._reached = "", wanted
            self._version = version if self._is_told else 0
            zones.mtu, zones.ranges = state.mtu, tuple(map(str, plan.ranges))
            self._parts.blocks.note_reserved(plan.ranges)
            zones.is_on = bool(self._table.way)
        else:
            self._stuck = state.obstacle or state.failure

    async def _planned(self, way: Way) -> Plan | None:
        """The plan from everything known now; None: this node has no block yet. Raises MeshFailure
        if this machine cannot take part, or if the check for that fails."""
        mesh, zones = self._parts.mesh, self._parts.blocks.zones
        # Once the network is off, nodes report nothing. The engine knows those of this machine.
        self._parts.blocks.beside = () if self._table.way else self._table.hand_over(machine())
        await (zones.look_if_possible() if self._reached and self._table.way else zones.look())
        await zones.list_tasks()  # a plan without them cuts off those on several networks
        if why := zones.obstacle or await mesh.obstacle(Way.ROUTES):
            zones.is_on = False
            raise MeshFailure(why)
        self._lacks = await mesh.obstacle(way)
        self._endpoint = self._endpoint or await self._parts.endpoint()
        self._key = await mesh.key() if way is Way.WIREGUARD and not self._lacks else ""
        return self._plan(way)

    @property
    def _is_alone(self) -> bool:
        return bool(self._lacks)

    def _trouble_of(self, state: MeshState) -> str:
        """The problem that users should solve. Other nodes get some time to answer; those that the
        servers have declared lost are reported elsewhere."""
        if self._is_alone and any(self._table.apart(machine(), is_alone=True)):
            return self._lacks
        if state.obstacle or state.failure or not state.trouble:
            self._well_at = self._parts.clock.monotonic()
            return state.trouble
        silent = [peer.name for peer in state.peers if peer.answers is False]
        is_known = all(
            name in self._table.nodes and self._table.nodes[name].lost for name in silent
        )
        is_new = self._parts.clock.monotonic() - self._well_at < SILENT_SECONDS
        return "" if is_known or is_new else state.trouble

    def _plan(self, way: Way) -> Plan | None:
        """The plan; None: this node has no block yet. Raises ValueError."""
        if not (blocks := self._parts.blocks.known):
            return None
        here, routes = machine(), self._parts.routes()
        zones = self._table.on_machine(self._parts.blocks.zones.here, here)
        ground = Ground(
            name=self._parts.name,
            cluster=self._parts.cluster,
            machine=here,
            version=self._wanted + 1,
            way=way,
            blocks=blocks,
            zones=zones,
            tasks=self._parts.blocks.zones.tasks,
            is_alone=self._is_alone,
            machines=(self._endpoint, *self._parts.servers),
            leading=self._parts.kernel.leading(
                routes if self._table.way else None, self.direct, self._table.running(zones)
            ),
        )
        plan, state = plan_of(ground, self._table, routes), self._parts.mesh.state
        return self._own_key.guarded(self._silent.follow(plan, state, is_told=self._is_told))

    async def ready(self) -> None:
        """Wait until the first attempt to apply a plan, up to a time limit."""
        if self._table.way and self._parts.blocks.known and not self._tried.is_set():
            self.change()  # the first block may have come after the last attempt
            await run_until_set(self._tried, self._parts.clock.sleep(GUARD_SECONDS))

    async def _decided(self) -> None:
        """A new node can get tasks before its first block. Their networks must wait for it."""
        blocks = self._parts.blocks
        if blocks.wanted and not blocks.known and await blocks.more():
            await run_until_set(self._heard, self._parts.clock.sleep(FOLLOWS_SECONDS))
            self.change()
        await self.ready()

    async def _guard(self) -> str:
        """Wait until the networks of this node are applied, here and on the other nodes that have
        them. Returns why they are not applied here."""
        if why := await self._in_force():
            return why
        try:
            async with asyncio.timeout(OTHERS_SECONDS):
                while self._is_told and self._table.settled not in {None, self._part().number}:
                    self._parts.wake()
                    self._heard.clear()
                    await self._heard.wait()
        except TimeoutError:
            log.warning("a container starts before all other nodes know its subnet")
        return await self._in_force()  # the containers of these networks were reported before

    async def _in_force(self) -> str:
        """Wait until all changes before this call are applied. Returns why they are not."""
        wanted = self._wanted
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(GUARD_SECONDS):
                while self._reached < wanted:
                    self._done.clear()
                    self._changed.set()
                    await self._done.wait()
                    if self._reached < wanted and self._stuck:
                        return self._stuck
                return ""
        return f"a change takes more than {GUARD_SECONDS:g} s, as on an overloaded machine"

    def news(self) -> pb.MeshPart | None:
        """The next message for the servers, if they do not know its content."""
        if self._is_starting and self._parts.blocks.wanted:
            return None  # other nodes would drop their routes to this one
        part = self._part() if self._table.way else None
        if part == self._told:
            return None
        told, self._told = self._told, part
        return part if part is None or told is None else shortened(part, told)

    def _part(self) -> pb.MeshPart:
        zones, state = self._parts.blocks.zones, self._parts.mesh.state
        takes_part = bool(zones.is_on or self._key) and not state.obstacle
        return self._own.told(
            zones.here,
            state,
            pb.MeshPart(
                endpoint=self._endpoint if takes_part else "",
                port=PORT,
                key="" if state.is_by_other else self._key,
                version=self._version,
                trouble=self._trouble,
                lacks_conntrack=self._parts.kernel.lacks_conntrack,
            ),
        )
