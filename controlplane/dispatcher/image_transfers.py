"""Copies one image from the engine of a node to that of another, through this server."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from controlplane.dispatcher.relays import Relays, SinkRelay, SourceRelay
from orb.concurrency import run_until_first_ends
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2

SILENT_S_MAX: Final = 30.0
"""The timeout for messages of the receiver, in seconds. While its engine loads the image, its agent
reports every second."""
PREPARING_S_MAX: Final = 7_200.0
"""The timeout for messages of the sender before its first data, in seconds. Its engine writes the
whole archive first, and twice if the receiver has a part of another one."""
STALLED_S_MAX: Final = 120.0
"""The same after its first data. At both limits the sender has failed, and others are preferred."""

Told = Callable[[int], None]
"""Receives the number of bytes that have arrived."""


class SourceFailed(Exception):
    """The sender failed."""


async def transfer(
    relays: Relays, ends: tuple[NodeName, NodeName], start: pb.StartReceiveImage, told: Told
) -> None:
    """Copy the image `start.pin` from the first node to the second. Raises SourceFailed, or
    Unavailable if the receiver fails."""
    source, sink = ends
    setattr(start, "from", source)
    sending = pb.StartSendImage(pin=start.pin, is_optional=start.is_optional)
    async with relays.sink(sink, start) as into, _source(relays, source, sending) as out:
        await run_until_first_ends(_parts(out, into), _words(into, out, told))


@asynccontextmanager
async def _source(
    relays: Relays, node: NodeName, start: pb.StartSendImage
) -> AsyncIterator[SourceRelay]:
    """A relay from the sender. Raises SourceFailed if it does not open."""
    is_open = False
    try:
        async with relays.source(node, start) as out:
            is_open = True
            yield out
    except Unavailable as error:
        if is_open:
            raise
        raise SourceFailed(error.message) from None


async def _parts(out: SourceRelay, into: SinkRelay) -> None:
    """Relay data until the receiver has everything. Raises SourceFailed."""
    parts, patience_s = out.incoming.read(), PREPARING_S_MAX
    try:
        while True:
            async with asyncio.timeout(patience_s):
                part = await anext(parts)
            if part.HasField("error"):
                raise SourceFailed(part.error)
            if part.HasField("chunk"):
                patience_s = STALLED_S_MAX
            await into.outgoing.put(part)
            if part.HasField("end"):
                await asyncio.Event().wait()  # the receiver ends the transfer
    except Unavailable as error:
        raise SourceFailed(error.message) from None
    except TimeoutError:
        raise SourceFailed(f"it has sent nothing for {patience_s:.0f} s") from None
    except StopAsyncIteration:
        raise SourceFailed("it ended too soon") from None


async def _words(into: SinkRelay, out: SourceRelay, told: Told) -> None:
    """Relay requests of the receiver until it has the image. Raises Unavailable."""
    async for word in words_of(into):
        if is_loaded(word, told):
            return
        if word.HasField("wish"):
            await out.outgoing.put(word)


async def words_of(into: SinkRelay) -> AsyncIterator[types_pb2.ImageWord]:
    """The messages of the receiver. Raises Unavailable when it ends, or on a timeout."""
    words = into.incoming.read()
    try:
        while True:
            async with asyncio.timeout(SILENT_S_MAX):
                word = await anext(words)
            yield word
    except TimeoutError:
        raise Unavailable(f"{into.node} has received nothing for {SILENT_S_MAX:.0f} s") from None
    except StopAsyncIteration:
        raise Unavailable(f"{into.node} ended the transfer") from None


def is_loaded(word: types_pb2.ImageWord, told: Told) -> bool:
    """Whether the image is loaded. Raises Unavailable if loading failed."""
    if word.HasField("error"):
        raise Unavailable(word.error)
    if word.HasField("received_bytes"):
        told(word.received_bytes)
    return word.loaded
