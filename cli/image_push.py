"""Sends an image from this machine's engine to the nodes, through the leader."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING, Final, cast

from cli import engine
from cli.screen import Screen, note
from orb.errors import OrbError, Unavailable
from orb.images import with_tag

if TYPE_CHECKING:
    import grpc
    from google.protobuf.message import Message

    from cli.client import Client
    from orb.v1 import control_pb2 as pb
    from orb.v1 import types_pb2

    Stream = grpc.aio.StreamStreamCall[Message, pb.PushImageOutput]

TRIES_MAX: Final = 8
"""How often a broken stream is restarted without any progress."""
PAUSE_S: Final = 1.0


async def send_image(client: Client, at: str, image: str, local: engine.LocalImage) -> None:
    """Send an image to some nodes; each attempt continues after the last one. Raises OrbError."""
    import grpc

    from cli.rpc_errors import translated

    push = _Push(client, at, image, local)
    tries = 0
    while True:
        before = push.received
        try:
            await push.run()
        except grpc.aio.AioRpcError as error:
            told = Unavailable(push.failure) if push.failure else translated(error)
            led = client.channels.follow(error)
            if _is_final(error, told):
                raise told from error
        else:
            return
        tries = 0 if push.received > before else tries + 1
        if tries >= TRIES_MAX:
            raise _given_up(image, told)
        # A server that names a leader may not know yet that it is dead.
        await asyncio.sleep(0 if led and tries <= 1 else PAUSE_S)


bring = send_image  # the former name


def _is_final(error: grpc.aio.AioRpcError, told: OrbError) -> bool:
    """Whether a server refused the image. A broken call may have any gRPC status: a failed write
    appears as an internal error."""
    metadata = cast("Iterable[tuple[str, object]]", error.trailing_metadata() or ())
    is_said = any(key == "orb-error" for key, _ in metadata)
    return is_said and not isinstance(told, Unavailable)


class _Push:
    """The transfer of one image."""

    def __init__(self, client: Client, at: str, image: str, local: engine.LocalImage) -> None:
        self._client = client
        self._at = at
        self._image = with_tag(image)
        self._local = local
        self._screen = Screen()
        self._told: set[str] = set()
        self._whole = local.size_bytes
        self._sent = 0
        self.received = 0
        """Bytes that the first node has reported."""
        self.failure = ""
        """Why the last stream has failed, if the server has said so before its end."""

    async def run(self) -> None:
        """Run one stream to its end. Raises AioRpcError, Unavailable."""
        from orb.v1 import control_pb2 as pb

        self.failure = ""
        stream = await self._client.channels.converse("PushImage", pb.PushImageOutput)
        try:
            start = pb.PushImageStart(
                image=self._image,
                pin=self._local.identity,
                platform=self._local.platform,
                size_bytes=self._local.size_bytes,
                layers=self._local.layers,
            )
            await stream.write(pb.PushImageInput(start=start))
            async with asyncio.TaskGroup() as group:
                await self._follow(stream, group.create_task)
        except BaseExceptionGroup as errors:
            raise _first(errors) from None
        finally:
            stream.cancel()

    async def _follow(self, stream: Stream, begin: Callable[..., asyncio.Task[None]]) -> None:
        """Send data on request and show the progress, until some nodes have the image."""
        sending: asyncio.Task[None] | None = None
        try:
            while True:
                # A call that ends without a message returns EOF, which is no message.
                said = cast("pb.PushImageOutput", await stream.read())
                match said.WhichOneof("output") if hasattr(said, "WhichOneof") else "done":
                    case "wish":
                        sending = begin(self._send(stream, said.wish))
                    case "progress":
                        self._show(said.progress)
                    case "failure":
                        self.failure = said.failure
                    case "done":
                        self._finish(said.done)
                        return
                    case _:
                        continue
        finally:
            if sending is not None:
                sending.cancel()

    async def _send(self, stream: Stream, wish: types_pb2.ImageWish) -> None:
        import grpc

        from orb.image_archive import parts_of
        from orb.v1 import control_pb2 as pb

        parts = parts_of(
            lambda: engine.archive(self._at, self._local.identity), wish, self._local.size_bytes
        )
        # If the stream breaks, its reader reports the reason.
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            async with aclosing(parts):
                async for part in parts:
                    if part.HasField("head"):
                        self._whole = part.head.size_bytes
                    self._sent += len(part.chunk.data)
                    await stream.write(pb.PushImageInput(part=part))

    def _show(self, progress: pb.ImageProgress) -> None:
        source = str(getattr(progress, "from"))
        if source == "orbctl":
            self.received = progress.received_bytes
        route = progress.node if source == "orbctl" else f"{progress.node} from {source}"
        if self._screen.live:
            whole = max(1, self._whole)
            share = min(99, 100 * progress.received_bytes // whole)
            size = f"{progress.received_bytes / 1e6:.0f} of {whole / 1e6:.0f} MB"
            self._screen.draw([f"{self._image} to {route}: {share} % ({size})"])
        elif route not in self._told:
            self._told.add(route)
            note(f"sending {self._image} to {route}")

    def _finish(self, holders: pb.ImageHolders) -> None:
        if self._screen.live:
            self._screen.draw([])
        if self._sent:
            nodes = ", ".join(holders.nodes)
            is_small = self._sent < 100_000
            sent = f"{self._sent / 1e3:.0f} kB" if is_small else f"{self._sent / 1e6:.1f} MB"
            note(f"{self._image} is on {nodes}; {sent} sent")


def _given_up(image: str, told: OrbError) -> OrbError:
    return Unavailable(
        f"the image {image} could not be copied to a node: {told.message}",
        remedy="apply again: the parts that were copied are kept",
    )


def _first(errors: BaseExceptionGroup[BaseException]) -> BaseException:
    from orb.concurrency import first_error

    return first_error(errors)
