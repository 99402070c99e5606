"""Old images go, and only those that Orb has brought and no release needs."""

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.image_cleanup import DAY_MS, FILE, FRESH_MS, Brought, ImageCleanup, ImageLedger
from agent.runtime.base import RuntimeFailure
from orb.ids import Millis
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_images import FakeImages
from tests.virtual_time import LoopClock, run

OLD, NEW, THEIRS = b"old", b"new", b"of somebody else"


class Bench:
    """An engine with three images, two of them brought by Orb at the beginning."""

    def __init__(self, folder: Path, *, needed: set[str], low_share: float = 0.0) -> None:
        self.store = FakeImages()
        self.old, self.new = self.store.add("old:v1", OLD), self.store.add("new:v1", NEW)
        self.theirs = self.store.add("theirs:v1", THEIRS)
        self.ledger = ImageLedger(folder)
        self.needed = needed
        self.spare: set[str] = set()
        self.asked: list[list[str]] = []
        self.cleanup = ImageCleanup(self.store, self.ledger, LoopClock(), self.tell, 7, low_share)

    def tell(self, message: pb.AgentMessage) -> None:
        pins = list(message.held_images.pins)
        self.asked.append(pins)
        unneeded = [pin for pin in pins if pin not in self.needed]
        asyncio.get_running_loop().call_soon(
            self.cleanup.answered, unneeded, [*self.spare & {*pins}]
        )

    def begin(self) -> None:
        now = LoopClock().now()
        self.ledger.brought(self.old, "old:v1", now)
        self.ledger.brought(self.new, "new:v1", now)

    @property
    def left(self) -> list[bytes]:
        return list(self.store.archives.values())


async def at_once(call: Callable[[], None]) -> None:
    call()  # virtual time does not wait for a thread


def story(bench: Bench, tell: Callable[[Bench], Awaitable[None]]) -> None:
    async def main() -> None:
        bench.begin()
        await tell(bench)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "to_thread", at_once)
        run(main())


def test_an_image_goes_when_no_release_has_needed_it_for_its_days(tmp_path: Path) -> None:
    bench = Bench(tmp_path, needed=set())
    bench.needed.add(bench.new)

    async def tell(bench: Bench) -> None:
        await asyncio.sleep(6 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert (bench.asked, bench.left) == ([[bench.old, bench.new]], [OLD, NEW, THEIRS])
        await asyncio.sleep(DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [NEW, THEIRS]

    story(bench, tell)
    assert list(ImageLedger(tmp_path).images) == [bench.new]


def test_the_days_begin_when_an_app_that_has_run_for_months_is_deleted(tmp_path: Path) -> None:
    async def tell(bench: Bench) -> None:
        bench.needed.update({bench.old, bench.new})
        await asyncio.sleep(90 * DAY_MS / 1000)
        await bench.cleanup.clean()
        bench.needed.clear()
        await asyncio.sleep(6 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [OLD, NEW, THEIRS]
        await asyncio.sleep(DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [THEIRS]

    story(Bench(tmp_path, needed=set()), tell)


def test_older_images_do_not_keep_a_needed_one_from_being_asked_about(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.image_cleanup.ASKED_MAX", 1)

    async def tell(bench: Bench) -> None:
        bench.needed.add(bench.new)
        await asyncio.sleep(6 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.asked == [[bench.old], [bench.new]]
        assert bench.ledger.images[bench.new].needed_at == LoopClock().now()

    story(Bench(tmp_path, needed=set()), tell)


def test_a_clock_that_is_behind_does_not_age_a_needed_image(tmp_path: Path) -> None:
    ledger = ImageLedger(tmp_path)
    ledger.brought("sha256:1", "app:v1", Millis(9))
    asyncio.run(ledger.all_needed(["sha256:1"], Millis(5)))
    assert ledger.images["sha256:1"].needed_at == 9


def test_the_last_need_is_stored_outside_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger, threads, write = ImageLedger(tmp_path), [], Path.write_text
    ledger.brought("sha256:1", "app:v1", Millis(5))
    monkeypatch.setattr(
        Path, "write_text", lambda *given: (threads.append(threading.get_ident()), write(*given))
    )

    asyncio.run(ledger.all_needed(["sha256:1", "unknown"], Millis(9)))

    assert ImageLedger(tmp_path).images == {"sha256:1": Brought("sha256:1", "app:v1", Millis(9))}
    assert [one == threading.get_ident() for one in threads] == [False]


def test_a_task_that_needs_it_again_keeps_it(tmp_path: Path) -> None:
    async def tell(bench: Bench) -> None:
        await asyncio.sleep(6 * DAY_MS / 1000)
        bench.ledger.needed(bench.old, LoopClock().now())
        await asyncio.sleep(DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [OLD, THEIRS]

    story(Bench(tmp_path, needed=set()), tell)


def test_what_a_container_is_made_of_is_tried_again(tmp_path: Path) -> None:
    async def tell(bench: Bench) -> None:
        bench.store.used = {bench.old}
        await asyncio.sleep(7 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [OLD, THEIRS]
        bench.store.used = set()
        await bench.cleanup.clean()
        assert bench.left == [THEIRS]

    story(Bench(tmp_path, needed=set()), tell)


def test_a_server_that_knows_no_such_question_costs_no_image(tmp_path: Path) -> None:
    async def tell(bench: Bench) -> None:
        bench.cleanup._tell = lambda _: None  # an older server says nothing
        await asyncio.sleep(7 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [OLD, NEW, THEIRS]

    story(Bench(tmp_path, needed=set()), tell)


def test_a_nearly_full_disk_does_not_wait_for_the_days(tmp_path: Path) -> None:
    async def tell(bench: Bench) -> None:
        await asyncio.sleep(FRESH_MS / 1000)
        await bench.cleanup.clean()

    bench = Bench(tmp_path, needed=set(), low_share=2.0)  # every disk has less free
    story(bench, tell)
    assert bench.left == [THEIRS]


@pytest.mark.parametrize(
    ("blocks", "inodes", "free", "is_low"),
    [
        (100, 9_000, 900, True),
        (100, 9_000, 4_000, False),
        (100, 0, 0, False),  # Btrfs
        (100, 9, -1, False),  # CephFS
        (0, 0, 0, False),  # ramfs
    ],
)
def test_images_go_early_when_inodes_run_low(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    blocks: int,
    inodes: int,
    free: int,
    is_low: bool,
) -> None:
    async def tell(bench: Bench) -> None:
        await asyncio.sleep(FRESH_MS / 1000)
        await bench.cleanup.clean()

    disk = os.statvfs_result((1, 1, blocks, blocks, blocks, inodes, free, free, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    bench = Bench(tmp_path, needed=set(), low_share=0.15)
    story(bench, tell)
    assert bench.left == ([THEIRS] if is_low else [OLD, NEW, THEIRS])


def test_a_damaged_list_is_forgotten_and_its_images_stay(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text('[{"pin": 1')
    ledger = ImageLedger(tmp_path)
    assert ledger.images == {}
    ledger.brought("sha256:1", "app:v1", Millis(5))
    assert ImageLedger(tmp_path).images == {"sha256:1": Brought("sha256:1", "app:v1", Millis(5))}


def test_an_image_stays_while_a_release_needs_it_under_another_digest(tmp_path: Path) -> None:
    pins = [f"{name}/app@sha256:{'a' * 64}" for name in ("staging", "prod")]

    async def tell(bench: Bench) -> None:
        for pin in pins:
            bench.store.names[pin] = bench.theirs
            bench.ledger.brought(pin, pin, LoopClock().now())
        await asyncio.sleep(7 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [THEIRS]
        bench.needed.clear()
        await bench.cleanup.clean()
        assert bench.left == [THEIRS]
        await asyncio.sleep(7 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert (bench.left, bench.ledger.images) == ([], {})

    story(Bench(tmp_path, needed={pins[1]}), tell)


@pytest.mark.parametrize("is_silent", [False, True])
def test_a_damaged_image_does_not_keep_the_others_but_a_silent_engine_does(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_silent: bool
) -> None:
    bench = Bench(tmp_path, needed=set())
    bench.needed.add(bench.new)
    intact = bench.store.identity

    async def identity(image: str) -> str:
        if image == bench.new:
            raise RuntimeFailure("unexpected EOF", temporary=is_silent)
        return await intact(image)

    async def tell(bench: Bench) -> None:
        await asyncio.sleep(7 * DAY_MS / 1000)
        with suppress(RuntimeFailure):
            await bench.cleanup.clean()
        assert bench.left == ([OLD, NEW, THEIRS] if is_silent else [NEW, THEIRS])

    monkeypatch.setattr(bench.store, "identity", identity)
    story(bench, tell)


@pytest.mark.parametrize("answers", [True, False])
def test_a_pulled_image_stays_while_a_release_needs_it_by_its_id(tmp_path, answers):
    pin = f"reg/app@sha256:{'a' * 64}"

    async def tell(bench):
        def ask(message):
            if answers or bench.theirs not in message.held_images.pins:
                bench.tell(message)

        bench.needed.update({bench.theirs, bench.old, bench.new})
        bench.store.names[pin], bench.cleanup._tell = bench.theirs, ask
        bench.ledger.brought(pin, pin, LoopClock().now())
        await asyncio.sleep(7 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == [OLD, NEW, THEIRS]
        bench.needed.remove(bench.theirs)
        await asyncio.sleep(7 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert bench.left == ([OLD, NEW] if answers else [OLD, NEW, THEIRS])

    story(Bench(tmp_path, needed=set()), tell)


def test_the_digest_of_an_image_that_was_also_sent_goes_last(tmp_path):
    pin, removed = f"reg/app@sha256:{'a' * 64}", []

    async def remove(pin, *_):
        removed.append(pin)

    async def tell(bench):
        bench.store.names[pin], bench.store.remove = bench.old, remove
        bench.ledger.brought(pin, pin, Millis(0))
        await asyncio.sleep(7 * DAY_MS / 1000)
        await bench.cleanup.clean()
        assert removed == [bench.old, bench.new, pin]

    story(Bench(tmp_path, needed=set()), tell)


def test_a_digest_with_a_further_name_goes_before_the_others(tmp_path):
    pins, removed = [f"{name}/app@sha256:{'a' * 64}" for name in "ab"], []

    async def remove(pin, *_):
        removed.append(pin)

    async def tell(bench):
        bench.needed.update({bench.old, bench.new})
        bench.store.remove = remove
        bench.cleanup.further_names = lambda pin: ["app:stable"] * (pin == pins[1])
        for pin in pins:
            bench.ledger.brought(pin, pin, Millis(0))
        await bench.cleanup.clean()
        assert removed == pins[::-1]

    story(Bench(tmp_path, needed=set()), tell)


@pytest.mark.parametrize(
    ("spare", "fitting", "left"),
    [
        ("old new", 3, [OLD, NEW, THEIRS]),
        ("old new", 2, [NEW, THEIRS]),
        ("old new", 0, [THEIRS]),
        ("new", 0, [OLD, THEIRS]),
        ("", 0, [OLD, NEW, THEIRS]),
    ],
)
def test_images_of_older_releases_go_until_the_disk_has_room(
    tmp_path, monkeypatch, spare, fitting, left
):
    bench = Bench(tmp_path, needed=set(), low_share=0.15)
    bench.needed.update({bench.old, bench.new})
    bench.spare.update(getattr(bench, name) for name in spare.split())
    monkeypatch.setattr("agent.image_cleanup._free_share", lambda _: len(bench.left) <= fitting)
    story(bench, lambda bench: bench.cleanup.clean())
    assert bench.left == left


@pytest.mark.parametrize(("is_spare", "left"), [(False, [OLD, NEW, THEIRS]), (True, [NEW, THEIRS])])
def test_a_pull_of_an_older_release_stays_if_a_recent_one_has_its_id(tmp_path, is_spare, left):
    bench, pulled = Bench(tmp_path, needed=set(), low_share=2), "old@sha256:pulled"
    bench.store.names[pulled] = bench.old
    bench.needed.update({pulled, bench.old, bench.new})
    bench.spare.update({pulled, bench.old} if is_spare else {pulled})

    async def tell(bench: Bench) -> None:
        bench.ledger.gone(bench.old)
        bench.ledger.brought(pulled, pulled, LoopClock().now())
        await bench.cleanup.clean()

    story(bench, tell)
    assert bench.left == left


def test_an_image_without_room_removes_the_spare_ones_at_once_and_only_once(tmp_path, monkeypatch):
    monkeypatch.setattr("agent.image_cleanup._free_share", lambda _: 0.2)

    async def tell(bench: Bench) -> None:
        bench.needed.update({bench.old, bench.new})
        bench.spare.add(bench.old)
        cleaning = asyncio.ensure_future(bench.cleanup.run())
        bench.cleanup.make_room()
        await asyncio.sleep(5)
        assert bench.left == [NEW, THEIRS]
        bench.spare.add(bench.new)
        await asyncio.sleep(3_600)
        assert bench.left == [NEW, THEIRS]
        cleaning.cancel()

    story(Bench(tmp_path, needed=set(), low_share=0.15), tell)


@pytest.mark.parametrize(
    ("wanted", "left"),
    [(0, [OLD, NEW, THEIRS]), (50, [NEW, THEIRS]), (70, [THEIRS]), (200, [OLD, NEW, THEIRS])],
)
def test_it_stops_when_the_image_fits_and_spares_all_if_it_never_can(
    tmp_path, monkeypatch, wanted, left
):
    bench = Bench(tmp_path, needed=set(), low_share=0.15)
    bench.needed.update({bench.old, bench.new})
    bench.spare.update(bench.needed)

    def usage(_folder):
        return SimpleNamespace(total=100, free=100 - 20 * len(bench.left))

    monkeypatch.setattr("shutil.disk_usage", usage)
    monkeypatch.setattr("agent.image_cleanup._free_share", lambda _: 0.4)
    bench.cleanup.make_room(wanted)
    story(bench, lambda bench: bench.cleanup.clean())
    assert bench.left == left
