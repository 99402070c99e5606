"""Reads the list of a node's volumes, and keeps a copy of it beside their folders.

The name of a folder does not tell its app and volume for sure. With the copy, a machine that has
only got these folders, as from a backup, reports them before any task has used them.
"""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from agent.runtime.containers.volume_folders import NoAnswer, look_at
from agent.runtime.strict_paths import is_dir
from orb.durable_files import write_durably
from orb.logs import Logger
from orb.volumes import list_of_folders

_BOOK: Final = msgspec.json.Decoder(dict[str, str])

log = Logger("volumes")


def read_book(file: Path | None) -> dict[str, str]:
    """The full names of volumes by the engine's names; empty if the file is missing or damaged."""
    if file is None or not file.is_file():
        return {}
    try:
        return _BOOK.decode(file.read_bytes())
    except (OSError, msgspec.DecodeError) as error:
        log.warning("cannot read which volumes were here", file=str(file), why=str(error))
        return {}


async def found_in(root: Path | None, owner: str, book: Mapping[str, str]) -> dict[str, str]:
    """The volumes of the *owner* with a folder in *root* that its *book* lacks. The copy gets those
    of the book. Nothing while the disk does not answer: the next call tries again."""
    if root is not None:
        with suppress(NoAnswer, OSError):
            return await look_at(root, _exchange, root / list_of_folders(owner), dict(book))
    return {}


def _exchange(copy: Path, book: dict[str, str]) -> dict[str, str]:
    def with_folder(names: Mapping[str, str]) -> dict[str, str]:
        own = (name for name in names if name == Path(name).name and name.strip("."))
        return {name: names[name] for name in own if is_dir(copy.with_name(name))}

    stored = read_book(copy)
    new = with_folder({name: full for name, full in book.items() if stored.get(name) != full})
    if new:
        with suppress(OSError):  # `status` reports a full disk, and the next call tries again
            write_durably(copy, msgspec.json.encode(with_folder(stored) | new))
    return with_folder({name: full for name, full in stored.items() if name not in book})
