"""Keeps the names of received images as a new transfer would set them.

An `apply` from a machine without the image takes what the name means on the nodes. An image that a
node has is not sent again, also if the user has given it another name with `docker tag`.
"""

import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from agent.image_cleanup import ImageLedger
from agent.runtime.base import ImageStore
from orb.durable_files import write_durably
from orb.images import digest_in, is_identity, repository_of, with_tag
from orb.logs import Logger

FILE: Final = "names.json"
"""Not a part of the ledger: an older agent drops a ledger with unknown fields."""
NAMES_MAX: Final = 10_000
"""Further names of all images; the oldest is forgotten, and then counts as that of a person."""

log = Logger("images")


class ReceivedNames:
    """The names that Orb has given the images in *ledger*. A file of *folder* has those that the
    ledger lacks."""

    def __init__(
        self, ledger: ImageLedger, folder: Path, pins_of: Callable[[str], Sequence[str]]
    ) -> None:
        """*pins_of* gives the pins under which the ledger has an image."""
        self._ledger, self._path, self._pins_of = ledger, folder / FILE, pins_of
        self._pins = _read(self._path)

    def further(self, pin: str) -> list[str]:
        """The names of the image besides that of its transfer."""
        return [name for name, one in self._pins.items() if one == pin]

    def is_given(self, pin: str, image: str) -> bool:
        """Whether Orb has given the image that name."""
        name, images = with_tag(image), self._ledger.images
        pins = self._pins_of(pin)
        return self._pins.get(name) in pins or any(images[one].name == name for one in pins)

    async def give(self, store: ImageStore, pin: str, image: str) -> None:
        """Name an image that is deployed and that Orb has brought before. A new name is not taken
        from an image of another program. Raises RuntimeFailure."""
        name = with_tag(image)
        if self.is_given(pin, name):
            await store.tag(pin, name)
        elif (pins := self._pins_of(pin)) and is_identity(pin) and _can_be_tag(name):
            holder = await store.identity(name)
            if not holder or (holder != pin and self.is_given(holder, name)):
                await store.tag(pin, name)
                self._note(name, pins[0])

    def _note(self, name: str, pin: str) -> None:
        kept = [one for one in self._pins.items() if one[1] in self._ledger.images]
        self._pins = dict([*kept, (name, pin)][-NAMES_MAX:])
        try:
            write_durably(self._path, json.dumps(self._pins).encode())
        except OSError as error:  # a full disk: the next change writes it again
            log.warning("the names of received images were not written", why=str(error))


def _can_be_tag(name: str) -> bool:
    return repository_of(name) not in {"", "sha256"} and not digest_in(name)


def _read(path: Path) -> dict[str, str]:
    """Empty if the file is missing or damaged."""
    try:
        return {name: str(pin) for name, pin in json.loads(path.read_bytes()).items()}
    except OSError, ValueError, AttributeError:
        return {}
