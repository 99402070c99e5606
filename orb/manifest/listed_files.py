"""The files of COMPOSE_FILE, and whether an app has more files than were read."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from orb.manifest.diagnostics import Place, Problems
from orb.manifest.files import manifest_in, overrides


def listed_in(variables: Mapping[str, str]) -> tuple[Path, ...]:
    """The files that COMPOSE_FILE lists."""
    separator = variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
    return tuple(Path(path) for path in variables.get("COMPOSE_FILE", "").split(separator) if path)


def real_files(listed: Sequence[Path]) -> list[str]:
    """The real paths of the files, for comparison. A folder stands for the manifest in it."""
    return [_real(manifest_in(path) or path) for path in listed]


def _real(path: Path) -> str:
    return str(path) if "\0" in str(path) else os.path.realpath(path)


def _project(files: Sequence[Path]) -> tuple[str, list[str]]:
    """The folder and the files in order. Includes and `.env` are read beside a link, not beside
    its target."""
    return _real((manifest_in(files[0]) or files[0]).parent), real_files(files)


def _with_overrides(listed: Sequence[Path], environment: str) -> Sequence[Path]:
    first = manifest_in(listed[0]) or listed[0]
    was_found = len(listed) == 1 and first != listed[0]
    more = overrides(first, environment, found=was_found) if first.name else ()
    return [*listed, *(path for path in more if _real(path) not in real_files(listed))]


def why_partial(
    found: Sequence[Path], variables: Mapping[str, str], environment: str, problems: Problems
) -> str:
    """Why the app may have services of other files; empty if nothing says so. Warns if files were
    *found* above the current folder, and `.env` there lists others: Compose ignores that list."""
    listed = [found[0].parent / name for name in listed_in(variables)] if found else []
    if listed and _project(_with_overrides(listed, environment)) != _project(found):
        message = "COMPOSE_FILE in `.env` lists other files; it is ignored here, as in Compose"
        problems.warn(Place(str(found[0])), message, f"Run the command in {found[0].parent}.")
        return "COMPOSE_FILE lists other files"
    is_set = variables.get("COMPOSE_IGNORE_ORPHANS", "").lower() in {"1", "t", "true", "y"}
    return "COMPOSE_IGNORE_ORPHANS is set" if is_set else ""
