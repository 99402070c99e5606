"""Makes the commands of one user take turns if they build images under the same name.

Builders and `docker push` know images by name, and an engine with the containerd image store
deletes an image whose name another build takes.
"""

import asyncio
import fcntl
import zlib
from collections.abc import AsyncIterator, Iterable
from contextlib import ExitStack, asynccontextmanager, suppress
from typing import IO, Final

from cli.contexts import home
from cli.screen import note
from orb.errors import InvalidInput

FILE: Final = "image-names.lock"
"""Each name locks one byte of this empty file."""
RETRY_S: Final = 0.2


@asynccontextmanager
async def reserved(at: str, names: Iterable[str]) -> AsyncIterator[None]:
    """Waits until no other process has reserved these names on the engine *at*, where files can be
    locked."""
    # All commands lock in the same order, so that no two wait for each other.
    places = sorted((zlib.crc32(f"{at} {name}".encode(errors="replace")), name) for name in names)
    with ExitStack() as held:
        with suppress(OSError, InvalidInput):
            if places:
                home().mkdir(mode=0o700, parents=True, exist_ok=True)
                file = held.enter_context((home() / FILE).open("a"))
                for place, name in places:
                    await _lock(file, place, name)
        yield


async def _lock(file: IO[str], place: int, name: str) -> None:
    if not _try_lock(file, place):
        note(
            f"waiting for another orbctl command that builds {name}: if it hangs or is suspended "
            "on this machine, end it or resume it"
        )
    while not _try_lock(file, place):  # noqa: ASYNC110 - a blocking lock cannot be cancelled
        await asyncio.sleep(RETRY_S)


def _try_lock(file: IO[str], place: int) -> bool:
    try:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, place)
    except BlockingIOError, PermissionError:
        return False
    return True
