"""Remembers the notes on manifests that were already shown: each one is shown once."""

import contextlib
import hashlib
import json
import os
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cli.contexts import home
from orb.errors import InvalidInput
from orb.file_owners import keep_owner

if TYPE_CHECKING:
    from collections.abc import Iterable

    from orb.manifest import Diagnostic

READ_MAX: Final = 2_000
"""Notes that are remembered; the oldest are shown again."""


def unread(app: str, notes: Iterable[Diagnostic]) -> list[Diagnostic]:
    """The notes that are new for this app; marks them as shown, if that can be stored."""
    found = {_key(app, note): note for note in notes}
    if not found:
        return []
    try:
        path = home() / "notes.json"
    except InvalidInput:
        return list(found.values())
    known = _read(path)
    new = [key for key in found if key not in known]
    if new:
        with contextlib.suppress(OSError):
            write_json(path, [*known, *new][-READ_MAX:])
    return [found[key] for key in new]


def _key(app: str, note: Diagnostic) -> str:
    """The key ignores the line, which may change, but not the text."""
    words = (app, str(Path(note.place.file).absolute()), note.message)
    return hashlib.sha256("\0".join(words).encode(errors="replace")).hexdigest()[:16]


def _read(path: Path) -> dict[str, None]:
    with contextlib.suppress(OSError, ValueError):
        known = json.loads(path.read_text(encoding="utf-8"))
        if isinstance(known, list):
            return dict.fromkeys(each for each in known if isinstance(each, str))
    return {}


def write_json(path: Path, value: object) -> None:
    """Replace the file at once; only the user can read it. Raises OSError."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    handle, name = tempfile.mkstemp(dir=path.parent)
    try:
        with os.fdopen(handle, "w", encoding="utf-8") as file:
            keep_owner(handle, path)
            json.dump(value, file)
        Path(name).replace(path)
    except OSError:
        Path(name).unlink(missing_ok=True)
        raise
