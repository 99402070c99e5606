"""The session with the control plane: one stream to the leader, reopened whenever it breaks.

A new session starts with the complete state: the facts and all reports in one direction, all
assignments in the other. So lost messages do not matter.
"""

import asyncio
from typing import Final

from agent.cluster import accept
from agent.execs import Execs
from agent.heartbeats import Heartbeats
from agent.intake import TASKS_PER_NODE_MAX, Gap, Intake, WholeSet
from agent.link import Link, LinkBroken, LinkDenied
from agent.named_servers import NamedServers
from agent.patience import Patience
from agent.session_parts import SessionParts
from agent.session_sender import Outdated, SessionCall, SessionSender
from agent.streams import STREAMS, Streams
from agent.witness import Witness
from orb.concurrency import run_until_first_ends
from orb.errors import Conflict, OrbError
from orb.logs import Logger
from orb.recoveries import LeftOver
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.wire import to_message
from orb.work import NodeFacts

RETRY_FIRST_MS: Final = 200
"""The longest first wait before the next server is tried; it doubles, and is partly random."""
RETRY_MAX_MS: Final = 8_000
"""Thousands of agents that reconnect at once must not overload a server."""
RETRY_REFUSED_MS: Final = 500
"""The longest wait while all servers refuse connections: they may be restarting."""
RETRY_LEFT_OVER_MS: Final = 2_000
"""The longest wait among former servers: the node must reach its own before it is down."""
SETTLED_SECONDS: Final = 10.0
"""A session that broke earlier counts as a failure, so that the waits grow."""
HINTS_FOLLOWED_MAX: Final = 3
"""Redirects to a leader that are followed at once; then the agent waits as after a failure."""
QUICK_TRIES_MAX: Final = 50
"""How often the wait is short because the leader cannot be reached at its own address. Through a
load balancer, each attempt may reach it. After so many, there is probably none."""
RETRY_BUSY_MS: Final = 2_000
"""The longest wait after a first timeout; it doubles while no server answers."""
BUSY_DOUBLINGS_MAX: Final = 3
WARN_EVERY_MS: Final = 30_000
"""The interval of log messages while no server answers."""

log = Logger("session")


class Session:
    """Keeps a session with the current leader."""

    def __init__(self, parts: SessionParts) -> None:
        self._parts = parts
        self._execs = Execs()
        self._addresses = list(parts.addresses)
        parts.chance.shuffle(self._addresses)
        self._told: tuple[str, ...] = ()
        """The addresses that the last server named. They are tried if no configured one answers:
        the servers may have been replaced while this agent ran."""
        self._named = NamedServers(parts.addresses, parts.probe)
        self._detours = 0
        """How often a leader was named but not tried, since the last session."""
        self._turn = self._failures = 0
        self._refused = False
        self._is_off = False
        """Whether the last attempt got no connection, as to a machine that is off."""
        self._wait_max_ms = RETRY_MAX_MS
        self._patience = Patience()
        self._failed = ""
        """The server that failed last."""
        self._tried: set[str] = set()
        """The servers that have failed in this round. Two that hang could otherwise take turns."""
        self._unanswered = 0
        """Consecutive attempts without a session."""
        self._warned_at = -WARN_EVERY_MS / 1000
        self._has_warned_of_cluster = False
        """Whether it was logged that the servers belong to another cluster than this machine."""
        self._witness = Witness()
        self._heartbeats = Heartbeats(parts.chance)
        self.server = ""
        """The server of the current session; empty: there is none."""

    async def run(self) -> None:
        """Keep a session open until cancelled."""
        leader, spare, hints = "", "", 0
        async with self._execs, asyncio.TaskGroup() as probes:
            while True:
                address = leader or spare or await self._next_address(probes)
                leader = await self._run_session(address)
                if leader and not await self._named.reachable([leader], probes):
                    self._note_detour(address, leader)
                    leader = ""
                hints = hints + 1 if leader else 0
                if not leader or hints > HINTS_FOLLOWED_MAX:
                    leader, hints = "", 0
                    spare = await self._pause(may_probe=self._is_off and not spare)

    async def _pause(self, *, may_probe: bool) -> str:
        """Wait after a failure, or return another server as soon as that accepts connections. With
        a whole wait for each server that is off, the node would be down before it finds one."""
        known = dict.fromkeys((*self._addresses, *self._told))
        if may_probe and (others := [one for one in known if one != self._failed]):
            return await self._named.first_to_accept(others, self._wait())
        await self._parts.clock.sleep(self._wait())
        return ""

    async def _next_address(self, probes: asyncio.TaskGroup) -> str:
        """The next server in turn, but none that has failed while others have not been tried."""
        known = self._addresses
        if self._unanswered >= len(known):
            told = await self._named.reachable(self._told, probes)
            known = list(dict.fromkeys((*known, *told)))
        if self._tried.issuperset(known):
            self._tried = {self._failed}
        for _ in known:
            self._turn += 1
            address = known[self._turn % len(known)]
            if address not in self._tried:
                return address
        return known[0]

    def _wait(self) -> float:
        if self._refused:
            longest = RETRY_REFUSED_MS
        elif silences := self._patience.silences:
            longest = RETRY_BUSY_MS << min(silences - 1, BUSY_DOUBLINGS_MAX)
        else:
            longest = min(self._wait_max_ms, RETRY_FIRST_MS << min(self._failures, 10))
            self._failures += 1
        return longest * (0.25 + 0.75 * self._parts.chance.random()) / 1000

    async def _run_session(self, address: str) -> str:
        """Run one session. Returns the address to try at once, such as that of the leader."""
        link, begun = None, self._parts.clock.monotonic()
        self._refused = self._is_off = False
        try:
            names = self._parts.names
            link = self._parts.dial(await names.target(address) if names else address)
            await self._exchange(link, address)
            self._patience.failed()
            self._note_failure(address, "it closed the session")
        except Outdated as reason:
            log.info(f"{reason}: reconnecting")
            return address
        except LinkBroken as broken:
            return self._after_break(address, link, broken)
        except TimeoutError:
            self._patience.timed_out(address)
            if link is not None and link.is_connected():
                self._named.note_no_session(address, self._told)
            self._note_failure(address, "it does not answer")
        except (Gap, OrbError) as error:
            self._patience.failed()
            self._note_failure(address, str(error))
        finally:
            if self.server and self._parts.clock.monotonic() - begun >= SETTLED_SECONDS:
                self._failures = 0
            had_session, self.server = bool(self.server), ""
            if link is not None:
                self._named.note_attempt(address, has_connected=had_session or link.is_connected())
                await link.close()
        return ""

    def _after_break(self, address: str, link: Link | None, broken: LinkBroken) -> str:
        """Record a broken link. Returns the address to try at once, if there is one."""
        self._parts.meshing.end(is_denied=isinstance(broken, LinkDenied))
        is_after_timeout = self._patience.silences > 0
        self._patience.failed(broken.leader)
        self._named.note_leader(broken.leader)
        if broken.is_from_leader:
            self._named.note_no_session(address, self._told)
        is_hint = broken.leader not in {"", address, self._failed}
        if is_hint or (link is not None and link.fall_back()):
            return broken.leader if is_hint else address
        self._refused = broken.refused
        if link is not None and not (self.server or broken.refused or link.is_connected()):
            self._is_off = not self._patience.is_leader(address)  # that one may only be busy
        if broken.leader not in {"", address} and not is_after_timeout:
            self._retry_soon()  # the server that failed last may have been elected since
        self._note_failure(address, str(broken))
        return ""

    async def _exchange(self, link: Link, address: str) -> None:
        parts, facts = self._parts, self._parts.machine.facts
        call = link.session()
        streams = Streams(link, parts.runtime, parts.images, parts.clock, self._execs)
        intake, self._witness = Intake(), Witness()
        self._heartbeats = Heartbeats(parts.chance)
        sender = SessionSender(parts, self._heartbeats, self._witness)
        try:
            async with self._patience.limit(address, link.is_connected):
                await self._send_hello(call, facts)
                first = await call.receive()
            if first is not None:
                self._check_cluster(first.welcome, address)
            self.server, self._unanswered, self._detours = address, 0, 0
            self._patience.succeeded()
            self._tried.clear()
            self._named.note_session()
            await run_until_first_ends(
                streams.run(),  # first, so that it is ready when the server requests a stream
                sender.run(link, call, facts, intake),
                self._receive(link, call, first, intake, streams),
                self._parts.former_volumes.run(),
                self._witness.run(),
            )
        finally:
            call.cancel()

    async def _send_hello(self, call: SessionCall, facts: NodeFacts) -> None:
        """Send the complete state of this node."""
        self._parts.reporter.restart()
        self._parts.contents.restart()
        self._parts.images.restart()
        routes, mesh = self._parts.network.begin(), self._parts.meshing.begin()
        self._parts.metrics.restart()
        held = self._parts.reporter.take(TASKS_PER_NODE_MAX)
        reports = [to_message(report, types_pb2.Report) for report in held]
        told, cluster = to_message(facts, types_pb2.NodeFacts), self._parts.cluster
        hello = pb.Hello(facts=told, reports=reports, cluster=cluster.known(), index=cluster.index)
        hello.takes_route_changes, hello.route_checksums, hello.mesh_checksums = True, routes, mesh
        hello.unreached.extend(self._named.unreached)
        hello.blocks.extend(self._parts.blocks.known)
        hello.recoveries.extend(cluster.recoveries())
        if (checksum := self._parts.task_ports.begin()) is not None:
            hello.node_addresses = checksum
        await call.send(pb.AgentMessage(hello=hello))

    def _check_cluster(self, welcome: pb.Welcome, address: str) -> None:
        """Remember the first cluster. Raises Conflict for a foreign or left-over server."""
        is_new = not self._parts.cluster.known()
        try:
            accept(self._parts.cluster, welcome.cluster, welcome.recoveries)
        except Conflict as refusal:
            self._named.note_no_session(address, self._told)
            if isinstance(refusal, LeftOver):
                self._wait_max_ms = RETRY_LEFT_OVER_MS
            if not self._has_warned_of_cluster:  # warn at once, then as often as of other failures
                self._has_warned_of_cluster = True
                self._warned_at = -WARN_EVERY_MS / 1000
            raise
        self._wait_max_ms = RETRY_MAX_MS
        if self._parts.names is not None:
            self._parts.names.learn(one for one in welcome.servers if one not in self._told)
        self._told = tuple(welcome.servers) or self._told
        self._parts.former_volumes.add(welcome.lost_volumes, is_reinstalled=is_new)

    async def _receive(
        self,
        link: Link,
        call: SessionCall,
        first: pb.ServerMessage | None,
        intake: Intake,
        streams: Streams,
    ) -> None:
        message = first
        while message is not None:
            match message.WhichOneof("message"):
                case "welcome":
                    self._check_cluster(message.welcome, self.server)
                    self._heartbeats.ask(message.welcome.heartbeat_ms)
                    self._patience.factor = message.welcome.patience
                    servers = message.welcome.servers  # another address may be a load balancer
                    is_alone = len(servers) == 1
                    self._patience.only_server = (self.server, *servers) if is_alone else ()
                    link.separate_streams(wanted=self.server in servers or is_alone)
                case "assignments":
                    self._parts.task_ports.note_assignments()
                    await self._parts.network.ready()
                    await self._parts.meshing.ready()
                    self._take(message.assignments, intake)
                case "routes" | "blocks" | "mesh" | "try_tasks" | "node_addresses":
                    self._take_addresses(message)
                case "contents":
                    self._parts.contents.take(message.contents.contents)
                case "login" | "no_image" | "unneeded_images":
                    self._parts.images.take(message)
                case kind if kind in STREAMS:
                    streams.hear(message)
                case _:
                    log.warning(
                        "the server is newer and sends messages that this agent does not support"
                    )
            message = await call.receive()

    def _take_addresses(self, message: pb.ServerMessage) -> None:
        """Accept routes, the container network, addresses of others, or this node's blocks."""
        if message.HasField("routes"):
            self._parts.network.take(message.routes)
        elif message.HasField("mesh"):
            self._parts.meshing.take(message.mesh)
        elif message.HasField("node_addresses"):
            self._parts.task_ports.take(message.node_addresses)
        elif message.HasField("try_tasks"):
            self._witness.take(message.try_tasks)
        else:
            self._parts.blocks.take(message.blocks.blocks, message.blocks.network)

    def _take(self, message: pb.Assignments, intake: Intake) -> None:
        taken = intake.take(message)
        self._parts.cluster.index = message.index
        if isinstance(taken, WholeSet):
            self._warned_at = -WARN_EVERY_MS / 1000
            self._has_warned_of_cluster = False
            log.info("in session", server=self.server, tasks=len(taken.assignments))
            self._parts.duties.take(taken.assignments)
        elif taken is not None:
            self._parts.duties.change(taken.assignments, taken.removed)

    def _retry_soon(self) -> None:
        """Make the wait short after a redirect that is not followed."""
        self._detours += 1
        self._refused = self._detours <= QUICK_TRIES_MAX

    def _note_detour(self, address: str, leader: str) -> None:
        self._retry_soon()
        self._named.note_attempt(leader, has_connected=False)
        self._note_failure(address, f"it names the leader {leader}, which accepts no connection")

    def _note_failure(self, address: str, why: str) -> None:
        self._failed = address
        self._tried.add(address)
        self._unanswered += 1
        self._named.doubt(address)
        log.debug("a session failed", server=address, why=why)
        if (now := self._parts.clock.monotonic()) - self._warned_at >= WARN_EVERY_MS / 1000:
            self._warned_at = now
            log.warning("not connected: trying the next server", server=address, why=why)
