"""Serves the streams that a session has requested: logs, commands and images, each with a
number."""

import asyncio
from typing import Final

from google.protobuf.message import Message

from agent.execs import Execs, serve_exec
from agent.image_streams import receive_image, send_image
from agent.images import Images
from agent.link import Exchange, Link, LinkBroken
from agent.logs import send_logs
from agent.runtime.base import Runtime
from agent.search import search_logs
from orb.clock import Clock
from orb.concurrency import Work
from orb.logs import Logger
from orb.v1 import agent_pb2 as pb

STREAMS_MAX: Final = 64
"""Concurrent streams of one node; a further one is answered with an error."""
SPARE_FOR_COMMANDS: Final = 16
"""Further streams that only commands get, so that readers of logs cannot lock them out."""
STREAMS: Final = frozenset(
    {
        "start_logs",
        "start_search",
        "start_exec",
        "start_send_image",
        "start_receive_image",
        "ask_image",
        "stop_stream",
    }
)
"""The messages with which a server controls streams."""
SEARCHES_MAX: Final = 4
"""Concurrent searches of one node, each of which may use a core; a further one is refused."""
REFUSED_SEARCH: Final = f"{SEARCHES_MAX} searches run on this node already; try again later"
REFUSAL: Final = (
    f"the node serves too many streams; `orbctl logs` reads at most {STREAMS_MAX} of its tasks at "
    "once: name one service or replica, or end other `orbctl logs` or `orbctl exec`"
)

log = Logger("streams")


class Streams:
    """All streams of one session; they end with it."""

    def __init__(
        self, link: Link, runtime: Runtime, images: Images, clock: Clock, execs: Execs
    ) -> None:
        self._execs = execs
        self._link = link
        self._runtime = runtime
        self._images = images
        self._clock = clock
        self._open: dict[int, asyncio.Task[object]] = {}
        self._group = asyncio.TaskGroup()
        self._searches = 0

    async def run(self) -> None:
        """Serve the streams until cancelled."""
        try:
            async with self._group:
                await asyncio.Event().wait()
        finally:
            for stream in self._open:
                self._stop(stream)
            del self._link  # a cancelled TaskGroup keeps this object until the garbage is collected

    def hear(self, wanted: pb.ServerMessage) -> None:
        """Start or stop a stream, according to a message of the types in STREAMS."""
        match wanted.WhichOneof("message"):
            case "start_logs":
                self._start_logs(wanted.start_logs)
            case "start_search":
                self._start_search(wanted.start_search)
            case "start_exec":
                self._start_exec(wanted.start_exec)
            case "start_send_image":
                self._send_image(wanted.start_send_image)
            case "start_receive_image":
                self._receive_image(wanted.start_receive_image)
            case "ask_image":
                self._group.create_task(self._answer(wanted.ask_image), name="image question")
            case _:
                self._stop(wanted.stop_stream.stream)

    def _start_logs(self, wanted: pb.StartLogs) -> None:
        """Send the output of a task."""
        exchange = self._link.logs(wanted.stream)
        if len(self._open) < STREAMS_MAX:
            work = send_logs(self._runtime, exchange, wanted, self._clock)
        else:
            work = _refuse(exchange, pb.LogChunk(error=REFUSAL, busy=True))
        self._start(wanted.stream, exchange, work)

    def _start_search(self, wanted: pb.StartSearch) -> None:
        """Send the matching output lines of tasks."""
        exchange = self._link.logs(wanted.stream)
        if self._searches < SEARCHES_MAX:
            work = self._search(exchange, wanted)
        else:
            work = _refuse(exchange, pb.LogChunk(error=REFUSED_SEARCH))
        self._start(wanted.stream, exchange, work)

    async def _search(
        self, exchange: Exchange[pb.LogChunk, pb.SendLogsReply], wanted: pb.StartSearch
    ) -> None:
        self._searches += 1
        try:
            await search_logs(self._runtime, exchange, wanted)
        finally:
            self._searches -= 1

    def _start_exec(self, wanted: pb.StartExec) -> None:
        """Run a command inside a task."""
        exchange = self._link.exec(wanted.stream)
        if len(self._open) < STREAMS_MAX + SPARE_FOR_COMMANDS:
            work = serve_exec(self._runtime, exchange, wanted)
        else:
            work = _refuse(exchange, pb.ExecFromTask(error=REFUSAL))
        self._start(wanted.stream, exchange, work, self._execs)

    async def _answer(self, question: pb.AskImage) -> None:
        try:
            await self._images.answer(question)
        except Exception as error:  # noqa: BLE001 - the session must go on
            log.failure("a question about an image was not answered", error)

    def _send_image(self, wanted: pb.StartSendImage) -> None:
        """Send an image of this machine; the server limits the number of transfers."""
        exchange = self._link.image_out(wanted.stream)
        work = send_image(self._images.store, exchange, wanted, self._images.folder)
        self._start(wanted.stream, exchange, work)

    def _receive_image(self, wanted: pb.StartReceiveImage) -> None:
        """Receive an image."""
        exchange = self._link.image_in(wanted.stream)
        work = receive_image(self._images, exchange, wanted, self._clock)
        self._start(wanted.stream, exchange, work)

    def _stop(self, stream: int) -> None:
        """Stop a stream whose user has disconnected; ignored if it has ended."""
        if (serving := self._open.get(stream)) is not None and not serving.cancelling():
            serving.cancel()

    def _start[Out: Message, In: Message](
        self, stream: int, exchange: Exchange[Out, In], work: Work, execs: Execs | None = None
    ) -> None:
        owner = execs or self._group
        serving = owner.create_task(_serve(stream, exchange, work), name=f"stream {stream}")
        self._open[stream] = serving
        serving.add_done_callback(lambda _: self._open.pop(stream, None))


async def _serve[Out: Message, In: Message](
    stream: int, exchange: Exchange[Out, In], work: Work
) -> None:
    try:
        await work
    except LinkBroken as broken:
        log.debug("a stream broke", stream=stream, why=broken)
    except Exception as error:  # noqa: BLE001 - the session must go on
        log.failure("a stream failed", error, stream=stream)
    finally:
        exchange.cancel()


async def _refuse[Out: Message, In: Message](exchange: Exchange[Out, In], answer: Out) -> None:
    await exchange.send(answer)
    await exchange.finish()
    await exchange.receive()
