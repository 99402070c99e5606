"""Streams images out of and into the engine of this node."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from pathlib import Path
from typing import Final

from agent.images import Images
from agent.link import Exchange, LinkBroken
from agent.partials import Partials
from agent.receiving import ENGINE_COPIES, OPTIONAL_ROOM_LEFT_BYTES, Receiving
from agent.runtime.base import ImageStore, RuntimeFailure
from orb.clock import Clock
from orb.concurrency import one_at_a_time, run_until_first_ends
from orb.image_archive import parts_of, sha256
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2

TELL_EVERY_SECONDS: Final = 1.0
"""The interval of progress messages, which also keep the stream alive."""
ERROR_CHARACTERS_MAX: Final = 1_000

SourceExchange = Exchange[types_pb2.ImagePart, types_pb2.ImageWord]
SinkExchange = Exchange[types_pb2.ImageWord, types_pb2.ImagePart]
Send = Callable[[types_pb2.ImageWord], Awaitable[None]]


async def send_image(
    store: ImageStore | None, exchange: SourceExchange, wanted: pb.StartSendImage, folder: Path
) -> None:
    """Send an image of this machine, from the offset that the receiver asks for. Raises
    LinkBroken."""
    try:
        await _send(store, exchange, wanted, folder)
    except (RuntimeFailure, OSError) as failure:
        await exchange.send(types_pb2.ImagePart(error=str(failure)[:ERROR_CHARACTERS_MAX]))
    await exchange.finish()
    await exchange.receive()


async def _send(
    store: ImageStore | None, exchange: SourceExchange, wanted: pb.StartSendImage, folder: Path
) -> None:
    pin = wanted.pin
    if store is None or not await store.is_there(pin, ""):
        raise RuntimeFailure("the image is no longer here")
    if wanted.is_optional:
        await _check_room(store, pin, Partials(folder))
    about = types_pb2.ImageAbout(layers=await store.layers(pin))
    await exchange.send(types_pb2.ImagePart(about=about))
    word = await exchange.receive()
    if word is None:
        return
    size = await store.size(pin)
    made = Partials(folder).made_folder()
    parts = parts_of(lambda: store.save(pin), word.wish, size, made)
    async with aclosing(parts):
        async for part in parts:
            await exchange.send(part)


async def _check_room(store: ImageStore, pin: str, partials: Partials) -> None:
    """The engine writes the whole archive to its disk first, and the agent may write a shorter one.
    Raises RuntimeFailure."""
    root, _ = await store.folders()
    needed = ENGINE_COPIES * await store.size(pin) + OPTIONAL_ROOM_LEFT_BYTES
    if any(0 <= partials.free_bytes(folder) < needed for folder in (root, "")):
        raise RuntimeFailure(f"its sender needs {needed >> 20} MiB of free space for the archive")


async def receive_image(
    images: Images, exchange: SinkExchange, wanted: pb.StartReceiveImage, clock: Clock
) -> None:
    """Receive an image and report the progress. Raises LinkBroken."""
    await run_until_first_ends(_receive(images, exchange, wanted, clock), _cancel_at_end(exchange))


async def _cancel_at_end(exchange: SinkExchange) -> None:
    """A write runs to its end. Without this, one to a lost server would delay the next session."""
    try:
        await asyncio.Event().wait()
    finally:
        exchange.cancel()


async def _receive(
    images: Images, exchange: SinkExchange, wanted: pb.StartReceiveImage, clock: Clock
) -> None:
    send = one_at_a_time(exchange.send)
    try:
        coming = images.receive(wanted)
        try:
            await _take(coming, exchange, send, clock)
        finally:
            coming.leave()
    except (RuntimeFailure, OSError) as failure:
        await send(types_pb2.ImageWord(error=str(failure)[:ERROR_CHARACTERS_MAX]))
    else:
        await send(types_pb2.ImageWord(loaded=True))
    await exchange.finish()
    await exchange.receive()


async def _take(coming: Receiving, exchange: SinkExchange, send: Send, clock: Clock) -> None:
    await run_until_first_ends(
        _parts(coming, exchange, send), _tell(coming, send, clock), coming.over.wait()
    )
    if not coming.is_loaded:
        raise RuntimeFailure(coming.failure)


async def _parts(coming: Receiving, exchange: SinkExchange, send: Send) -> None:
    """Write the parts that arrive, until the engine has the whole image."""
    while (part := await exchange.receive()) is not None:
        match part.WhichOneof("part"):
            case "about":
                wish = await coming.wish(part.about.layers)
                await send(types_pb2.ImageWord(wish=wish))
            case "head":
                await coming.head(part.head)
            case "chunk":
                chunk = part.chunk
                if await asyncio.to_thread(sha256, chunk.data) != chunk.sha256:
                    raise RuntimeFailure("a part of it was damaged during the transfer")
                await coming.write(chunk.data)
            case "end":
                await coming.end(part.end.size_bytes)
                await coming.over.wait()
                return
            case "error":
                raise RuntimeFailure(part.error)
            case _:
                continue
    raise LinkBroken("the server closed the stream")


async def _tell(coming: Receiving, send: Send, clock: Clock) -> None:
    while True:
        await send(types_pb2.ImageWord(received_bytes=coming.received))
        await clock.sleep(TELL_EVERY_SECONDS)
