"""The gRPC service for agents: sessions, and streams of output, commands and images."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import suppress
from typing import Final

import grpc
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from controlplane.dispatcher import lost_containers
from controlplane.dispatcher.callers import Certified
from controlplane.dispatcher.checks import (
    checked_counts,
    checked_facts,
    checked_metrics,
    checked_report,
    checked_seen,
    checked_size,
)
from controlplane.dispatcher.dispatcher import Dispatcher
from controlplane.dispatcher.foreign_agents import Forgotten
from controlplane.dispatcher.lost_changes import Obeyed
from controlplane.dispatcher.relays import AnyRelay, lost
from controlplane.dispatcher.route_messages import Receiver
from controlplane.dispatcher.sessions import Session
from controlplane.edge import (
    CertificateExpiries,
    Context,
    Edge,
    caller,
    certified_at,
    certified_until,
    host_of,
)
from orb.checksums import usable
from orb.concurrency import run_until_first_ends
from orb.errors import Conflict, Denied, InvalidInput, OrbError, Unavailable
from orb.ids import NodeName, ServiceKey
from orb.logs import Logger
from orb.metrics import MetricsReport
from orb.routes import Seen, Traffic
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from orb.v1.agent_pb2_grpc import AgentsServicer
from orb.wire import to_record
from orb.work import NodeFacts, Report, Usage

HELLO_WITHIN_S: Final = 10.0
"""The timeout for the first message of a session, in seconds."""
WRITE_WITHIN_S: Final = 10.0
"""A session ends if its agent accepts no message for this long, in seconds."""
WRITE_BYTES_PER_S_MIN: Final = 16 * 1024
"""That time grows by a second for so many bytes of a message: it includes the transfer."""
_STREAM: Final = "orb-stream"
_HANDLERS: Final = {
    (True, True): grpc.stream_stream_rpc_method_handler,
    (True, False): grpc.stream_unary_rpc_method_handler,
}
"""By whether the agent and the server send a stream."""

log = Logger("dispatcher")


class Agents(AgentsServicer):
    """The RPCs for agents."""

    def __init__(
        self,
        dispatcher: Dispatcher,
        edge: Edge,
        ends: CertificateExpiries | None = None,
        note_unreached: Callable[[NodeName, Sequence[str]], None] = lambda _node, _servers: None,
    ) -> None:
        self._note_unreached = note_unreached
        self._dispatcher = dispatcher
        self._edge = edge
        self._ends = ends or CertificateExpiries()

    def add_to(self, server: grpc.aio.Server) -> None:
        """Serve the RPCs. Unlike with the generated function, they may write serialized bytes."""
        service, handlers = pb.DESCRIPTOR.services_by_name["Agents"], {}
        for rpc in service.methods:
            parse = GetMessageClass(rpc.input_type).FromString
            handler = _HANDLERS[rpc.client_streaming, rpc.server_streaming]
            handlers[rpc.name] = handler(getattr(self, rpc.name), parse, _serialized)
        # Only a registered RPC has its own queue: images must not wait behind new sessions.
        server.add_registered_method_handlers(service.full_name, handlers)

    async def Session(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[pb.AgentMessage], context: Context
    ) -> None:
        """The session of a node."""
        await self._edge.answer(context, self._session(requests, context))

    async def SendLogs(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[pb.LogChunk], context: Context
    ) -> pb.SendLogsReply:
        """Receive the output of a task."""
        return await self._edge.answer(context, self._logs(requests, context))

    async def ServeExec(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[pb.ExecFromTask], context: Context
    ) -> None:
        """Relay a command inside a task."""
        await self._edge.answer(context, self._both_ways(requests, context))

    async def SendImage(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[types_pb2.ImagePart], context: Context
    ) -> None:
        """Receive an image from a node."""
        await self._edge.answer(context, self._both_ways(requests, context))

    async def ReceiveImage(  # noqa: N802 - gRPC's name
        self, requests: AsyncIterator[types_pb2.ImageWord], context: Context
    ) -> None:
        """Send an image to a node."""
        await self._edge.answer(context, self._both_ways(requests, context))

    async def _session(self, requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        node = _node(context)
        hello = await _hello(requests)
        facts = checked_facts(to_record(hello.facts, NodeFacts, "hello.facts"), node)
        reports = _reports(hello.reports, "hello.reports")
        cluster = hello.cluster if hello.HasField("cluster") else None
        self._note_unreached(node, hello.unreached)
        try:
            await self._dispatcher.check_recoveries(node, hello.cluster, hello.recoveries)
            session = await self._dispatcher.enter(
                facts,
                reports,
                cluster,
                host_of(context),
                Certified(certified_at(context), certified_until(context)),
                obeyed=Obeyed(hello.cluster, tuple(hello.recoveries), hello.index, hello.blocks),
            )
        except Conflict:
            await _write(context, self._identity())  # the agent logs the details
            raise
        except Forgotten as refusal:
            if reports or refusal.is_new:
                await self._dismiss(requests, context, has_cluster=cluster is not None)
            raise
        receiver = Receiver(hello.takes_route_changes, usable(hello.route_checksums))
        session.routes_told.receiver = receiver
        session.mesh_told.checksums = usable(hello.mesh_checksums)
        if hello.HasField("node_addresses"):
            session.addresses_told.checksum = hello.node_addresses
        self._ends.note_caller(context)
        log.info("an agent has connected", node=node, tasks=len(reports))
        talk = _SessionStream(self._dispatcher, session)
        try:
            await run_until_first_ends(talk.listen(requests, reports), talk.speak(context))
        finally:
            self._dispatcher.sessions.leave(session)
            log.info("an agent has left", node=node)

    def _identity(self) -> pb.ServerMessage:
        """The welcome of an agent that gets no session."""
        state = self._dispatcher.state
        welcome = pb.Welcome(cluster=state.cluster, recoveries=state.recoveries)
        return pb.ServerMessage(welcome=welcome)

    async def _dismiss(
        self, requests: AsyncIterator[pb.AgentMessage], context: Context, *, has_cluster: bool
    ) -> None:
        """Let the agent of a removed node end its tasks and routes; waits until it has agreed."""
        state = self._dispatcher.state
        if has_cluster:
            await _write(context, self._identity())
        nothing = pb.Routes(version=state.index, full=True, network=state.network)
        await _write(context, pb.ServerMessage(routes=nothing))
        await _write(context, pb.ServerMessage(assignments=pb.Assignments(version=1, full=True)))
        with suppress(TimeoutError):
            async with asyncio.timeout(HELLO_WITHIN_S):
                async for message in requests:
                    if message.heartbeat.version:
                        return

    async def _logs(
        self, requests: AsyncIterator[pb.LogChunk], context: Context
    ) -> pb.SendLogsReply:
        node = _node(context)
        relay = self._dispatcher.relays.claim(_number(context), node)
        error: OrbError | None = lost(node)
        try:
            await _until_left(relay, requests)
            # For gRPC a broken stream ends like a complete one, but it cannot be written to.
            with suppress(grpc.aio.InternalError):
                await context.send_initial_metadata(())
                error = None
        finally:
            relay.end(error)
        return pb.SendLogsReply()

    async def _both_ways(self, requests: AsyncIterator[Message], context: Context) -> None:
        node = _node(context)
        relay = self._dispatcher.relays.claim(_number(context), node)

        async def to_agent() -> None:
            async for message in relay.outgoing.read():
                await context.write(message)
            await asyncio.Event().wait()  # the agent ends the stream

        try:
            await run_until_first_ends(_until_left(relay, requests), to_agent())
        finally:
            relay.end(lost(node))


class _SessionStream:
    """Reads and writes the messages of one session."""

    def __init__(self, dispatcher: Dispatcher, session: Session) -> None:
        self._dispatcher = dispatcher
        self._session = session
        self._has_complained = False
        """Whether invalid metrics of this node were already logged."""

    async def listen(self, requests: AsyncIterator[pb.AgentMessage], first: list[Report]) -> None:
        """Process the agent's messages until it disconnects or the connection is lost."""
        dispatcher, session = self._dispatcher, self._session
        await dispatcher.report(session, first)
        async for message in requests:
            match message.WhichOneof("message"):
                case "heartbeat":
                    usage, version = _usage(message.heartbeat), message.heartbeat.version
                    dispatcher.heard(session, usage, message.heartbeat.sent_at)
                    dispatcher.unknown.heard(session, version, usage)
                    lost_containers.counted(dispatcher.state, session, version, usage)
                    dispatcher.receiving(session, version)
                case "reports":
                    dispatcher.heard(session, None)
                    await dispatcher.report(session, _reports(message.reports.reports, "reports"))
                case "facts":
                    facts = to_record(message.facts, NodeFacts, "facts")
                    dispatcher.facts(session, checked_facts(facts, session.node))
                case "needs":
                    session.need(message.needs.digests)
                case "hello":
                    raise InvalidInput("a session may have only one hello, as its first message")
                case kind:
                    self._hear(kind, message)

    def _hear(self, kind: str | None, message: pb.AgentMessage) -> None:
        """Process a message about the proxy, usage or images; ignores kinds of newer agents."""
        dispatcher, session = self._dispatcher, self._session
        if kind == "seen":
            newest = dispatcher.traffic.routes.version
            seen = checked_seen(to_record(message.seen, Seen, kind), newest)
            dispatcher.traffic.seen(session.node, seen, is_first_release=session.is_first_release)
        elif kind == "traffic":
            rows = checked_size([*message.traffic.traffic, *message.traffic.only_dropped])
            counts = [checked_counts(to_record(row, Traffic, kind)) for row in rows]
            dispatcher.measured(session, counts)
            waiting = checked_size(message.traffic.waiting)
            dispatcher.waited(to_record(key, ServiceKey, kind) for key in waiting)
        elif kind == "mesh":
            dispatcher.mesh.heard(session.node, message.mesh)
        elif kind == "reached":
            dispatcher.witnesses.heard(
                session.node, message.reached.tasks, message.reached.endpoints
            )
        elif kind == "metrics":
            self._take_metrics(message.metrics)
        else:
            dispatcher.images.heard(session.node, message)

    def _take_metrics(self, message: types_pb2.MetricsReport) -> None:
        """Drop invalid measurements: they must not end the session."""
        try:
            report = checked_metrics(to_record(message, MetricsReport, "metrics"))
        except InvalidInput as error:
            if not self._has_complained:
                log.warning("metrics are left out", node=self._session.node, why=error.message)
            self._has_complained = True
            return
        self._dispatcher.metered(self._session, report)

    async def speak(self, context: Context) -> None:
        """Send the agent each change until the session ends. Raises the reason."""
        session, traffic = self._session, self._dispatcher.traffic
        session.on_urgent = traffic.turns.hurry
        while session.ended is None:
            session.wake.clear()
            session.is_urgent = False
            await self._send_news(context)
            await session.wake.wait()
            await traffic.turns.take(session, is_urgent=session.is_urgent)
        raise session.ended

    async def _send_news(self, context: Context) -> None:
        """Separate from `speak`, so that a waiting session does not keep its last message."""
        dispatcher = self._dispatcher
        state, traffic = dispatcher.state, dispatcher.traffic
        session, known = self._session, (dispatcher.encoder, traffic, dispatcher.mesh)
        for message in session.messages(state, *known, dispatcher.addresses):
            if not isinstance(message, bytes) and message.HasField("assignments"):
                message.assignments.index = state.index
            with traffic.turns.writing(len(state.nodes)):
                await _write(context, message, dispatcher.pace.patience)
            await traffic.turns.take(is_urgent=True)  # many writes may end at once


def _serialized(message: Message | bytes) -> bytes:
    return message if isinstance(message, bytes) else message.SerializeToString()


def _usage(beat: pb.Heartbeat) -> Usage | None:
    return to_record(beat.usage, Usage) if beat.HasField("usage") else None


def _reports(messages: Iterable[types_pb2.Report], path: str) -> list[Report]:
    return [checked_report(to_record(message, Report, path)) for message in messages]


def _transfer_s(message: pb.ServerMessage | bytes) -> int:
    size = len(message) if isinstance(message, bytes) else message.ByteSize()
    return size // WRITE_BYTES_PER_S_MIN


async def _write(context: Context, message: pb.ServerMessage | bytes, patience: int = 1) -> None:
    within_s = WRITE_WITHIN_S * patience + _transfer_s(message)
    try:
        async with asyncio.timeout(within_s):
            await context.write(message)
    except TimeoutError:
        raise Unavailable(f"the agent took no message for {within_s:.0f} s") from None


async def _hello(requests: AsyncIterator[pb.AgentMessage]) -> pb.Hello:
    try:
        async with asyncio.timeout(HELLO_WITHIN_S):
            first = await anext(requests, None)
    except TimeoutError:
        raise InvalidInput(f"no hello came within {HELLO_WITHIN_S:.0f} s") from None
    if first is None or first.WhichOneof("message") != "hello":
        raise InvalidInput("the first message of a session must be its hello")
    return first.hello


async def _until_left(relay: AnyRelay, requests: AsyncIterator[Message]) -> None:
    """Relay the agent's messages until it has sent all or the reader has disconnected."""

    async def hand_on() -> None:
        async for message in requests:
            await relay.incoming.put(message)  # type: ignore[arg-type]  # both are of one kind

    await run_until_first_ends(hand_on(), relay.incoming.left.wait())


def _node(context: Context) -> NodeName:
    """The node that calls. Raises Denied for other callers."""
    who = caller(context)
    if who.kind != "node":
        raise Denied(
            f"{who} is not a node", remedy="agents need a certificate of the kind `node:<name>`"
        )
    return NodeName(who.name)


def _number(context: Context) -> int:
    """The number of the stream that the agent opens. Raises InvalidInput."""
    metadata = dict(context.invocation_metadata() or ())
    text = str(metadata.get(_STREAM, ""))
    if not (text.isascii() and text.isdigit()):
        raise InvalidInput(f"the metadata `{_STREAM}` must be the number of a stream")
    return int(text[:18])
