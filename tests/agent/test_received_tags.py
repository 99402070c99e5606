"""A received image is still found after a prune has removed the tag that names its pin."""

from pathlib import Path

import pytest

from agent.image_cleanup import FILE, ImageLedger
from orb.ids import Millis
from orb.images import received_name
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_images import FakeImages
from tests.agent.test_images import ARCHIVE, PIN, Bench, pinned, with_bench

pins = pytest.mark.parametrize("pin", [f"sha256:{'e' * 64}", f"app@sha256:{'d' * 64}"])


def pruned(folder: Path, pin: str) -> FakeImages:
    """An engine that has run the image, which it knows as PIN, and has lost its tags since."""
    store = FakeImages()
    store.add(received_name(pin), ARCHIVE)
    ImageLedger(folder / "images").brought(pin, "app:v1", Millis(1))
    with_bench(folder, lambda bench: bench.have(pinned(pin, pull_policy="never")), store)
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


def test_other_images_are_listed_as_older_agents_read_them(tmp_path: Path) -> None:
    ImageLedger(tmp_path).brought("a", "", Millis(1))
    assert (tmp_path / FILE).read_text() == '[{"pin": "a", "name": "", "needed_at": 1}]'
