"""The connection to one server: a Protocol and its implementation with gRPC over mutual TLS."""

import asyncio
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, Protocol, cast

import grpc
from google.protobuf.message import Message

from agent.last_certificate import LastCertificate
from agent.own_certificate import OwnCertificate
from orb.errors import NotLeader
from orb.logs import Logger
from orb.tls import TO_SERVERS, Credentials
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2

MESSAGE_BYTES_MAX: Final = 16 * 1024 * 1024
"""The largest message in either direction; a larger one breaks the session."""
WINDOW_BYTES: Final = 4 * 1024 * 1024
"""A server waits while so much of one stream on the session's connection is unread."""
KEEPALIVE_EVERY_MS: Final = 2_000
"""The interval of keepalive pings; servers must allow it."""
KEEPALIVE_ANSWER_MS: Final = 4_000
"""A connection without an answer to a ping for this long counts as broken."""
STREAMS_ANSWER_MS: Final = 60_000
"""The same for a connection that has only streams. On a slow link, pings wait behind their data."""
STREAMS_IDLE_MS: Final = 5_000
"""That connection is closed when it has had no stream for this long: it has no pings then, so a
firewall may forget it. The idle timeout of gRPC would close it only the first time."""
LEADER_KEY: Final = "orb-leader"
ERROR_KEY: Final = "orb-error"
STREAM_KEY: Final = "orb-stream"
CHECK_DATES: Final = "check the dates of the certificates, and the clocks of the servers"

_SERVICE: Final = "/orb.v1.Agents/"
_CLOSED: Final = "the server closed the stream"
_ENDED_IN_WRITE: Final = "Internal error from Core"
"""If a call ends during a write, gRPC drops the server's reason and the name of the leader for this
text. The next server names the leader."""
_OPTIONS: Final = (
    *TO_SERVERS,
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_send_message_length", MESSAGE_BYTES_MAX),
    ("grpc.keepalive_time_ms", KEEPALIVE_EVERY_MS),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),
)
_SESSION_OPTIONS: Final = (
    *_OPTIONS,
    ("grpc.keepalive_timeout_ms", KEEPALIVE_ANSWER_MS),
    # Without this option it takes a minute to detect a peer that is stopped while its kernel
    # answers.
    ("grpc.http2.ping_timeout_ms", KEEPALIVE_ANSWER_MS),
    # Keepalive pings pause while data arrives. The pings that measure the bandwidth are sent just
    # then, so on a slow link their answers would wait behind the data and break the session.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", WINDOW_BYTES),
)
_STREAMS_OPTIONS: Final = (
    *_OPTIONS,
    ("grpc.keepalive_timeout_ms", STREAMS_ANSWER_MS),
    ("grpc.http2.ping_timeout_ms", STREAMS_ANSWER_MS),
)
_REFUSED: Final = "Connection refused"
"""Part of gRPC's error message for a refused connection."""
_CLOSED_AT_ONCE: Final = re.compile(r"failed to connect to all addresses.*Socket closed")
"""All that gRPC says if the server refuses the certificate of this node."""

_DATES: Final = {
    "certificate is not yet valid": (
        "the certificates are not valid yet: check the clock of this machine"
    ),
    "certificate has expired": (
        "a certificate has expired: check the clock of this machine, or renew it with "
        "`orbctl init --renew`"
    ),
}


log = Logger("session")


class LinkBroken(Exception):
    """The server cannot be reached or has ended the call."""

    def __init__(self, message: str, *, leader: str = "", refused: bool = False) -> None:
        super().__init__(message)
        self.leader = leader
        """The leader, if the server named it."""
        self.refused = refused
        """The connection was refused: an immediate retry is cheap."""
        self.is_from_leader = False
        """The server has given another reason than that it does not lead."""


class LinkDenied(LinkBroken):
    """The server does not take this machine for the node."""


class Exchange[Out, In](Protocol):
    """A bidirectional stream. Each method raises LinkBroken."""

    async def send(self, message: Out) -> None:
        """Send a message; waits while the other side accepts none."""
        ...

    async def receive(self) -> In | None:
        """The next message; None once the other side has closed the stream normally."""
        ...

    async def finish(self) -> None:
        """Close the sending direction."""
        ...

    def cancel(self) -> None:
        """Cancel the call; does nothing if it has ended."""
        ...


class Link(Protocol):
    """A connection to one server."""

    def session(self) -> Exchange[pb.AgentMessage, pb.ServerMessage]:
        """Open the session of a node."""
        ...

    def is_connected(self) -> bool:
        """Whether the connection for the session is open, and its handshake complete."""
        ...

    def separate_streams(self, *, wanted: bool) -> None:
        """Set whether further streams get a second connection, so that the session does not wait
        behind their data. Only for an address that always leads to the same server."""
        ...

    async def close_idle(self, now: float) -> None:
        """Close the second connection if it is idle. Call it regularly, with a time in seconds."""
        ...

    def logs(self, stream: int) -> Exchange[pb.LogChunk, pb.SendLogsReply]:
        """Open the stream for the log lines that StartLogs *stream* requested."""
        ...

    def exec(self, stream: int) -> Exchange[pb.ExecFromTask, pb.ExecToTask]:
        """Open the stream for the command that StartExec *stream* requested."""
        ...

    def image_out(self, stream: int) -> Exchange[types_pb2.ImagePart, types_pb2.ImageWord]:
        """Open the stream for the image that StartSendImage *stream* requested."""
        ...

    def image_in(self, stream: int) -> Exchange[types_pb2.ImageWord, types_pb2.ImagePart]:
        """Open the stream for the image that StartReceiveImage *stream* announced."""
        ...

    async def is_outdated(self) -> bool:
        """Whether the server accepts a newer certificate than the one this link uses. Call it
        regularly, and only during a session: it does not wait for the server."""
        ...

    def fall_back(self) -> bool:
        """After a failure, prepare an attempt with the former certificate; return whether there is
        one. A server whose clock is behind refuses a new certificate for a while."""
        ...

    async def close(self) -> None:
        """Close the connection and all its streams."""
        ...


Dial = Callable[[str], Link]
"""Creates the link to a server's `host:port`; the link connects when it is first used."""


def dial_with(certificates: Path, node: str = "", memory: Path | None = None) -> Dial:
    """Connect with the certificates in this folder; new ones apply from the next link on. If the
    name of the *node* is given, those of others are ignored. The folder *memory* keeps that of the
    last session over a restart.

    The returned function raises NotFound or InvalidInput if a file is missing or damaged.
    """
    owner = f"node:{node}" if node else ""
    own = OwnCertificate(Credentials.in_directory(certificates), owner, LastCertificate(memory))
    return lambda address: GrpcLink(address, own)


class GrpcLink:
    """A gRPC channel for the session, and perhaps one for streams."""

    def __init__(self, address: str, own: OwnCertificate) -> None:
        self._address, self._own, self._used = address, own, own.once or own.current()
        own.once = None
        self._channel = grpc.aio.secure_channel(address, self._used.tls, options=_SESSION_OPTIONS)
        self._second: grpc.aio.Channel | None = None
        self._is_separate, self._needed_at = False, 0.0
        self._calls: list[grpc.aio.Call] = []
        """Those of the second channel that may be open."""
        self._trial: grpc.aio.Channel | None = None
        """A channel that only finds out whether the server accepts the newest certificate."""
        self._tried, self._has_warned = self._used, False

    def session(self) -> _Call[pb.AgentMessage, pb.ServerMessage]:
        """Open the session of a node."""
        return self._begin("Session", pb.ServerMessage, None)

    def is_connected(self) -> bool:
        """Whether the connection for the session is open, and its handshake complete."""
        return self._channel.get_state() is grpc.ChannelConnectivity.READY

    def separate_streams(self, *, wanted: bool) -> None:
        """Set whether further streams get a second channel, which connects while they need it."""
        self._is_separate = wanted

    async def close_idle(self, now: float) -> None:
        """Close the second channel if it has had no stream for STREAMS_IDLE_MS."""
        if self._calls:
            self._calls, self._needed_at = [call for call in self._calls if not call.done()], now
        elif self._second is not None and now - self._needed_at >= STREAMS_IDLE_MS / 1000:
            idle, self._second = self._second, None
            await idle.close(None)

    def logs(self, stream: int) -> _Call[pb.LogChunk, pb.SendLogsReply]:
        """Open the stream for the log lines that StartLogs *stream* requested."""
        return self._begin("SendLogs", pb.SendLogsReply, stream)

    def exec(self, stream: int) -> _Call[pb.ExecFromTask, pb.ExecToTask]:
        """Open the stream for the command that StartExec *stream* requested."""
        return self._begin("ServeExec", pb.ExecToTask, stream)

    def image_out(self, stream: int) -> _Call[types_pb2.ImagePart, types_pb2.ImageWord]:
        """Open the stream for the image that StartSendImage *stream* requested."""
        return self._begin("SendImage", types_pb2.ImageWord, stream)

    def image_in(self, stream: int) -> _Call[types_pb2.ImageWord, types_pb2.ImagePart]:
        """Open the stream for the image that StartReceiveImage *stream* announced."""
        return self._begin("ReceiveImage", types_pb2.ImagePart, stream)

    async def is_outdated(self) -> bool:
        """Whether a connection with a newer certificate has succeeded. A server whose clock is
        behind refuses that certificate for a while, and the node would count as down."""
        self._own.accept(self._used)
        newest = self._own.current()
        if newest is not self._tried:
            former, self._tried, self._has_warned = self._trial, newest, False
            self._trial = grpc.aio.secure_channel(self._address, newest.tls, options=_OPTIONS)
            if former is not None:
                await former.close(None)
        if self._trial is None:
            return False
        state = self._trial.get_state(try_to_connect=True)  # gRPC tries again by itself
        if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE and not self._has_warned:
            self._has_warned = True
            log.warning(
                "no connection succeeds with the new certificate: this session keeps the former",
                server=self._address,
                remedy=CHECK_DATES,
            )
        return state is grpc.ChannelConnectivity.READY

    def fall_back(self) -> bool:
        """Give the next link the certificate of the last session, if this one could not connect
        with a newer one."""
        has_failed = self._channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE
        if has_failed and self._used is not self._own.accepted:
            self._own.once = self._own.accepted
        return self._own.once is not None

    async def close(self) -> None:
        """Close the channels and all their streams."""
        for channel in (self._channel, self._second, self._trial):
            if channel is not None:
                await channel.close(None)

    def _begin[Received: Message, Sent: Message](
        self, method: str, answer: type[Received], stream: int | None
    ) -> _Call[Sent, Received]:
        """Open a call as a stream in both directions: on the wire, a unary response is a stream
        with one message."""
        channel = self._channel
        if stream is not None and self._is_separate:
            channel = self._second = self._second or grpc.aio.secure_channel(
                self._address, self._used.tls, options=_STREAMS_OPTIONS
            )
        begin = channel.stream_stream(_SERVICE + method, _serialize, answer.FromString)
        metadata = None if stream is None else ((STREAM_KEY, str(stream)),)
        call = cast("grpc.aio.StreamStreamCall[Sent, Received]", begin(None, metadata=metadata))
        if channel is self._second:
            self._calls.append(call)
        return _Call(call)


class _Call[Sent: Message, Received: Message](Exchange[Sent, Received]):
    """A gRPC call as an Exchange."""

    def __init__(self, call: grpc.aio.StreamStreamCall[Sent, Received]) -> None:
        self._call = call

    async def send(self, message: Sent) -> None:
        try:
            await self._call.write(message)
        except grpc.aio.AioRpcError as error:
            raise _broken(error) from error
        except asyncio.InvalidStateError as error:
            raise await self._why_over() from error

    async def receive(self) -> Received | None:
        try:
            message = await self._call.read()
        except grpc.aio.AioRpcError as error:
            raise _broken(error) from error
        return cast("Received", message) if isinstance(message, Message) else None

    async def finish(self) -> None:
        try:
            await self._call.done_writing()
        except grpc.aio.AioRpcError as error:
            raise _broken(error) from error

    def cancel(self) -> None:
        self._call.cancel()

    async def _why_over(self) -> LinkBroken:
        """The reason that the server gave for the end of the call."""
        metadata, details = await self._call.trailing_metadata(), await self._call.details()
        return _explained(LinkBroken(in_words(details or _CLOSED)), metadata)


def _broken(error: grpc.aio.AioRpcError) -> LinkBroken:
    reason = in_words(error.details() or error.code().name)
    kind = LinkDenied if error.code() is grpc.StatusCode.PERMISSION_DENIED else LinkBroken
    return _explained(kind(reason, refused=_REFUSED in reason), error.trailing_metadata())


def in_words(reason: str) -> str:
    """The message of gRPC, or an explanation if it is unclear, as when clocks differ."""
    if reason == _ENDED_IN_WRITE:
        return _CLOSED
    if _CLOSED_AT_ONCE.match(reason):
        return f"it closes the connection at once, perhaps for this certificate: {CHECK_DATES}"
    return next((words for said, words in _DATES.items() if said in reason), reason)


def _explained(broken: LinkBroken, metadata: object) -> LinkBroken:
    """Add what the server has said in the *metadata* that ended the call."""
    said = dict(iter(cast("Iterable[tuple[str, str | bytes]]", metadata or ())))
    broken.leader = str(said.get(LEADER_KEY, ""))
    broken.is_from_leader = said.get(ERROR_KEY) not in {None, NotLeader.__name__}
    return broken


def _serialize(message: Message) -> bytes:
    return message.SerializeToString()
