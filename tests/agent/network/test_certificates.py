"""Certificates on a node: fetched, checked, kept in memory, and taken away."""

import asyncio
import os
import shutil
import stat
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from agent.contents import Contents
from agent.network import certificates
from agent.network.base import RejectedCertificate
from agent.network.certificates import NO_MEMORY, DiskCertificates
from orb import pem
from orb.contents import digest_of
from tests.factories import NOW

AUTHORITY, _ = pem.new_authority(NOW)
PAIR, OTHER = (pem.issue(AUTHORITY, host, NOW)[0] for host in ("a.example", "b.example"))
SWAPPED = pem.certificates_of(PAIR) + pem.new_key()


class Bench:
    """A node's certificates, and the servers that it asks."""

    def __init__(self, folder: Path | None) -> None:
        self.has_questions = asyncio.Event()
        self.contents = Contents(self.has_questions.set)
        self.certificates = DiskCertificates(folder, self.contents)
        self.changed = asyncio.Event()
        self.certificates.changed = self.changed.set

    async def asked(self) -> list[str]:
        """What the servers are asked for next."""
        await self.has_questions.wait()
        self.has_questions.clear()
        return self.contents.questions()

    async def come(self, content: bytes) -> None:
        """The servers send what was asked for."""
        self.changed.clear()
        assert await self.asked() == [digest_of(content)]
        self.contents.take([content])
        async with asyncio.timeout(5):
            await self.changed.wait()


def test_failures_with_a_success_between_do_not_reject_a_certificate(tmp_path: Path) -> None:
    digest = digest_of(PAIR)
    (tmp_path / f"{digest}.pem").write_bytes(PAIR)
    kept = DiskCertificates(tmp_path, Contents(lambda: None))
    for _ in range(2):
        kept.drop_rejected(RejectedCertificate("out of memory", digest))
        kept.sweep(frozenset({digest}))
    assert (kept.here, kept.bad) == ({digest}, {})


def with_bench(folder: Path | None, story: Callable[[Bench], Awaitable[None]]) -> None:
    async def main() -> None:
        bench = Bench(folder)
        async with asyncio.TaskGroup() as group:
            running = group.create_task(bench.certificates.run())
            await asyncio.sleep(0)
            await story(bench)
            running.cancel()

    asyncio.run(main())


def wanted(*contents: bytes) -> frozenset[str]:
    return frozenset(map(digest_of, contents))


def test_what_is_wanted_is_fetched_and_readable_by_nobody_else(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        bench.certificates.want(wanted(PAIR))
        await bench.come(PAIR)
        assert bench.certificates.here == wanted(PAIR)
        path = tmp_path / "keys" / f"{digest_of(PAIR)}.pem"
        assert path.read_bytes() == PAIR
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert stat.S_IMODE(path.parent.stat().st_mode) == 0o700

    with_bench(tmp_path / "keys", story)


def test_one_that_is_none_is_told_and_does_not_hold_up_the_others(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        bench.certificates.want(wanted(SWAPPED, b"nothing", PAIR))
        assert set(await bench.asked()) == wanted(SWAPPED, b"nothing", PAIR)
        for content in (SWAPPED, b"nothing", PAIR):
            bench.changed.clear()
            bench.contents.take([content])
            await bench.changed.wait()
        assert bench.certificates.here == wanted(PAIR)
        assert bench.certificates.bad == {
            digest_of(SWAPPED): "its key does not belong to its certificate",
            digest_of(b"nothing"): "a certificate or the key in it is missing or damaged",
        }
        bench.certificates.want(wanted(PAIR))
        assert bench.certificates.bad == {}

    with_bench(tmp_path, story)
    assert [path.name for path in tmp_path.iterdir()] == [f"{digest_of(PAIR)}.pem"]


def test_one_that_cannot_be_kept_is_kept_as_soon_as_there_is_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(certificates, "KEEP_AGAIN_SECONDS", 0.01)

    async def story(bench: Bench) -> None:
        taken = tmp_path / f"{digest_of(PAIR)}.partial"
        taken.mkdir()
        bench.certificates.want(wanted(PAIR))
        await bench.come(PAIR)
        assert list(bench.certificates.bad) == [digest_of(PAIR)]
        taken.rmdir()
        bench.changed.clear()
        await bench.changed.wait()
        assert (bench.certificates.here, bench.certificates.bad) == (wanted(PAIR), {})

    with_bench(tmp_path, story)


def test_the_next_agent_finds_what_is_there_but_nothing_that_was_changed(tmp_path: Path) -> None:
    for content in (PAIR, OTHER):
        (tmp_path / f"{digest_of(content)}.pem").write_bytes(content)
    (tmp_path / f"{digest_of(OTHER)}.pem").write_bytes(PAIR)
    (tmp_path / "x.partial").touch()
    found = DiskCertificates(tmp_path, Contents(lambda: None))
    assert found.here == wanted(PAIR)


def test_what_is_neither_shown_nor_wanted_is_taken_away(tmp_path: Path) -> None:
    for content in (PAIR, OTHER):
        (tmp_path / f"{digest_of(content)}.pem").write_bytes(content)
    kept = DiskCertificates(tmp_path, Contents(lambda: None))
    kept.want(wanted(PAIR))
    kept.sweep(wanted(OTHER))
    assert kept.here == wanted(PAIR, OTHER)
    kept.sweep(frozenset())
    assert kept.here == wanted(PAIR)
    assert len(list(tmp_path.iterdir())) == 1


def test_a_machine_without_a_folder_in_memory_says_so() -> None:
    kept = DiskCertificates(None, Contents(lambda: None))
    kept.want(wanted(PAIR))
    assert (kept.here, kept.bad) == (frozenset(), {digest_of(PAIR): NO_MEMORY})


def test_what_is_wanted_no_more_is_asked_for_no_more(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        bench.certificates.want(wanted(PAIR))
        await bench.has_questions.wait()
        bench.has_questions.clear()
        bench.certificates.want(wanted(OTHER))
        assert await bench.asked() == [digest_of(OTHER)]

    with_bench(tmp_path, story)


@pytest.mark.parametrize("how", ["deleted", "emptied"])
def test_lost_files_are_fetched_again_or_no_longer_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, how: str
) -> None:
    monkeypatch.setattr(certificates, "LOOK_SECONDS", 0.01)
    folder = tmp_path / "keys"

    async def story(bench: Bench) -> None:
        for content in (OTHER, PAIR):
            bench.certificates.want(wanted(content))
            await bench.come(content)
        for path in folder.iterdir():
            path.write_bytes(b"")
        if how == "deleted":
            shutil.rmtree(folder)
        async with asyncio.timeout(5):
            await bench.has_questions.wait()
        assert bench.certificates.here == wanted(PAIR)
        await bench.come(PAIR)

    with_bench(folder, story)
    left = [PAIR] if how == "deleted" else [b"", PAIR]
    assert sorted(path.read_bytes() for path in folder.iterdir()) == left


@pytest.mark.parametrize("mask", [0o002, 0o077])
def test_the_folders_above_suit_the_secrets_beside_them_with_any_umask(
    tmp_path: Path, mask: int
) -> None:
    folder = tmp_path / "orb" / "n1" / "keys"

    async def story(bench: Bench) -> None:
        bench.certificates.want(wanted(PAIR))
        await bench.come(PAIR)

    before = os.umask(mask)
    try:
        with_bench(folder, story)
    finally:
        os.umask(before)
    made = (folder.parent.parent, folder.parent, folder)
    assert [stat.S_IMODE(each.stat().st_mode) for each in made] == [0o711, 0o711, 0o700]


def test_a_folder_above_that_others_can_change_does_not_end_https(tmp_path: Path) -> None:
    tmp_path.chmod(0o775)

    async def story(bench: Bench) -> None:
        bench.certificates.want(wanted(PAIR))
        await bench.come(PAIR)
        assert bench.certificates.here == wanted(PAIR)

    with_bench(tmp_path / "n1" / "keys", story)
