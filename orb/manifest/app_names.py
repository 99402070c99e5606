"""Chooses the name of an app: the requested one, the written one, or that of its folder."""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from orb.manifest.app import name_of_folder, warn_if_cut, written_name
from orb.manifest.assemble import Assembly
from orb.manifest.diagnostics import Place, Problems
from orb.manifest.nodes import MapNode

FALLBACK_NAME: Final = "app"
"""The name of an app whose folder's name has no letter or digit."""


def chosen(
    assembly: Assembly,
    documents: Sequence[MapNode],
    variables: Mapping[str, str],
    asked: str | None,
    folder: Path,
) -> tuple[str, Path | None]:
    """The app's name, and the folder that gave it, if any. Tells *assembly* the written one."""
    written = written_name(documents, variables, Problems() if asked else assembly.problems)
    name = asked or written or name_of_folder(folder) or FALLBACK_NAME
    assembly.name = written or name
    return name, None if asked or written else folder.absolute()


def warn_of_folder(
    folder: Path | None, manifest: Path, environment: Mapping[str, str], problems: Problems
) -> None:
    """Warn if the *folder* that names the app has too long a name, or if the user has entered it by
    a link of another name."""
    if folder is None:
        return
    name = name_of_folder(folder) or FALLBACK_NAME
    warn_if_cut(Path(os.path.normpath(folder)).name, Place(str(manifest)), problems)
    entered = Path(environment.get("PWD", ""))
    for each in (entered, *entered.parents) if entered.is_absolute() else ():
        with suppress(OSError, ValueError):
            is_link = each.is_symlink() and each.samefile(folder)
            if is_link and name_of_folder(each) != name:
                message = (
                    f"the app is called {name} after its folder, not after the link {each.name} "
                    "as in Compose"
                )
                remedy = "Write `name:`: in another folder it is a new app, with empty volumes."
                problems.warn(Place(str(manifest)), message, remedy)
