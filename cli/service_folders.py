"""Refuses `apply web` if the word is taken for a folder, but most likely means a service.

A folder with a manifest has always won. But that manifest may be only a part of the one here, and
then it would replace the whole app, or start a second one.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from cli.formatting import listed
from cli.screen import note
from orb.errors import InvalidInput

if TYPE_CHECKING:
    from orb.manifest import Loaded
    from orb.spec import AppSpec


class ServiceFolder(NamedTuple):
    """A folder with a manifest, which has the name of a service of the manifest here."""

    name: str
    services: frozenset[str]
    """All services of the manifest here."""


def service_folder(
    words: Sequence[str], files: Sequence[Path], environment: str
) -> ServiceFolder | None:
    """The first of the *words*, if it was taken for one of the *files* and is such a folder. Raises
    InvalidInput if the manifest here includes that of the folder."""
    from orb.manifest.files import manifest_in

    word = words[0] if words else ""
    if "/" in word or Path(word) not in files or not Path(word).is_dir():
        return None
    services, whole = _manifest_here(environment)
    if word not in services:
        return None
    place, own = whole and whole.image_places.get(word), manifest_in(Path(word))
    if place and own and Path(place.file).resolve() == own.resolve():
        raise _ambiguous(word, "is only a part of the one here")
    return ServiceFolder(word, services)


def check_folder(
    folder: ServiceFolder | None, loaded: Loaded, now: AppSpec | None, *, keep: bool
) -> None:
    """Say that the manifest was *loaded* from such a folder. Raises InvalidInput if it would remove
    services of the manifest here from the app as it is *now*."""
    if folder is None:
        return
    removes = not keep and loaded.whole is None
    running = {one.name for one in now.services} if now and removes else set()
    staying = {*(one.name for one in loaded.app.services), *loaded.unselected}
    if lost := sorted((running & folder.services) - staying):
        raise _ambiguous(folder.name, f"would remove {listed(lost)} of {loaded.app.name}")
    note(
        f"this applies the manifest in the folder {folder.name}; for the service "
        f"{folder.name} of the manifest here, add `-f .`"
    )


def _manifest_here(environment: str) -> tuple[frozenset[str], Loaded | None]:
    """The services of the manifest in this folder, and the manifest if it has no errors."""
    import os

    from orb import manifest

    try:
        whole = manifest.load(
            (), environment=os.environ, profiles=("*",), target_environment=environment
        )
    except manifest.ManifestError as error:
        return error.declared.services if error.declared else frozenset(), None
    except InvalidInput, OSError:
        return frozenset(), None
    return frozenset(one.name for one in whole.app.services), whole


def _ambiguous(word: str, why: str) -> InvalidInput:
    return InvalidInput(
        f"{word!r} is both a service and a folder, whose manifest {why}",
        remedy=f"write `-f . {word}` for the service, or `./{word}` for the folder",
    )
