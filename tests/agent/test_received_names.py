"""A name on a node means the image that was deployed under it last."""

import asyncio

import pytest

from agent.image_cleanup import DAY_MS
from agent.images import Images
from agent.partials import Partials
from orb.images import received_name
from orb.v1 import agent_pb2 as pb
from tests.agent.fake_images import FakeImages
from tests.agent.test_image_cleanup import at_once
from tests.virtual_time import LoopClock, run


class Node:
    """It has received v1 as shop:stable, and v2 as shop:rc."""

    def __init__(self, folder):
        self.folder, self.store = folder, FakeImages()
        self.v1, self.v2 = self.store.add("shop:stable", b"1"), self.store.add("shop:rc", b"2")
        self.restart()
        for name, pin in self.store.names.items():
            self.images._ledger.brought(pin, name, LoopClock().now())

    def restart(self):
        self.images = Images(self.store, Partials(self.folder), lambda: None, LoopClock())

    async def ask(self, image, pin=""):
        await self.images.answer(pb.AskImage(image=image, pin=pin))
        found = self.images.questions()[-1].image_found
        return found.pin, found.received


@pytest.mark.parametrize("name", ["shop:stable", "shop:new", "shop"])
def test_an_image_that_is_promoted_with_a_tag_gets_that_name(tmp_path, name):
    async def story():
        node = Node(tmp_path)
        await node.ask(name, node.v2)
        node.restart()
        assert [await node.ask(one) for one in (name, "shop:rc")] == [(node.v2, True)] * 2
        await node.ask(name, node.v1)
        assert await node.ask(name) == (node.v1, True)

    run(story())


@pytest.mark.parametrize("content", [b"of a person", b"2"])
def test_a_name_that_a_person_has_given_stays_theirs(tmp_path, content):
    async def story():
        node = Node(tmp_path)
        theirs = node.store.add("shop:mine", content)
        await node.ask("shop:mine", node.v2)
        assert await node.ask("shop:mine") == (theirs, False)

    run(story())


def test_no_name_is_made_from_an_id_or_from_nothing(tmp_path):
    async def story():
        node = Node(tmp_path)
        for image in ("", node.v2, f"shop@{node.v2}"):
            await node.ask(image, node.v2)
        assert node.store.names == {"shop:stable": node.v1, "shop:rc": node.v2}

    run(story())


def test_all_names_go_with_an_old_image(tmp_path, monkeypatch):
    async def remove(_pin, *names):
        removed.append(names)
        return False

    async def story():
        node = Node(tmp_path)
        await node.ask("shop:stable", node.v2)
        await asyncio.sleep(7 * DAY_MS / 1000)
        cleanup, node.store.remove = node.images._cleanup, remove
        cleanup._tell = lambda _: cleanup.answered([node.v2])
        await cleanup.clean()

    removed = []
    monkeypatch.setattr(asyncio, "to_thread", at_once)
    run(story())
    assert removed == [("shop:rc", "shop:stable")]


@pytest.mark.parametrize("how", ["pulled", "from another store"])
def test_a_promotion_finds_images_that_the_ledger_has_under_other_pins(tmp_path, how):
    async def story():
        node = Node(tmp_path)
        ledger, sent = node.images._ledger, node.v2
        if how == "pulled":
            pins = {node.v2: f"reg/shop@sha256:{'2' * 64}"}
        else:
            pins = {node.v1: f"sha256:{'1' * 64}", node.v2: (sent := f"sha256:{'2' * 64}")}
        for identity, pin in pins.items():
            node.store.names[pin if how == "pulled" else received_name(pin)] = identity
            ledger.brought(pin, ledger.images[identity].name, LoopClock().now())
            ledger.gone(identity)
            await node.images._tags.note(node.store, pin)
        await node.ask("shop:stable", sent)
        node.restart()
        assert await node.ask("shop:stable") == (node.v2, True)

    run(story())
