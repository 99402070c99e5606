"""A received image is still found after a prune has removed the tag that names its pin."""

import asyncio
import json
from pathlib import Path

import pytest

from agent.image_cleanup import FILE, ImageLedger
from orb.ids import Millis
from orb.images import received_name
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_images import FakeImages
from tests.agent.test_images import ARCHIVE, PIN, Bench, pinned, with_bench

pins = pytest.mark.parametrize("pin", [f"sha256:{'e' * 64}", f"app@sha256:{'d' * 64}"])


def received(folder: Path, pin: str) -> FakeImages:
    """An engine that has received the image, and knows it as PIN."""
    store = FakeImages()
    store.add(received_name(pin), ARCHIVE)
    ImageLedger(folder / "images").brought(pin, "app:v1", Millis(1))
    return store


def pruned(folder: Path, pin: str) -> FakeImages:
    """An engine that has run the image, and has lost its tags since."""
    store = FakeImages()

    async def story(bench: Bench) -> None:
        await asyncio.sleep(0)  # the image arrives after the agent's first look
        store.add(received_name(pin), ARCHIVE)
        bench.images._ledger.brought(pin, "app:v1", Millis(1))
        await bench.have(pinned(pin, pull_policy="never"))

    with_bench(folder, story, store)
    store.names.clear()
    return store


@pins
def test_the_next_task_finds_the_image_after_a_restart(tmp_path: Path, pin: str) -> None:
    async def story(bench: Bench) -> None:
        await bench.have(pinned(pin, pull_policy="never"))
        assert (bench.said, bench.store.names) == ([], {received_name(pin): PIN})

    with_bench(tmp_path, story, pruned(tmp_path, pin))


@pins
@pytest.mark.parametrize("is_gone", [False, True])
def test_the_node_offers_it_unless_it_is_gone(tmp_path: Path, pin: str, *, is_gone: bool) -> None:
    async def story(bench: Bench) -> None:
        if is_gone:
            bench.store.archives.clear()
        await bench.images.answer(pb.AskImage(pin=pin))
        [found] = (one.image_found for one in bench.images.questions())
        assert (found.pin, found.identity, found.why) == (
            ("", "", "") if is_gone else (pin, PIN, "")
        )

    with_bench(tmp_path, story, pruned(tmp_path, pin))


def test_a_pulled_image_that_has_lost_its_digest_needs_no_registry(tmp_path: Path) -> None:
    pin = f"app@sha256:{'d' * 64}"

    async def story(bench: Bench) -> None:
        await asyncio.sleep(0)
        bench.store.add(pin, ARCHIVE)
        bench.images._ledger.brought(pin, pin, Millis(1))
        await bench.images._tags.note(bench.store, pin)
        bench.store.names.clear()
        await bench.have(pinned(pin, pull_policy="never"))
        assert (bench.said, bench.store.names) == ([], {received_name(pin): PIN})

    with_bench(tmp_path, story, FakeImages())


def test_the_ledger_stays_as_older_agents_read_it(tmp_path: Path) -> None:
    pruned(tmp_path, f"sha256:{'e' * 64}")
    [entry] = json.loads((tmp_path / "images" / FILE).read_text())
    assert list(entry) == ["pin", "name", "needed_at"]


@pins
def test_an_image_whose_task_an_older_agent_has_started_is_found(tmp_path: Path, pin: str) -> None:
    async def story(bench: Bench) -> None:
        await asyncio.sleep(0)
        bench.store.names.clear()
        await bench.images.answer(pb.AskImage(pin=pin))
        assert bench.store.names == {received_name(pin): PIN}

    with_bench(tmp_path, story, received(tmp_path, pin))


@pytest.mark.parametrize("content", ["", "[]", None], ids=["empty", "a list", "not writable"])
def test_a_file_that_cannot_be_used_fails_no_start(tmp_path: Path, content: str | None) -> None:
    store = received(tmp_path, pin := f"sha256:{'e' * 64}")
    file = tmp_path / "images" / "received.json"
    if content is None:
        file.mkdir()
    else:
        file.write_text(content)

    async def story(bench: Bench) -> None:
        await bench.have(pinned(pin, pull_policy="never"))
        bench.store.names.clear()
        await bench.have(pinned(pin, pull_policy="never"))
        assert (bench.said, bench.store.names) == ([], {received_name(pin): PIN})

    with_bench(tmp_path, story, store)
