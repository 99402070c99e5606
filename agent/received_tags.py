"""Restores the tag by which a received image is found, if the engine does not know its pin.

Of an image that a container uses, `docker system prune -a` leaves only the tag that sorts last.
Without this, the next task would fail although its image is here.
"""

from contextlib import suppress

from agent.image_cleanup import ImageLedger
from agent.runtime.base import ImageStore, RuntimeFailure
from orb.images import received_name


async def note_tag(store: ImageStore, ledger: ImageLedger, pin: str) -> None:
    """Remember which image has the tag, before a task starts. Raises RuntimeFailure."""
    if pin in ledger.images and (identity := await store.identity(received_name(pin))):
        ledger.identified(pin, identity)


async def restore_tag(store: ImageStore, ledger: ImageLedger, pin: str) -> None:
    """Tag the image again if it has lost the tag. Raises RuntimeFailure."""
    brought = ledger.images.get(pin)
    if brought is not None and brought.identity and not await store.identity(pin):
        with suppress(RuntimeFailure):  # the image is gone too
            await store.tag(brought.identity, received_name(pin))
