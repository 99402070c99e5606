"""Recognises the files of `orbctl plan -o`, which contain secrets."""

from pathlib import Path
from typing import Final

KIND: Final = "orb-plan"
START_BYTES: Final = 200
"""A plan names its kind within so many bytes."""


def names_kind(content: bytes) -> bool:
    """Whether the start of *content* is that of a plan as `orbctl` saves it."""
    return f'"kind": "{KIND}"'.encode() in content[:START_BYTES]


def begins_as_plan(path: Path) -> bool:
    """The same for a file; False for one that is not regular or cannot be read."""
    try:
        if not path.is_file():
            return False
        with path.open("rb") as file:
            return names_kind(file.read(START_BYTES))
    except OSError:
        return False
