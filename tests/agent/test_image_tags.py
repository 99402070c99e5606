"""Tagging the image of many replicas that start together."""

import asyncio

from agent.runtime.containers.image_tags import ImageTags

PIN = "sha256:" + "a" * 64


class Store:
    """An engine without tags, which notes each request."""

    def __init__(self):
        self.asked = []

    async def identity(self, name):
        self.asked.append(name)
        await asyncio.sleep(0)
        return PIN if name == PIN else ""

    async def tag(self, pin, name):
        self.asked.append((pin, name))


async def test_replicas_that_start_together_ask_the_engine_once():
    store = Store()
    tags = ImageTags(None, store)
    once = ["app:1-orb-newest", PIN, (PIN, "app:1-orb-newest")]

    await asyncio.gather(*(tags.protect("app:1", PIN, "default", "web") for _ in range(100)))
    assert store.asked == once

    await tags.protect("app:1", PIN, "default", "web")
    assert store.asked == once * 2


async def test_an_image_that_a_manifest_names_by_its_id_gets_a_tag():
    store = Store()
    await ImageTags(None, store).protect(PIN[:19], PIN, "default", "web")
    assert store.asked[-1] == (PIN, "orb.invalid/image:web-orb-newest")
