"""Connects to the servers: finds the leader, retries requests, and stops after a timeout.

A request is only repeated if that is safe: reads always are. Writes have a client id and a sequence
number, so that the servers repeat the first answer.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # gRPC's own log would mix with our messages

import grpc
from google.protobuf.message import Message

from cli.channel_credentials import channel_credentials
from cli.channel_options import KEEPALIVE_ANSWER_MS, UPLOAD_ANSWER_MS, channel_options
from cli.channel_users import Users
from cli.contexts import Context
from cli.diagnose import PROBE_S, diagnose, wrong_dates
from cli.processes import age_s
from cli.queries import Unreachable
from cli.rpc_errors import ANSWER_S, closed, kind_of, metadata_of, too_slow, translated
from cli.time_limit import TimeLimit, raise_if_cancelled
from orb import errors
from orb.clock import Clock, SystemClock
from orb.errors import NoQuorum, OrbError, Unavailable, Unknown
from orb.v1 import control_pb2 as pb

PATIENCE_S: Final = 3.6
"""How long to wait for a leader, from the start of orbctl for its first request. With the
diagnosis, an error appears within 5 s."""
PATIENCE_AT_LEAST_S: Final = 2.0
"""The minimum wait, even if orbctl itself started slowly."""
CONNECT_S: Final = 2.0
"""The timeout for connecting, in seconds; then the servers are unreachable."""
CONNECT_AT_LEAST_S: Final = 0.3
"""The minimum timeout for connecting, even if no time is left."""
WHY_S: Final = 0.5
"""The timeout for asking a server why there is no leader, in seconds."""
PAUSE_S: Final = 0.15
"""The pause between two attempts, in seconds."""
REDIAL_S: Final = 0.03
"""The same if the next attempt may reach the leader through a load balancer."""
CONNECTIONS_MAX: Final = 5
"""Connections that a bidirectional stream tries while other requests give them up."""
LONG_S: Final = 1.0
"""An attempt that took longer has used up the time that was meant for finding a leader."""
SLOW_S: Final = 60.0
"""The timeout of the one repetition after such an attempt: 3 MiB need 0.5 Mbit/s."""
ASKING_AGAIN: Final = "No answer yet; sending the request again, for up to {:.0f} s …"
PLAN_S: Final = 300.0
"""The timeout for a plan, in seconds: that of thousands of replicas can take minutes."""
STILL_PLANNING: Final = f"Waiting up to {PLAN_S / 60:.0f} minutes for the server's plan …"
UNANSWERED: Final = "\nThe servers had not answered yet: the change may or may not have been made."
LOST_ANSWER: Final = "; an answer was lost, so the change may or may not have been made"
LOST_BEFORE: Final = "\nbefore that an answer was lost, so the change may or may not have been made"
NAME_ALL: Final = (
    "try again in a moment; the context must name every server by an address that this machine "
    "reaches, and the firewall and `listen` of that server must let it in"
)
READS: Final = frozenset({"Authority", "Describe", "FindImages", "Get", "History", "Plan", "Top"})
"""The methods that change nothing."""
WHO_LEADS: Final = pb.GetRequest(kind="KIND_ENVIRONMENTS", limit=1)
"""A small question that only the leader answers."""
SERVICE: Final = "/orb.v1.Control/"


class Channels:
    """The connections to the servers of one context, and the last known leader. *warn* gets a
    message if a change is cancelled before its answer, or if an answer is slow."""

    def __init__(
        self,
        context: Context,
        clock: Clock | None = None,
        *,
        warn: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._warn = warn
        self._context = context
        self._clock = clock or SystemClock()
        self._credentials = channel_credentials(context)
        self._open: dict[str, grpc.aio.Channel] = {}
        self._users, self._closed = Users(), list[grpc.aio.Channel]()
        self._leader = ""
        self._servers = list(context.servers)
        """First the one that answered last. Those that could not answer are the last: they may be
        cut off, not members yet, or name the leader by an address that does not lead there from
        here, as behind NAT."""
        self._unreached = ""
        """The last address of a leader that has accepted no connection."""
        self._conversations: dict[grpc.aio.Call, grpc.aio.Channel] = {}
        """The open bidirectional streams."""
        self._is_first = True
        self.has_answered = False
        """Whether a server has answered a request."""

    async def call[M: Message](
        self, method: str, request: Message, answer: type[M], seconds: float = ANSWER_S
    ) -> M:
        """Send a request and return the answer. Raises OrbError: within PATIENCE_S if no server
        answers. If a connected one needs more than *seconds*, or is lost after a while, the request
        is repeated once."""
        patience, is_change = self._patience(), bool(getattr(request, "sequence", 0))
        try:
            return await self._at_most_twice(method, request, answer, seconds, patience)
        except asyncio.CancelledError:
            if is_change:
                self._warn(UNANSWERED)
            raise
        except (Unavailable, Unreachable) as error:
            if is_change and patience.has_lost_answer:
                error.message += LOST_BEFORE if isinstance(error, Unreachable) else LOST_ANSWER
            raise
        except Unknown:
            if method not in READS:
                raise
            raise too_slow(max(seconds, SLOW_S) if patience.is_renewed else seconds) from None

    async def _at_most_twice[M: Message](
        self, method: str, request: Message, answer: type[M], seconds: float, patience: TimeLimit
    ) -> M:
        try:
            return (await self._request(method, request, answer, seconds, patience))[0]
        except (Unknown, Unavailable, Unreachable) as error:
            had_time = isinstance(error, Unknown) and seconds != ANSWER_S
            is_safe = method in READS or bool(getattr(request, "sequence", 0))
            if had_time or not (is_safe and patience.was_used_up and await self._has_leader()):
                raise
        seconds = max(seconds, SLOW_S)
        self._warn(ASKING_AGAIN.format(seconds))
        patience.renew(PATIENCE_S)
        again = self._request(method, request, answer, seconds, patience, UPLOAD_ANSWER_MS)
        return (await again)[0]

    async def _has_leader(self) -> bool:
        """Find the leader, so that no long request goes to a follower or a server that hangs."""
        try:
            await self._request("Get", WHO_LEADS, pb.GetReply, ANSWER_S, self._patience())
        except OrbError:
            return False
        return True

    async def plan(self, request: pb.PlanRequest) -> pb.PlanReply:
        """Like `call`, with time for the simulation of a large app."""
        if request.checks_only:
            return await self.call("Plan", request, pb.PlanReply)
        notice = asyncio.get_running_loop().call_later(ANSWER_S, self._warn, STILL_PLANNING)
        try:
            return await self.call("Plan", request, pb.PlanReply, PLAN_S)
        finally:
            notice.cancel()

    async def _request[M: Message](
        self,
        method: str,
        request: Message,
        answer: type[M],
        seconds: float,
        patience: TimeLimit,
        answer_ms: int = KEEPALIVE_ANSWER_MS,
    ) -> tuple[M, grpc.aio.Channel]:
        while True:
            address = await self._reachable_server(patience)
            channel, sent = self._channel(address, answer_ms), self._clock.monotonic()
            try:
                ask = channel.unary_unary(SERVICE + method, _serialize, answer.FromString)
                async with self._users.using(channel):
                    reply: M = await ask(request, timeout=seconds)
            except grpc.aio.AioRpcError as error:
                if kind_of(error) is None or "orb-leader" in metadata_of(error):
                    patience.was_used_up |= self._clock.monotonic() - sent > LONG_S
                await self._retry_or_raise(address, channel, error, patience)
            except asyncio.CancelledError:
                await self._after_closing(patience)
            else:
                self._servers.sort(key=address.__ne__)
                self.has_answered = True
                return reply, channel

    async def stream[M: Message](
        self, method: str, request: Message, answer: type[M]
    ) -> AsyncIterator[M]:
        """Send a request and yield the answers. Only the start is retried; a break after the first
        answer is Unavailable."""
        patience = self._patience()
        while True:
            address = await self._reachable_server(patience)
            channel, begun, opened = self._channel(address), False, self._clock.monotonic()
            try:
                ask = channel.unary_stream(SERVICE + method, _serialize, answer.FromString)
                async with self._users.using(channel):
                    call = ask(request)
                    try:
                        async for message in call:
                            begun = True
                            yield message
                    finally:
                        call.cancel()  # or it stays open until the garbage collector finds it
            except grpc.aio.AioRpcError as error:
                if begun:
                    self.follow(error)
                    raise translated(error) from error
                if self._clock.monotonic() - opened > ANSWER_S:  # there was nothing to send yet
                    patience = self._patience()
                await self._retry_or_raise(address, channel, error, patience)
            except asyncio.CancelledError:
                await self._after_closing(patience, begun=begun)
            else:
                return

    async def converse[M: Message](
        self, method: str, answer: type[M]
    ) -> grpc.aio.StreamStreamCall[Message, M]:
        """Open a bidirectional stream to the leader. Raises Unreachable, Unavailable."""
        # Such a call is not repeated. So a question on the same connection first shows that it
        # leads to the leader, and that the server has not closed it while it was idle.
        for _ in range(CONNECTIONS_MAX):
            seconds = UPLOAD_ANSWER_MS / 1000 if self._conversations else ANSWER_S
            try:
                _, channel = await self._request(
                    "Get", WHO_LEADS, pb.GetReply, seconds, self._patience(), UPLOAD_ANSWER_MS
                )
            except Unknown:
                raise too_slow(seconds) from None
            if channel in self._open.values():  # or another request has given it up meanwhile
                break
        else:
            raise closed()
        begin = channel.stream_stream(SERVICE + method, _serialize, answer.FromString)
        stream: grpc.aio.StreamStreamCall[Message, M] = begin(None)
        self._conversations[stream] = channel
        stream.add_done_callback(self._conversations.__delitem__)
        return stream

    def follow(self, error: grpc.aio.AioRpcError) -> bool:
        """Remember the leader that the error names; False if it names none."""
        self._leader = metadata_of(error).get("orb-leader", "")
        return bool(self._leader)

    async def close(self) -> None:
        """Close all connections."""
        self._closed = list(self._open.values())
        for channel in (*self._open.values(), *self._users.retired):
            await channel.close(None)

    async def _retry_or_raise(
        self,
        address: str,
        channel: grpc.aio.Channel,
        error: grpc.aio.AioRpcError,
        patience: TimeLimit,
    ) -> None:
        """Wait before the next attempt, or raise the error for the user."""
        told = translated(error)
        if not isinstance(told, Unavailable | Unknown) or isinstance(told, errors.StorageFull):
            raise told from error
        self._servers.sort(key=address.__eq__)
        if not self.follow(error) and "orb-error" not in metadata_of(error):
            await self._forget(channel, is_slow=isinstance(told, Unknown))  # or it is broken
        kind = kind_of(error)
        patience.has_lost_answer |= kind is None or isinstance(told, Unknown)
        if kind not in {None, errors.NotLeader}:
            patience.answers[address] = told
        patience.has_heard_of_leader |= bool(self._leader)
        if patience.is_over:
            if kind is errors.NotLeader and self._leader in patience.answers:
                raise patience.answers[self._leader] from error  # a follower only sent us back
            if kind is errors.NotLeader and self._leader and self._leader == self._unreached:
                # It may have answered at its address in the context.
                raise patience.other_answer or await self._why_unreached(self._leader) from error
            if kind is errors.NotLeader and not self._leader:
                told.message += await self._why_no_leader(address)
            raise (kind is Unavailable and patience.no_majority) or told from error
        await self._pause(channel, kind, patience)

    async def _pause(
        self, channel: grpc.aio.Channel, kind: type[OrbError] | None, patience: TimeLimit
    ) -> None:
        """Wait before the next attempt. That gets a new connection if only a load balancer can lead
        to the leader: it chooses a server for each one."""
        is_hidden = self._leader == self._unreached and self._leader not in {"", *self._servers}
        if is_hidden or (kind is NoQuorum and len(self._servers) == 1):
            patience.has_redialled = True
            await self._forget(channel)
        await self._clock.sleep(REDIAL_S if is_hidden else PAUSE_S)

    async def _after_closing(self, patience: TimeLimit, *, begun: bool = False) -> None:
        """Wait before the next attempt if another request closed the shared connection, which gRPC
        reports as a cancellation. Raises CancelledError for a real one, and Unavailable."""
        raise_if_cancelled()
        patience.has_lost_answer = True
        if begun or patience.is_over:
            raise closed()
        await self._clock.sleep(PAUSE_S)

    async def _why_unreached(self, leader: str) -> Unavailable:
        """The error for a leader that accepts no connection. One whose certificate has expired
        may keep leading, because its connections to the other servers stay."""
        if found := await wrong_dates(self._context, leader, WHY_S):
            message = f"the leader at {leader} cannot be reached: {found.why}"
            return Unavailable(message, remedy=found.remedy)
        return Unavailable(f"the leader at {leader} does not answer from here", remedy=NAME_ALL)

    async def _why_no_leader(self, address: str) -> str:
        """The server's reason for having no leader, as the end of a sentence."""
        ask = self._channel(address).unary_unary(
            f"{SERVICE}Get", _serialize, pb.GetReply.FromString
        )
        request = pb.GetRequest(kind="KIND_STATUS", stale=True)
        try:
            reply: pb.GetReply = await ask(request, timeout=WHY_S)
        except grpc.aio.AioRpcError, asyncio.CancelledError:
            raise_if_cancelled()
            return ""
        status = reply.status  # problems of the servers come first; the others are no reason
        is_of_servers = not status.leader or not all(one.healthy for one in status.servers)
        return f": {status.problems[0]}" if is_of_servers and status.problems else ""

    async def _forget(self, channel: grpc.aio.Channel, *, is_slow: bool = False) -> None:
        """Close a connection, unless a command or an upload still uses it. A slow server may still
        answer the other requests."""
        if channel not in self._conversations.values():
            self._open = {key: one for key, one in self._open.items() if one is not channel}
            await (self._users.retire(channel) if is_slow else channel.close(None))

    def _patience(self) -> TimeLimit:
        """The time limit of a request. The first one includes the start of orbctl."""
        late = age_s(os.getpid()) if self._is_first else 0.0
        self._is_first = False
        return TimeLimit(self._clock, max(PATIENCE_S - late, PATIENCE_AT_LEAST_S))

    async def _reachable_server(self, patience: TimeLimit) -> str:
        """The address of a reachable server: the leader if known, else the first."""
        is_retry = patience.has_connected and not patience.has_redialled
        left = patience.left - PROBE_S if is_retry else CONNECT_S
        connecting = TimeLimit(self._clock, max(min(CONNECT_S, left), CONNECT_AT_LEAST_S))
        while True:
            if named := self._leader:  # it stays set meanwhile: other requests need it too
                seconds = REDIAL_S if named == self._unreached else connecting.left / 2
                found = await self._first_ready((named,), seconds)
                self._unreached = "" if found else named
                if not found and self._leader == named:
                    self._leader = ""
            else:
                found = await self._first_ready(self._servers, connecting.left)
            if found:
                patience.has_connected = True
                return found
            if named:  # the leader has just died, and that server does not know yet: ask the others
                continue
            if connecting.is_over:
                causes = await diagnose(self._context)
                raise Unreachable(causes.message, remedy=causes.remedy)
            await self._clock.sleep(PAUSE_S)

    async def _first_ready(self, addresses: Sequence[str], seconds: float) -> str:
        for address in addresses:
            state = self._channel(address).get_state(try_to_connect=True)
            if state is grpc.ChannelConnectivity.READY:
                return address
        waiting = {
            asyncio.ensure_future(self._channel(address).channel_ready()): address
            for address in addresses
        }
        try:
            done, _ = await asyncio.wait(
                waiting, timeout=seconds, return_when=asyncio.FIRST_COMPLETED
            )
            return next((waiting[task] for task in waiting if task in done), "")
        finally:
            for task in waiting:
                task.cancel()
            await asyncio.gather(*waiting, return_exceptions=True)

    def _channel(self, address: str, answer_ms: int = KEEPALIVE_ANSWER_MS) -> grpc.aio.Channel:
        key = address if answer_ms == KEEPALIVE_ANSWER_MS else f"{address} for uploads"
        if key not in self._open:
            options = channel_options(answer_ms)
            self._open[key] = grpc.aio.secure_channel(address, self._credentials, options=options)
        if self._open[key] in self._closed:
            raise errors.InvalidInput("this client is closed", remedy="create a new one")
        return self._open[key]


def _serialize(message: Message) -> bytes:
    return message.SerializeToString()
