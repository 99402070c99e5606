"""Archives without the layers that an engine has."""

import asyncio
import io
import json
import tarfile
from collections.abc import AsyncGenerator
from pathlib import Path

from orb.image_archive import parts_of, sha256, shortened
from orb.v1 import types_pb2 as pb

LAYERS = ["a/layer.tar", "b/layer.tar", "c/layer.tar"]
CONTENT = {"a/layer.tar": b"a" * 3000, "b/layer.tar": b"b" * 700, "c/layer.tar": b"c" * 10}


def an_archive(links: dict[str, str] | None = None) -> bytes:
    """As engines write them, with files in the order of their names."""
    whole = io.BytesIO()
    manifest = json.dumps([{"Config": "x.json", "RepoTags": None, "Layers": LAYERS}]).encode()
    files = {**CONTENT, "x.json": b"{}", "manifest.json": manifest}
    with tarfile.open(fileobj=whole, mode="w") as archive:
        for name, content in sorted(files.items()):
            member = tarfile.TarInfo(name)
            if links and name in links:
                member.type, member.linkname = tarfile.SYMTYPE, links[name]
                archive.addfile(member)
            else:
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))
    return whole.getvalue()


def without(whole: bytes, held: int, folder: Path) -> bytes:
    async def blocks() -> AsyncGenerator[bytes]:
        for at in range(0, len(whole), 999):
            yield whole[at : at + 999]

    async def main() -> bytes:
        async with shortened(blocks, held, folder) as shorter:
            found = b"".join([block async for block in shorter.open()])
            assert len(found) == shorter.size_bytes
            return found

    return asyncio.run(main())


def names(archive: bytes) -> list[str]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as found:
        return found.getnames()


def test_the_lowest_layers_are_left_out_and_the_rest_is_as_it_was(tmp_path: Path) -> None:
    whole = an_archive()
    assert without(whole, 0, tmp_path) == whole
    assert names(without(whole, 1, tmp_path)) == [
        "b/layer.tar",
        "c/layer.tar",
        "manifest.json",
        "x.json",
    ]
    shorter = without(whole, 2, tmp_path)
    assert names(shorter) == ["c/layer.tar", "manifest.json", "x.json"]
    with tarfile.open(fileobj=io.BytesIO(shorter)) as found:
        kept = found.extractfile("c/layer.tar")
        assert kept is not None
        assert kept.read() == CONTENT["c/layer.tar"]
    assert names(without(whole, 9, tmp_path)) == ["manifest.json", "x.json"]


def test_a_layer_that_another_one_is_a_link_to_stays(tmp_path: Path) -> None:
    whole = an_archive(links={"c/layer.tar": "../a/layer.tar"})
    assert names(without(whole, 2, tmp_path)) == [
        "a/layer.tar",
        "c/layer.tar",
        "manifest.json",
        "x.json",
    ]


def test_what_is_sent_and_goes_on_is_the_shorter_archive(tmp_path: Path) -> None:
    whole = an_archive()
    shorter = without(whole, 2, tmp_path)

    async def blocks() -> AsyncGenerator[bytes]:
        yield whole

    async def sent(wish: pb.ImageWish) -> tuple[int, bytes]:
        parts = [part async for part in parts_of(blocks, wish, 5, tmp_path)]
        assert parts[-1].end.size_bytes == parts[0].head.size_bytes == len(shorter)
        return parts[0].head.offset, b"".join(part.chunk.data for part in parts[1:-1])

    assert asyncio.run(sent(pb.ImageWish(held_layers=2))) == (0, shorter)
    wish = pb.ImageWish(held_layers=2, offset=100, sha256=sha256(shorter[:100]))
    assert asyncio.run(sent(wish)) == (100, shorter[100:])
    assert list(tmp_path.iterdir()) == []


def test_of_an_archive_that_is_not_understood_all_is_sent(tmp_path: Path) -> None:
    assert without(b"no archive at all" * 100, 2, tmp_path) == b"no archive at all" * 100
    bare = io.BytesIO()
    with tarfile.open(fileobj=bare, mode="w") as archive:
        archive.addfile(tarfile.TarInfo("a/layer.tar"))
    assert without(bare.getvalue(), 2, tmp_path) == bare.getvalue()
