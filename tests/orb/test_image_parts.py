"""An image as a stream of parts."""

import asyncio
from collections.abc import AsyncGenerator

import pytest

from orb.image_archive import CHUNK_BYTES, parts_of, sha256
from orb.v1 import types_pb2 as pb

ARCHIVE = bytes(range(256)) * (CHUNK_BYTES // 100)


def sent(wish: pb.ImageWish, block: int = 70_000) -> tuple[int, bytes, int]:
    """Where the parts begin, what is in them, and what the end says."""

    async def archive() -> AsyncGenerator[bytes]:
        for at in range(0, len(ARCHIVE), block):
            yield ARCHIVE[at : at + block]

    async def main() -> list[pb.ImagePart]:
        return [part async for part in parts_of(archive, wish, 5)]

    head, *chunks, end = asyncio.run(main())
    assert (head.head.size_bytes, [part.WhichOneof("part") for part in chunks]) == (
        5,
        ["chunk"] * len(chunks),
    )
    assert all(sha256(part.chunk.data) == part.chunk.sha256 for part in chunks)
    assert all(len(part.chunk.data) <= CHUNK_BYTES for part in chunks)
    return head.head.offset, b"".join(part.chunk.data for part in chunks), end.end.size_bytes


def test_who_has_nothing_gets_everything() -> None:
    assert sent(pb.ImageWish()) == (0, ARCHIVE, len(ARCHIVE))


@pytest.mark.parametrize("have", [1, 70_000, 70_001, CHUNK_BYTES, len(ARCHIVE)])
def test_who_has_the_beginning_gets_the_rest(have: int) -> None:
    wish = pb.ImageWish(offset=have, sha256=sha256(ARCHIVE[:have]))
    assert sent(wish) == (have, ARCHIVE[have:], len(ARCHIVE))


@pytest.mark.parametrize(
    "wish",
    [
        pb.ImageWish(offset=70_001, sha256=sha256(b"something else")),
        pb.ImageWish(offset=len(ARCHIVE) + 1, sha256=sha256(ARCHIVE)),
    ],
)
def test_who_has_the_beginning_of_something_else_gets_everything(wish: pb.ImageWish) -> None:
    assert sent(wish) == (0, ARCHIVE, len(ARCHIVE))
