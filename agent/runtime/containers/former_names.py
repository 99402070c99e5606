"""Finds the volumes that a node had before it was renamed: their names have the former one.

The node still reports them, so replicas come here for their data, and must not start empty.
"""

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from shlex import quote

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import ENDS_KEPT, LABEL_OWNER, Owner
from agent.runtime.containers.outdated_folders import replaces, two_copies
from agent.runtime.containers.volume_folders import has_folder, look_at
from agent.runtime.containers.volume_places import (
    SHARED,
    Volume,
    has_files,
    has_own_data,
    is_folder_of_ours,
)

_Inspect = Callable[[str], Awaitable[Volume | None]]


@dataclass(frozen=True, slots=True)
class FormerNames:
    """The former *names* of the volume *name*, the newest first. *root* is the folder of all
    volumes; None: the engine stores them."""

    name: str
    names: tuple[str, ...]
    root: Path | None

    async def to_use(self, inspect: _Inspect) -> str:
        """The name for tasks. A volume without a folder of ours keeps its former one: the engine
        cannot rename it. Raises RuntimeFailure."""
        if not self.names or await inspect(self.name):
            return self.name
        found = await inspect(self.names[0])
        if not found or is_folder_of_ours(found):
            return self.name
        if self.root is None or not await self._has_folder(self.name, *self.names):
            return self.names[0]
        if await replaces(found, self.root / self.name):  # it was renamed with the others
            raise RuntimeFailure(two_copies(found, self.root / self.name), temporary=True)
        return self.names[0] if await has_own_data(found) else self.name

    async def check_moved(self, found: Volume | None) -> None:
        """Raise RuntimeFailure if the data is in a folder with a former name. The engine may have
        *found* the volume nevertheless, if the node has had its present name before."""
        if self.root is None or (found and not is_folder_of_ours(found)):
            return
        for former in self.names:
            folder = self.root / former
            if not await self._has_folder(self.name) and await look_at(folder, has_files, folder):
                old, new = quote(str(folder)), quote(str(self.root / self.name))
                raise RuntimeFailure(
                    "this node has data of the volume from before it was renamed; if that is the "
                    f"newest, `mv -T {old} {new}` there continues with it. `mkdir {new}` lets it "
                    "start empty",
                    temporary=True,
                )

    async def why_lost(self) -> str:
        """What to say of a missing volume whose former folders are gone too; else empty."""
        if not self.names or await self._has_folder(*self.names):
            return ""
        return (
            f"was called {self.names[0]} before this node was renamed, and its data has neither "
            "name now: it has got a wrong one or was deleted, or its disk is not mounted"
        )

    async def _has_folder(self, *names: str) -> bool:
        for name in names:
            if await has_folder(self.root, name):
                return True
        return False


def former_names(
    book: Mapping[str, str], owner: Owner, full: str, root: Path | None, name: str
) -> FormerNames:
    """Those that the *book* has for the volume *name*, whose full name is *full*."""
    mine = (one for one, its in reversed([*book.items()]) if its == full and one != name)
    others = tuple(one for one in mine if _is_usual(owner, full, one))
    return FormerNames(name, others if others and _is_usual(owner, full, name) else (), root)


async def kept_name(book: Mapping[str, str], owner: Owner, full: str, inspect: _Inspect) -> str:
    """The name that a volume keeps after a rename, because its usual one was also that of another
    app's volume; else empty. Raises RuntimeFailure."""
    start, usual = f"orb-{owner.cluster[:6]}-", _usual(owner, full)
    rivals = (its for its in book.values() if its != full and _usual(owner, its) == usual)
    if book.get(usual) == full or not any(rivals):
        return ""
    end = re.escape(full.replace(".", "-", 2)[-ENDS_KEPT:])
    for name in reversed([one for one, its in book.items() if its == full]):
        if apart := re.fullmatch(f"{start}([0-9a-f]{{16}})-{end}", name):
            labels = (await inspect(name) or {}).get("Labels") or {}
            is_name_of_node = labels.get(LABEL_OWNER) == replace(owner, node=apart[1]).label
            return "" if is_name_of_node else name
        if _is_usual(owner, full, name):
            return ""
    shared = book.get(f"{SHARED}{full}", "")
    return shared if shared != usual and _is_usual(owner, full, shared) else ""


def is_promised(book: Mapping[str, str], owner: Owner, full: str) -> bool:
    """Whether a rename gives the usual name of a new volume to the folder of another app."""
    usual = _usual(owner, full)
    alike = ((name, its) for name, its in book.items() if _usual(owner, its) == usual)
    users = {
        its for name, its in alike if _is_usual(owner, its, name) and name != _apart(owner, its)
    }
    return bool(users) and full not in users


def _usual(owner: Owner, full: str) -> str:
    environment, _, rest = full.partition(".")
    app, _, volume = rest.partition(".")
    return owner.volume(environment, app, volume)


def _apart(owner: Owner, full: str) -> str:
    environment, _, rest = full.partition(".")
    app, _, volume = rest.partition(".")
    return owner.volume_apart(environment, app, volume)


def _is_usual(owner: Owner, full: str, name: str) -> bool:
    """Whether some node calls the volume so, perhaps shortened. A manifest may give it another."""
    words = name.split("-")[2:]
    nodes = ("-".join(words[:count]) for count in range(1, len(words)))
    return any(_usual(replace(owner, node=node), full) == name for node in nodes)
