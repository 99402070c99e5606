"""Two exports of one image are sent as the same bytes, so that a transfer can resume."""

import asyncio
import io
import tarfile

from hypothesis import given
from hypothesis import strategies as st

from orb.archive_times import without_times
from orb.image_archive import parts_of, sha256
from orb.v1 import types_pb2 as pb


def export(contents, time, form=tarfile.USTAR_FORMAT, prefix=""):
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w", format=form) as archive:
        folder = tarfile.TarInfo("blobs")
        folder.type, folder.mtime = tarfile.DIRTYPE, time
        archive.addfile(folder)
        for number, content in enumerate(contents):
            entry = tarfile.TarInfo(f"blobs/{prefix}{number}")
            entry.size, entry.mtime = len(content), time
            archive.addfile(entry, io.BytesIO(content))
    return file.getvalue()


async def blocks(data, size):
    for at in range(0, len(data), size):
        yield data[at : at + size]


def sent(data, size):
    async def read():
        return b"".join([block async for block in without_times(blocks(data, size))])

    return asyncio.run(read())


LAYER = export([b"a file"], time=7)
CONTENTS = st.lists(st.binary(max_size=600) | st.sampled_from([LAYER, bytes(512)]), max_size=4)
SIZES = st.sampled_from([7, 511, 512, 513, 100_000])


@given(CONTENTS, SIZES)
def test_only_the_outer_times_change(contents, size):
    assert sent(export(contents, time=1_800_000_000), size) == export(contents, time=0)


@given(st.binary(max_size=1_500), SIZES)
def test_other_data_are_passed_on(data, size):
    assert sent(data, size) == data


def test_nothing_changes_after_an_extended_header():
    data = export([LAYER], 7, tarfile.PAX_FORMAT, prefix="x" * 200)
    assert sent(data, 700)[512:] == data[512:]


def test_a_transfer_resumes_from_a_later_export():
    first = sent(export([LAYER], time=1), 700)[:2_000]
    wish = pb.ImageWish(offset=len(first), sha256=sha256(first))

    async def head():
        parts = parts_of(lambda: blocks(export([LAYER], time=2), 700), wish, 0)
        first_part, *_ = [part async for part in parts]
        return first_part.head

    assert asyncio.run(head()).offset == len(first)
