"""Restores the tag by which a received image is found, if the engine does not know its pin.

Of an image that a container uses, `docker system prune -a` leaves only the tag that sorts last.
It also removes the digest of a pulled image that is in two repositories.
Without this, the next task would fail although its image is here.
"""

import json
from contextlib import suppress
from pathlib import Path
from typing import Final

from agent.image_cleanup import LOOK_EVERY_SECONDS, ImageLedger
from agent.runtime.base import ImageStore, RuntimeFailure
from orb.clock import Clock
from orb.images import is_identity, received_name
from orb.logs import Logger

FILE: Final = "received.json"
"""Not a part of the ledger: an older agent drops a ledger with unknown fields."""

log = Logger("images")


class ReceivedTags:
    """The engine's IDs of the received and pulled images in *ledger*, in a file of *folder*."""

    def __init__(self, ledger: ImageLedger, folder: Path) -> None:
        self._ledger = ledger
        self._path = folder / FILE
        self._identities = _read(self._path)

    def pins_of(self, image: str) -> list[str]:
        """The pins in the ledger for a pin or an ID of the engine. That of a pulled image is
        another one, and so is that from an engine with another store."""
        others = (pin for pin, identity in self._identities.items() if identity == image)
        return [pin for pin in dict.fromkeys((image, *others)) if pin in self._ledger.images]

    async def note_all(self, store: ImageStore, clock: Clock) -> None:
        """Remember the images that are here already: an older agent may have started tasks."""
        for pin in list(self._ledger.images):
            while not await self.note(store, pin):
                await clock.sleep(LOOK_EVERY_SECONDS)

    async def note(self, store: ImageStore, pin: str) -> bool:
        """Remember which image has the tag. False if a later try may tell more."""
        if pin not in self._ledger.images:
            return True
        try:
            identity = await store.identity(received_name(pin) if is_identity(pin) else pin)
        except RuntimeFailure as failure:  # a task can start without it
            return not failure.temporary
        if identity and identity != self._identities.get(pin):
            known = self._identities | {pin: identity}
            self._identities = {key: known[key] for key in known if key in self._ledger.images}
            self._write()
        return True

    async def restore(self, store: ImageStore, pin: str) -> None:
        """Tag the image again if it has lost the tag. Raises RuntimeFailure."""
        identity = self._identities.get(pin) if pin in self._ledger.images else None
        if identity and not await store.identity(pin):
            with suppress(RuntimeFailure):  # the image is gone too
                await store.tag(identity, received_name(pin))

    def _write(self) -> None:
        try:
            fresh = self._path.with_suffix(".new")
            fresh.write_text(json.dumps(self._identities))
            fresh.replace(self._path)
        except OSError as error:  # a full disk: the next change writes it again
            log.warning("the list of received images was not written", why=str(error))


def _read(path: Path) -> dict[str, str]:
    """Empty if the file is missing or damaged: `note_all` fills it again."""
    try:
        return {pin: str(one) for pin, one in json.loads(path.read_text()).items()}
    except OSError, ValueError, AttributeError:
        return {}
