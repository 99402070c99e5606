"""Finds the volumes that a node had before it was renamed: their names have the former one.

The node still reports them, so replicas come here for their data, and must not start empty.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from shlex import quote

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.volume_places import Volume, has_files, is_folder_of_ours
from agent.runtime.strict_paths import is_dir


@dataclass(frozen=True, slots=True)
class FormerNames:
    """The former *names* of the volume *name*, the newest first. *root* is the folder of all
    volumes; None: the engine stores them."""

    name: str
    names: tuple[str, ...]
    root: Path | None

    async def to_use(self, inspect: Callable[[str], Awaitable[Volume | None]]) -> str:
        """The name for tasks. A volume without a folder of ours keeps its former one: the engine
        cannot rename it. Raises RuntimeFailure."""
        if not self.names or self._has_folder(self.name, *self.names) or await inspect(self.name):
            return self.name
        found = await inspect(self.names[0])
        return self.names[0] if found and not is_folder_of_ours(found) else self.name

    def check_moved(self, found: Volume | None) -> None:
        """Raise RuntimeFailure if the data is in a folder with a former name. The engine may have
        *found* the volume nevertheless, if the node has had its present name before."""
        if self.root is None or (found and not is_folder_of_ours(found)):
            return
        for former in self.names:
            if not self._has_folder(self.name) and has_files(self.root / former):
                old, new = quote(str(self.root / former)), quote(str(self.root / self.name))
                raise RuntimeFailure(
                    "this node has data of the volume from before it was renamed; if that is the "
                    f"newest, `mv -T {old} {new}` there continues with it. `mkdir {new}` lets it "
                    "start empty",
                    temporary=True,
                )

    def why_lost(self) -> str:
        """What to say of a missing volume whose former folders are gone too; else empty."""
        if not self.names or self._has_folder(*self.names):
            return ""
        return (
            f"was called {self.names[0]} before this node was renamed, and its data has neither "
            "name now: it has got a wrong one or was deleted, or its disk is not mounted"
        )

    def _has_folder(self, *names: str) -> bool:
        root = self.root
        return root is not None and any(is_dir(root / name) for name in names)


def former_names(
    book: Mapping[str, str], owner: Owner, full: str, root: Path | None, name: str
) -> FormerNames:
    """Those that the *book* has for the volume *name*, whose full name is *full*."""
    start, end = f"orb-{owner.cluster[:6]}-", f"-{full.replace('.', '-', 2)}"

    def is_usual(one: str) -> bool:  # else the manifest gives it a `name`
        return one.startswith(start) and one.endswith(end)

    others = [one for one, its in book.items() if its == full and one != name and is_usual(one)]
    return FormerNames(name, tuple(reversed(others)) if is_usual(name) else (), root)
