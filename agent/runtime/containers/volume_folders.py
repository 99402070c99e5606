"""Creates the folders that hold the data of volumes, and looks at them outside of the event loop:
they may be on a file server that hangs."""

from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from agent.runtime.base import RuntimeFailure, not_written
from agent.runtime.strict_paths import is_dir
from orb.durable_files import sync
from orb.lookups import Lookups

_LOOKUPS: Final[Lookups[Any]] = Lookups()


class NoAnswer(RuntimeFailure):
    """A folder does not answer, so it counts neither as missing nor as empty."""


async def look_at[T, *Given](place: Path | str, work: Callable[[*Given], T], *given: *Given) -> T:
    """Return or raise what *work* does, which touches *place*. Raises NoAnswer."""
    key = (work, repr(given))
    if not _LOOKUPS.is_overdue(key):  # a task has no message while it tries again
        with suppress(TimeoutError):
            return cast("T", await _LOOKUPS.result(key, partial(work, *given)))
    raise NoAnswer(f"{place} does not answer: check its file server or disk", temporary=True)


async def has_folder(root: Path | None, name: str) -> bool:
    """Whether a volume has a folder in *root*. Raises NoAnswer."""
    return root is not None and await look_at(root / name, is_dir, root / name)


class PrunedVolumes:
    """The volumes that the node had, and that the engine no longer lists."""

    def __init__(self) -> None:
        self._deleted: set[str] = set()

    async def kept(self, root: Path | None, names: Collection[str]) -> set[str]:
        """Those that still have a folder in *root*. Without an answer, all that were not seen to be
        deleted: else their replicas could start empty on other nodes."""
        self._deleted.intersection_update(names)
        if root is None or not names:
            return set()
        with suppress(NoAnswer, OSError):
            self._deleted = await look_at(root, _without_folder, root, sorted(names))
        return {*names} - self._deleted


def _without_folder(root: Path, names: Collection[str]) -> set[str]:
    return {name for name in names if not is_dir(root / name)}


def sync_options(mountpoint: str) -> None:
    """Write the options of a new volume to the disk. The engine does not, and does not start if a
    power failure has left that file empty."""
    sync(Path(mountpoint).with_name("opts.json"))


def is_seen(mountpoint: str) -> bool:
    """Whether this process sees the volume that the engine has just created: otherwise the engine
    would not see our folders either."""
    return is_dir(Path(mountpoint))


def is_made(folder: Path) -> bool:
    """Create the folder of a volume; return whether it was missing. Raises RuntimeFailure."""
    try:
        folder.parent.mkdir(mode=0o711, exist_ok=True)
        is_new = not folder.is_dir()
        folder.mkdir(exist_ok=True)
    except OSError as error:
        raise not_written("the folder of a volume", error) from error
    if is_new:
        with suppress(OSError):  # some file systems have no modes
            folder.chmod(folder.stat().st_mode | 0o755)  # as Docker's volumes, whatever the umask
    return is_new
