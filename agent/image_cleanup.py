"""Removes images that Orb has pulled or run as a build, and that no kept release needs; on a
disk that is nearly full, also those of older releases.

A ledger lists these images and when each was last needed. Images of other programs are never
removed, nor are images whose entry in the ledger is unreadable.
"""

import asyncio
import json
import os
import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from threading import Lock
from typing import Final

from agent.runtime.base import ImageStore, RuntimeFailure
from orb.clock import Clock
from orb.concurrency import run_until_first_ends
from orb.ids import Millis
from orb.images import is_identity, received_name, repository_of
from orb.logs import Logger
from orb.v1 import agent_pb2 as pb

LOOK_EVERY_SECONDS: Final = 600.0
LOOK_AGAIN_SECONDS: Final = 1.0
"""The shortest pause between two cleanups, if images keep lacking room."""
ANSWER_SECONDS_MAX: Final = 60.0
"""A server that does not answer in this time does not support the question: nothing is removed."""
LOW_SHARE: Final = 0.15
"""If less than this share of the images' disk or of its inodes is free, unneeded images are removed
early, and then those of older releases."""
FRESH_MS: Final = Millis(3_600_000)
"""An image may arrive before the release that needs it, so it is kept for at least this time."""
ASKED_MAX: Final = 1_000
"""Images in one question; further questions follow."""
DAY_MS: Final = 86_400_000

log = Logger("images")

IMAGES_MAX: Final = 10_000
"""Images in the ledger; the least recently needed one is dropped first."""
FILE: Final = "brought.json"


@dataclass(frozen=True, slots=True)
class Brought:
    """An image that Orb has pulled."""

    pin: str
    """The digest by which releases refer to it."""
    name: str
    """Its name in the engine; empty if it came before its release, and no task has needed it."""
    needed_at: Millis


class ImageLedger:
    """The ledger: images by their digests, in a file of *folder*."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / FILE
        self._images: dict[str, Brought] | None = None
        self._saving = Lock()

    @property
    def images(self) -> Mapping[str, Brought]:
        """All images of the ledger."""
        if self._images is None:
            self._images = _read(self._path)
        return self._images

    def brought(self, pin: str, name: str, now: Millis) -> None:
        """Add an image that Orb has just pulled."""
        self._change({**self.images, pin: Brought(pin, name, now)})

    def needed(self, pin: str, now: Millis) -> None:
        """Note that a task starts with this image; ignored if Orb has not pulled it."""
        if (image := self.images.get(pin)) is not None:
            self._change({**self.images, pin: replace(image, needed_at=now)})

    def runs(self, pin: str, image: str, now: Millis) -> None:
        """Like `needed`, but add a build that was made on this machine. Its user's names are not
        Orb's, so it is only deleted once the next build has taken them. An *image* that the
        manifest names by its ID needs no name, and may be the user's only copy."""
        if is_identity(pin) and repository_of(image) != "sha256" and pin not in self.images:
            self.brought(pin, received_name(pin), now)
        else:
            self.needed(pin, now)

    async def all_needed(self, pins: Iterable[str], now: Millis) -> None:
        """Like `needed`, with one write in a thread: a disk that hangs must not stop an idle
        agent."""
        known = (self.images[pin] for pin in pins if pin in self.images)
        older = (one for one in known if one.needed_at < now)  # the clock may be behind
        if renewed := {one.pin: replace(one, needed_at=now) for one in older}:
            self._images = {**self.images, **renewed}
            await asyncio.to_thread(self._save)

    def gone(self, pin: str) -> None:
        """Drop an image from the ledger."""
        self._change({key: one for key, one in self.images.items() if key != pin})

    def _change(self, images: dict[str, Brought]) -> None:
        while len(images) > IMAGES_MAX:
            del images[min(images, key=lambda pin: images[pin].needed_at)]
        self._images = images
        self._save()

    def _save(self) -> None:
        try:
            with self._saving:
                self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                fresh = self._path.with_suffix(".new")
                fresh.write_text(json.dumps([asdict(image) for image in self.images.values()]))
                fresh.replace(self._path)
        except OSError as error:  # a full disk: the next change writes it again
            log.warning("the list of images was not written", why=str(error))


class ImageCleanup:
    """Periodically removes unneeded images, after asking the servers."""

    def __init__(
        self,
        store: ImageStore,
        ledger: ImageLedger,
        clock: Clock,
        tell: Callable[[pb.AgentMessage], None],
        days: int,
        low_share: float = LOW_SHARE,
    ) -> None:
        """Images are removed *days* after a task or release last needed them, or earlier if less
        than *low_share* of their disk is free."""
        self._store = store
        self._ledger = ledger
        self._clock = clock
        self._tell = tell
        self._unused_ms = max(FRESH_MS, days * DAY_MS)
        self._low_share = low_share
        self._answer: asyncio.Future[tuple[Sequence[str], Sequence[str]]] | None = None
        self._needs_room = asyncio.Event()
        self._wanted_bytes = 0
        self.further_names: Callable[[str], Sequence[str]] = lambda _: ()
        """The names that Orb has given an image besides that in the ledger."""

    async def run(self) -> None:
        """Clean up periodically until cancelled."""
        while True:
            await self._clock.sleep(LOOK_AGAIN_SECONDS)
            rest = self._clock.sleep(LOOK_EVERY_SECONDS - LOOK_AGAIN_SECONDS)
            await run_until_first_ends(rest, self._needs_room.wait())
            try:
                await self.clean()
            except RuntimeFailure as failure:
                log.warning("old images were not removed", why=str(failure))

    def make_room(self, free_bytes: int = 0) -> None:
        """Clean up now, because an image has found no room on the engine's disk. Go on until that
        has *free_bytes*; if they are unknown, twice the share that is usually kept free."""
        self._wanted_bytes = free_bytes
        self._needs_room.set()

    def answered(self, unneeded: Sequence[str], spare: Sequence[str] = ()) -> None:
        """Accept a server's answer: which of the images no release needs, or only older ones."""
        if self._answer is not None and not self._answer.done():
            self._answer.set_result((unneeded, spare))

    async def clean(self) -> None:
        """Remove all images that are due. Raises RuntimeFailure."""
        try:
            unneeded = await self._unneeded()
            await self._remove(await self._old(unneeded) if unneeded else [])
            if self._ledger.images and await self._is_low():
                await self._remove(await self._spare(), for_room=True)
        finally:
            self._needs_room.clear()

    async def _remove(self, old: Sequence[Brought], *, for_room: bool = False) -> None:
        """Remove the *old* images; *for_room*: only until the disk has enough."""
        due = await self._unshared(await self._unneeded_by_id(old, with_spare=for_room))
        # The digest of a pull goes last: it stays as long as the image has another name.
        for pin in sorted(due, key=lambda one: not (is_identity(one) or self.further_names(one))):
            if for_room and not await self._is_low():
                return
            image = self._ledger.images.get(pin)
            if image is None or image not in old:  # a task has needed it in the meantime
                continue
            try:
                is_gone = await self._store.remove(pin, image.name, *self.further_names(pin))
            except RuntimeFailure as failure:
                log.debug("an old image could not be removed", image=image.name, why=str(failure))
                continue
            if is_gone and for_room:
                log.warning(
                    "the disk is nearly full: removed an old release's image", image=image.name
                )
            elif is_gone:
                log.info("removed an image that no release needs", image=image.name)
            self._ledger.gone(pin)

    async def _old(self, pins: Iterable[str]) -> list[Brought]:
        """Those of the images that nothing has needed for long enough."""
        age_ms = FRESH_MS if await self._is_low() else self._unused_ms
        before = self._clock.now() - age_ms
        images = filter(None, map(self._ledger.images.get, pins))
        return [image for image in images if image.needed_at <= before]

    async def _is_low(self) -> bool:
        folder, _ = await self._store.folders()
        share = _free_share(folder)
        if share < self._low_share or not self._needs_room.is_set():
            return share < self._low_share
        if not self._wanted_bytes:
            return share < 2 * self._low_share
        return _could_have(folder, self._wanted_bytes)

    async def _spare(self) -> list[Brought]:
        """The images that only older releases need, in the order in which they came."""
        images = [*self._ledger.images.values()][:ASKED_MAX]
        answer = await self._exchange([one.pin for one in images])
        spare = set() if answer is None else {*answer[1]}
        return [one for one in images if one.pin in spare]

    async def _unneeded_by_id(
        self, images: Sequence[Brought], *, with_spare: bool
    ) -> Sequence[str]:
        """The pins of those that no kept release needs by their ID either. A pulled image is not
        sent again if a release has it as a build, so the ledger lacks that ID."""
        found = {one.pin: await self._identity(one.pin) for one in images}
        identities = {pin: one for pin, one in found.items() if one not in {"", pin}}
        asked = sorted({*identities.values()})[:ASKED_MAX]
        if (unneeded := await self._ask(asked, with_spare=with_spare) if asked else set()) is None:
            return ()
        kept = [pin for pin, one in identities.items() if one not in unneeded]
        await self._ledger.all_needed(kept, self._clock.now())
        return [pin for pin in found if pin not in kept]

    async def _unshared(self, unneeded: Sequence[str]) -> Sequence[str]:
        """Those of the pins whose image no other pin keeps. One image has several if it is in two
        repositories, or if only its variant for another platform was built anew."""
        if not unneeded:
            return ()
        others = self._ledger.images.keys() - unneeded
        kept = {await self._identity(pin) for pin in sorted(others)} - {""}
        return [pin for pin in unneeded if await self._identity(pin) not in kept]

    async def _identity(self, pin: str) -> str:
        """The engine's ID of the image; empty if it is gone or damaged."""
        try:
            return await self._store.identity(pin)
        except RuntimeFailure as failure:
            if failure.temporary:
                raise
            return ""

    async def _unneeded(self) -> Sequence[str]:
        """The images that no kept release needs, oldest first. The days of the others begin anew:
        a task may run for months, and its app be deleted only to be applied again."""
        images = self._ledger.images
        pins, found = sorted(images, key=lambda pin: images[pin].needed_at), list[str]()
        for first in range(0, len(pins), ASKED_MAX):
            asked = pins[first : first + ASKED_MAX]
            if (unneeded := await self._ask(asked)) is None:
                break
            await self._ledger.all_needed({*asked} - unneeded, self._clock.now())
            found += (pin for pin in asked if pin in unneeded)
        return found

    async def _ask(self, pins: Sequence[str], *, with_spare: bool = False) -> set[str] | None:
        """Those that no kept release needs, or *with_spare* no recent one; None: no server has
        answered."""
        if (answer := await self._exchange(pins)) is None:
            return None
        unneeded, spare = answer
        return {*unneeded, *(spare if with_spare else ())}

    async def _exchange(self, pins: Sequence[str]) -> tuple[Sequence[str], Sequence[str]] | None:
        self._answer = asyncio.get_running_loop().create_future()
        self._tell(pb.AgentMessage(held_images=pb.HeldImages(pins=pins)))
        try:
            async with asyncio.timeout(ANSWER_SECONDS_MAX):
                return await self._answer
        except TimeoutError:
            return None
        finally:
            self._answer = None


def _could_have(folder: str, free_bytes: int) -> bool:
    """Whether the disk of a folder has fewer *free_bytes*, but is large enough for them."""
    try:
        disk = shutil.disk_usage(folder)
    except OSError:
        return False
    return disk.free < free_bytes < disk.total


def _free_share(folder: str) -> float:
    """The free share of the space or the inodes of a folder's disk, whichever is lower; 1 if
    unknown. File systems without a limit report a total of 0, or -1 free."""
    try:
        disk = os.statvfs(folder)
    except OSError:
        return 1.0
    amounts = ((disk.f_bavail, disk.f_blocks), (disk.f_favail, disk.f_files))
    return min((free / total for free, total in amounts if total > 0 and free >= 0), default=1.0)


def _read(path: Path) -> dict[str, Brought]:
    try:
        found = [Brought(**one) for one in json.loads(path.read_text())]
        return {one.pin: replace(one, needed_at=Millis(int(one.needed_at))) for one in found}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, TypeError) as error:
        log.warning("the list of images was lost", path=str(path), why=str(error))
        return {}
