"""Lists the files and folders of a build context, to find secrets of Orb among them."""

import os
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Final

ENTRIES_MAX: Final = 100_000
"""A context can be too large to search: it may have the data of a database."""
_OF_TOOLS: Final = frozenset({".git", "__pycache__", "node_modules", "site-packages"})


def find(root: Path, is_wanted: Callable[[str], bool]) -> list[Path]:
    """The paths below *root* with a wanted name. Links are not followed: builders do not either."""
    entries = islice(_highest_first(root), ENTRIES_MAX)
    return sorted(Path(one.path) for one in entries if is_wanted(one.name))


def _highest_first(root: Path) -> Iterator[os.DirEntry[str]]:
    folders = deque([str(root)])
    while folders:
        # The builder cannot read such a folder either.
        with suppress(OSError), os.scandir(folders.popleft()) as entries:
            for entry in entries:
                yield entry
                if entry.name not in _OF_TOOLS and entry.is_dir(follow_symlinks=False):
                    folders.append(entry.path)
