"""Tags the images of tasks, so that the engine keeps those that releases need."""

import asyncio
from contextlib import suppress
from typing import Final

from agent.runtime.base import ImageStore, RuntimeFailure
from agent.runtime.containers.engine import Engine
from orb.images import UNNAMED, is_identity, repository_of
from orb.spec import DEFAULT_ENVIRONMENT

NEXT: Final = "-orb-next"
NEWEST: Final = "-orb-newest"
BEFORE: Final = "-orb-before"
EARLIER: Final = "-orb-earlier"
SUFFIXES: Final = (NEXT, NEWEST, BEFORE, EARLIER)
PULLED: Final = "orb-pulled-"
TAG_CHARACTERS_KEPT: Final = 100
"""Of the 128 characters that a tag may have."""


class ImageTags:
    """Orb's own tags on one engine. Tasks can run without them, so failures are ignored."""

    def __init__(self, engine: Engine, images: ImageStore) -> None:
        self._engine = engine
        self._images = images
        self._lock = asyncio.Lock()
        self._pending: set[tuple[str, str]] = set()
        """Names and pins that are being tagged: the other replicas need not wait in line."""

    async def protect(self, image: str, pin: str, environment: str, service: str) -> None:
        """Tag the image of a task, and two previous images of the same name. `docker image prune`
        would delete them without a tag, and `undo` needs them. Each environment has its own tags,
        or the releases of staging would take those of production.

        A pull by digest leaves no tag, and the registry may later refuse the login or have deleted
        the image. These images are counted by *service*: with a new name for each version, a prune
        would delete none."""
        if not is_identity(pin):
            image = f"{repository_of(image)}:{PULLED}{service}"
        elif repository_of(image) == "sha256":  # an ID, or its beginning, is no name
            image = f"{UNNAMED}:{service}"
        name = base_name(image, environment)
        if (name, pin) in self._pending:
            return
        self._pending.add((name, pin))
        try:
            async with self._lock:
                with suppress(RuntimeFailure):
                    await self._make_newest(name, pin)
        finally:
            self._pending.remove((name, pin))

    async def _make_newest(self, name: str, pin: str) -> None:
        newest = await self._images.identity(name + NEWEST)
        identity = await self._images.identity(pin)
        if newest and newest == identity:
            return
        if newest:
            await self._keep_earlier(name, {newest, identity})
            await self._images.tag(newest, name + BEFORE)
        await self._images.tag(pin, name + NEWEST)

    async def _keep_earlier(self, name: str, tagged: set[str]) -> None:
        """Tag the image that loses BEFORE: it is the last good one if the next release has failed.
        An image that still runs keeps the tag, however many releases fail."""
        before = await self._images.identity(name + BEFORE)
        earlier = await self._images.identity(name + EARLIER)
        if not before or before in tagged:
            return
        api = await self._engine.connect()
        running = {each["ImageID"] for each in await self._engine.read(api.containers)}
        if earlier not in running - tagged:
            await self._images.tag(before, name + EARLIER)


def protects(tag: str, pin: str) -> bool:
    """Whether Orb gives such a tag for this kind of pin: an ID, or the digest of a registry."""
    is_pulled = PULLED in tag.rpartition(":")[2]
    return tag.endswith(SUFFIXES) and is_pulled != is_identity(pin)


def base_name(image: str, environment: str = DEFAULT_ENVIRONMENT) -> str:
    """The name to which the suffixes are added; *image* has a tag."""
    repository = repository_of(image)
    prefix = "" if environment == DEFAULT_ENVIRONMENT else f"{environment}_"
    return f"{repository}:{(prefix + image[len(repository) + 1 :])[:TAG_CHARACTERS_KEPT]}"
