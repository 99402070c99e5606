"""Transfers an image as a stream of parts that can resume.

The data are an engine's own archive without its times, which is the same every time. If the
received part is not a prefix of it, everything is sent again.

The lowest layers are omitted for engines that already have them. An engine identifies a layer by
its digest and those of all layers below it, and reads its file only if it lacks the layer.
"""

import asyncio
import hashlib
import json
import tarfile
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Final, NamedTuple

from orb.archive_times import without_times
from orb.v1 import types_pb2 as pb

Open = Callable[[], AsyncGenerator[bytes]]
"""Starts reading an archive."""

READ_BYTES: Final = 256 * 1024
MANIFEST: Final = "manifest.json"
DOCUMENT_BYTES_MAX: Final = 4 * 1024 * 1024
"""The largest manifest or configuration; larger files are layers."""
_BLOCK: Final = 512

CHUNK_BYTES: Final = 512 * 1024
"""The largest part of the stream."""


class Shorter(NamedTuple):
    """An archive without some of its layers."""

    open: Open
    size_bytes: int


@asynccontextmanager
async def shortened(archive: Open, held: int, folder: Path | None) -> AsyncIterator[Shorter]:
    """The archive without the files of its *held* lowest layers. The whole archive is written to a
    temporary file in *folder* (None: the default one).

    Raises OSError, and the errors of reading the archive.
    """
    with TemporaryFile(dir=folder) as file:
        async for block in archive():
            await asyncio.to_thread(file.write, block)
        kept = await asyncio.to_thread(lambda: list(_kept(file, held)))
        yield Shorter(lambda: _read(file, kept), sum(end - start for start, end in kept))


def _kept(file: IO[bytes], held: int) -> Iterator[tuple[int, int]]:
    """The byte ranges of the archive to send, in order."""
    file.seek(0, 2)
    whole = file.tell()
    file.seek(0)
    start = 0
    for member in _left_out(file, held):
        yield start, member.offset
        start = member.offset_data + -(-member.size // _BLOCK) * _BLOCK
    yield start, whole


def _left_out(file: IO[bytes], held: int) -> list[tarfile.TarInfo]:
    """The files to omit; none if the archive's format is unknown."""
    try:
        with tarfile.open(fileobj=file, mode="r:") as archive:
            members = archive.getmembers()
            needless = _needless(archive, members, held)
            return [member for member in members if member.name in needless]
    except tarfile.TarError, KeyError, ValueError, TypeError:
        return []


def _needless(
    archive: tarfile.TarFile, members: list[tarfile.TarInfo], held: int
) -> frozenset[str]:
    """The files of the lowest layers that nothing else refers to."""
    listed = archive.extractfile(MANIFEST)
    if listed is None:
        return frozenset()
    (image,) = json.load(listed)
    layers: list[str] = image["Layers"]
    linked = {_target(member) for member in members if member.issym() or member.islnk()}
    files = {member.name for member in members if member.isreg()}
    return frozenset(layers[:held]).intersection(files).difference(layers[held:], linked)


def _target(member: tarfile.TarInfo) -> str:
    """The target of a link, relative to the root of the archive."""
    if member.islnk():
        return member.linkname
    parts: list[str] = []
    for part in (*member.name.split("/")[:-1], *member.linkname.split("/")):
        if part == "..":
            parts[-1:] = []
        elif part != ".":
            parts.append(part)
    return "/".join(parts)


def digests_in(file: IO[bytes]) -> frozenset[str]:
    """The digests by which engines may identify the image in an archive: those of its
    configuration, and of the manifests and indexes that lead to it. Empty if the format is
    unknown."""
    documents: dict[str, bytes] = {}
    try:
        with tarfile.open(fileobj=file, mode="r:") as archive:
            for member in archive:
                if member.isreg() and member.size <= DOCUMENT_BYTES_MAX:
                    content = archive.extractfile(member)
                    text = b"" if content is None else content.read()
                    if text.lstrip()[:1] == b"{":
                        documents[f"sha256:{hashlib.sha256(text).hexdigest()}"] = text
        found = {digest for digest, text in documents.items() if "rootfs" in json.loads(text)}
    except tarfile.TarError, ValueError, RecursionError:
        return frozenset()
    size = -1
    while len(found) > size:
        size = len(found)
        known = [f'"{digest}"'.encode() for digest in found]
        found |= {key for key, text in documents.items() if any(one in text for one in known)}
    return frozenset(found)


async def _read(file: IO[bytes], ranges: list[tuple[int, int]]) -> AsyncGenerator[bytes]:
    for start, end in ranges:
        at = start
        while at < end:
            block = await asyncio.to_thread(_block, file, at, min(READ_BYTES, end - at))
            if not block:
                return
            at += len(block)
            yield block


def _block(file: IO[bytes], at: int, size: int) -> bytes:
    file.seek(at)
    return file.read(size)


async def parts_of(
    archive: Open, wish: pb.ImageWish, size_bytes: int, folder: Path | None = None
) -> AsyncGenerator[pb.ImagePart]:
    """The header, the requested chunks, and the end marker. *size_bytes* is only for progress
    messages.

    If the receiver has the lowest layers, the archive is written to a temporary file in *folder*.
    Raises OSError, and the errors of reading the archive.
    """

    def repeatable() -> AsyncGenerator[bytes]:
        return without_times(archive())

    if not wish.held_layers:
        async for part in _parts(repeatable, wish, size_bytes):
            yield part
        return
    async with shortened(repeatable, wish.held_layers, folder) as shorter:
        async for part in _parts(shorter.open, wish, shorter.size_bytes):
            yield part


async def _parts(
    archive: Open, wish: pb.ImageWish, size_bytes: int
) -> AsyncGenerator[pb.ImagePart]:
    reading = archive()
    try:
        offset, rest = await _after(reading, wish)
        if not offset and wish.offset:
            await reading.aclose()
            reading = archive()
        yield pb.ImagePart(head=pb.ImageHead(offset=offset, size_bytes=size_bytes))
        total = offset
        async for chunk in _chunks(reading, rest):
            digest = await asyncio.to_thread(sha256, chunk)
            total += len(chunk)
            yield pb.ImagePart(chunk=pb.ImageChunk(data=chunk, sha256=digest))
        yield pb.ImagePart(end=pb.ImageEnd(size_bytes=total))
    finally:
        await reading.aclose()


def sha256(data: bytes) -> bytes:
    """The digest of the data."""
    return hashlib.sha256(data).digest()


async def _after(reading: AsyncIterator[bytes], wish: pb.ImageWish) -> tuple[int, bytes]:
    """The offset to resume at, and the data already read beyond it. 0 if the receiver has part of
    another archive."""
    if not wish.offset:
        return 0, b""
    seen = hashlib.sha256()
    missing = wish.offset
    async for block in reading:
        head = block[:missing]
        await asyncio.to_thread(seen.update, head)
        missing -= len(head)
        if not missing:
            is_same = seen.digest() == wish.sha256
            return (wish.offset, block[len(head) :]) if is_same else (0, b"")
    return 0, b""


async def _chunks(reading: AsyncIterator[bytes], rest: bytes) -> AsyncIterator[bytes]:
    """The same data in pieces of CHUNK_BYTES; the last one is shorter."""
    waiting = bytearray(rest)
    async for block in reading:
        waiting += block
        while len(waiting) >= CHUNK_BYTES:
            yield bytes(waiting[:CHUNK_BYTES])
            del waiting[:CHUNK_BYTES]
    while waiting:
        yield bytes(waiting[:CHUNK_BYTES])
        del waiting[:CHUNK_BYTES]
