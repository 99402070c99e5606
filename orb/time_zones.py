"""Finds time zones in the data of the system, or else in the package tzdata.

A Python from conda looks only at a copy of its own, which no update of these two changes.
"""

import os
from functools import lru_cache
from importlib.resources import files
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

FOLDERS: Final = (
    "/usr/share/zoneinfo",
    "/usr/lib/zoneinfo",
    "/usr/share/lib/zoneinfo",
    "/etc/zoneinfo",
)
"""Where other builds of Python look."""
ZONES_MAX: Final = 256
"""Zones that stay in memory; others are read again."""


@lru_cache(maxsize=ZONES_MAX)
def zone_named(name: str) -> ZoneInfo:
    """The zone; PYTHONTZPATH may name other folders. Raises ZoneInfoNotFoundError, ValueError or
    OSError."""
    if "PYTHONTZPATH" in os.environ:
        return ZoneInfo(name)
    if {"", ".", ".."}.isdisjoint(name.split("/")):
        for folder in (*map(Path, FOLDERS), files("tzdata") / "zoneinfo"):
            if (path := folder / name).is_file():
                with path.open("rb") as file:
                    return ZoneInfo.from_file(file, key=name)
    raise ZoneInfoNotFoundError(name)
