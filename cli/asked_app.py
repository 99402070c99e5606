"""Finds the app that COMPOSE_PROJECT_NAME names in a folder without a manifest."""

import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from cli.screen import note
from orb.errors import InvalidInput, NotFound


def asked_app(
    apps: Collection[str], environment: str, service: str = "", *, strict: bool = True
) -> str:
    """The app that the variable names; empty if it is not set. Raises NotFound unless it is one of
    *apps*, which are those with the *service* if there is one, and InvalidInput if an error in a
    file may hide its value. Unless *strict*, it warns instead and ignores the variable."""
    try:
        return _asked_app(apps, environment, service)
    except (InvalidInput, NotFound) as error:
        if strict:
            raise
        note(f"warning: {error.message}; the variable is ignored")
        return ""


def _asked_app(apps: Collection[str], environment: str, service: str) -> str:
    from orb.manifest.diagnostics import Problems, Severity
    from orb.manifest.load import asked_name

    name = asked_name(os.environ, environment, problems := Problems())
    for error in () if name else problems.of(Severity.ERROR):
        if _has_variable(Path(error.place.file)):
            raise InvalidInput(
                f"COMPOSE_PROJECT_NAME cannot be read: {error}",
                remedy="correct the file, or name the app",
            )
    if name and name not in apps:
        what = f"has no service {service!r}" if service else "is not"
        raise NotFound(
            f"COMPOSE_PROJECT_NAME names the app {name!r}, which {what} in the environment "
            f"{environment!r}",
            remedy=f"for another app, write {f'APP.{service}' if service else 'its name'}; "
            "`orbctl get services` lists them",
        )
    return name


def _has_variable(path: Path) -> bool:
    """Whether the file is known to mention the variable: `.env` may be that of another program."""
    with suppress(OSError, ValueError):
        return path.is_file() and b"COMPOSE_PROJECT_NAME" in path.read_bytes()
    return False
