"""Relays streams through this server: output and commands of tasks, and images.

Each relay is a bounded queue between two coroutines; either end may disconnect first.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from orb.errors import NotFound, OrbError, Unavailable
from orb.ids import NodeName
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2

RELAYS_MAX: Final = 1_000
"""Relays through one server; more are refused, except for the following."""
SPARE_FOR_COMMANDS: Final = 200
"""Further ones for commands: readers of logs must not stop `exec` and autoscaling by `lag`."""
SPARE_FOR_IMAGES: Final = SPARE_FOR_COMMANDS + 200
"""Further ones for images, without which releases and moved replicas cannot start."""
CHUNKS_WAITING_MAX: Final = 32
"""Messages of one stream that are buffered for a slow reader; at the limit, the writer waits."""
LOG_CHUNKS_WAITING_MAX: Final = 8
"""The same for log output, whose messages may contain a line of a megabyte."""
PARTS_WAITING_MAX: Final = 4
"""The same for parts of an image, each of which takes half a megabyte of memory."""
ANSWER_WITHIN_S: Final = 10.0
"""The timeout for an agent to open a requested stream, in seconds."""


class Relay[In, Out]:
    """One stream. `incoming` has messages from the agent, `outgoing` those for it."""

    def __init__(self, number: int, node: NodeName, waiting_max: int = CHUNKS_WAITING_MAX) -> None:
        self.number = number
        self.node = node
        self.incoming: Pipe[In] = Pipe(waiting_max)
        self.outgoing: Pipe[Out] = Pipe(waiting_max)
        self.opened = asyncio.Event()

    def end(self, error: OrbError | None = None) -> None:
        """The agent has sent its last message."""
        self.opened.set()
        self.incoming.end(error)
        self.outgoing.leave()

    def close(self) -> None:
        """The caller has disconnected."""
        self.incoming.leave()
        self.outgoing.end()


Tell = Callable[[NodeName, pb.ServerMessage], None]
"""Sends a command to the agent of a node. Raises Unavailable if it is not connected."""

LogRelay = Relay[pb.LogChunk, pb.SendLogsReply]

ExecRelay = Relay[pb.ExecFromTask, pb.ExecToTask]

SourceRelay = Relay[types_pb2.ImagePart, types_pb2.ImageWord]

SinkRelay = Relay[types_pb2.ImageWord, types_pb2.ImagePart]

AnyRelay = LogRelay | ExecRelay | SourceRelay | SinkRelay


class Relays:
    """All relays through this server."""

    def __init__(self, tell: Tell) -> None:
        self._tell = tell
        self._open: dict[int, AnyRelay] = {}
        self._last = 0

    @asynccontextmanager
    async def logs(self, node: NodeName, start: pb.StartLogs) -> AsyncIterator[LogRelay]:
        """The output of a task; `start.stream` is filled in here. Raises Unavailable."""
        relay: LogRelay = Relay(self._number(), node, LOG_CHUNKS_WAITING_MAX)
        start.stream = relay.number
        async with self._opened(relay, pb.ServerMessage(start_logs=start)):
            yield relay

    @asynccontextmanager
    async def search(self, node: NodeName, start: pb.StartSearch) -> AsyncIterator[LogRelay]:
        """Lines of several tasks; `start.stream` is filled in here. Raises Unavailable."""
        relay: LogRelay = Relay(self._number(), node, LOG_CHUNKS_WAITING_MAX)
        start.stream = relay.number
        async with self._opened(relay, pb.ServerMessage(start_search=start)):
            yield relay

    @asynccontextmanager
    async def execution(self, node: NodeName, start: pb.StartExec) -> AsyncIterator[ExecRelay]:
        """A command in a task; `start.stream` is filled in here. Raises Unavailable."""
        relay: ExecRelay = Relay(self._number(), node)
        start.stream = relay.number
        async with self._opened(relay, pb.ServerMessage(start_exec=start), SPARE_FOR_COMMANDS):
            yield relay

    @asynccontextmanager
    async def source(self, node: NodeName, start: pb.StartSendImage) -> AsyncIterator[SourceRelay]:
        """An image from the engine of a node; `start.stream` is filled in. Raises Unavailable."""
        relay: SourceRelay = Relay(self._number(), node, PARTS_WAITING_MAX)
        start.stream = relay.number
        async with self._opened(relay, pb.ServerMessage(start_send_image=start), SPARE_FOR_IMAGES):
            yield relay

    @asynccontextmanager
    async def sink(self, node: NodeName, start: pb.StartReceiveImage) -> AsyncIterator[SinkRelay]:
        """An image for the engine of a node; `start.stream` is filled in. Raises Unavailable."""
        relay: SinkRelay = Relay(self._number(), node, PARTS_WAITING_MAX)
        start.stream = relay.number
        async with self._opened(
            relay, pb.ServerMessage(start_receive_image=start), SPARE_FOR_IMAGES
        ):
            yield relay

    def claim(self, number: int, node: NodeName) -> AnyRelay:
        """The stream with that number, for the agent of *node* that opens it. Raises NotFound."""
        relay = self._open.get(number)
        if relay is None or relay.node != node or relay.opened.is_set():
            raise NotFound(f"no request waits for the stream {number} from {node}")
        relay.opened.set()
        return relay

    def node_left(self, node: NodeName) -> None:
        """End the streams of a disconnected agent."""
        for relay in self._open.values():
            if relay.node == node:
                relay.end(lost(node))

    @asynccontextmanager
    async def _opened(
        self, relay: AnyRelay, message: pb.ServerMessage, spare: int = 0
    ) -> AsyncIterator[None]:
        if len(self._open) >= RELAYS_MAX + spare:
            raise Unavailable(
                f"{len(self._open)} streams go through this server already",
                remedy="end some `orbctl logs` or `orbctl exec`, or try again later",
            )
        self._open[relay.number] = relay
        try:
            self._tell(relay.node, message)
            await self._answered(relay)
            yield
        finally:
            relay.close()
            del self._open[relay.number]
            self._stop(relay)

    @staticmethod
    async def _answered(relay: AnyRelay) -> None:
        try:
            async with asyncio.timeout(ANSWER_WITHIN_S):
                await relay.opened.wait()
        except TimeoutError:
            raise Unavailable(
                f"the agent of {relay.node} has not answered within {ANSWER_WITHIN_S:.0f} s",
                remedy=f"look at the node with `orbctl describe {relay.node}`",
            ) from None

    def _stop(self, relay: AnyRelay) -> None:
        try:
            self._tell(relay.node, pb.ServerMessage(stop_stream=pb.StopStream(stream=relay.number)))
        except Unavailable:
            return  # the agent has disconnected, which ended the stream

    def _number(self) -> int:
        self._last += 1
        return self._last


def lost(node: NodeName) -> Unavailable:
    """The error for the caller of a stream that broke."""
    return Unavailable(
        f"the connection to the agent of {node} was lost",
        remedy=f"try again; `orbctl describe {node}` shows how the node is",
    )


class Pipe[T]:
    """A queue of at most *bound* items that either end can close."""

    def __init__(self, bound: int) -> None:
        self._items: deque[T] = deque()
        self._bound = bound
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._has_news = asyncio.Event()
        self._ended = False
        self._error: OrbError | None = None
        self.left = asyncio.Event()
        """Set when the reader has disconnected."""

    async def put(self, item: T) -> bool:
        """Add an item; waits while the queue is full. False if the reader has disconnected."""
        while len(self._items) >= self._bound and not self._is_over:
            self._has_room.clear()
            await self._has_room.wait()
        if self._is_over:
            return False
        self._items.append(item)
        self._has_news.set()
        return True

    def end(self, error: OrbError | None = None) -> None:
        """Close the queue: the reader gets the remaining items, then *error* if there is one."""
        if not self._ended:
            self._ended, self._error = True, error
            self._has_news.set()
            self._has_room.set()

    def leave(self) -> None:
        """Disconnect the reader."""
        self.left.set()
        self._items.clear()
        self._has_room.set()

    async def read(self) -> AsyncIterator[T]:
        """The items, until the queue is closed. Raises the error with which it was closed."""
        while True:
            while self._items:
                item = self._items.popleft()
                self._has_room.set()
                yield item
            if self._ended:
                if self._error is not None:
                    raise self._error
                return
            self._has_news.clear()
            await self._has_news.wait()

    @property
    def _is_over(self) -> bool:
        return self._ended or self.left.is_set()
