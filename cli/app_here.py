"""Finds the app of the manifest in the current folder."""

from typing import TYPE_CHECKING, Final

from orb.errors import InvalidInput, NotFound, OrbError

if TYPE_CHECKING:
    from orb.manifest import Declared

APPS_SHOWN: Final = 10


def app_of_this_folder(environment: str) -> Declared:
    """The app in the manifest of this folder. Raises InvalidInput if there is none, and
    ManifestError if it cannot be determined."""
    if (here := of_manifest(environment)) is None:
        raise InvalidInput(
            "this folder has no manifest that says which app is meant",
            remedy="name the app; `orbctl get services` lists them",
        )
    return here


def if_readable(environment: str, name: str, full: str, *, changes: bool) -> Declared | None:
    """Like `of_manifest`, but only a command that *changes* *name* needs a readable manifest."""
    try:
        return of_manifest(environment)
    except OrbError as error:
        if changes:
            raise InvalidInput(
                f"{name!r} may be that of the manifest here, which cannot be read: {error.message}",
                remedy=f"correct it, or write {full}",
            ) from None
        return None


def of_manifest(environment: str) -> Declared | None:
    """What the manifest in this folder declares, even if it has errors; None if there is none.
    Raises OrbError if it cannot be determined."""
    from orb.manifest import ManifestError

    try:
        return _declared_here(environment)
    except ManifestError as error:
        if error.declared is None:
            raise
        return error.declared


def _declared_here(environment: str) -> Declared | None:
    """What the manifest in this folder declares; None if there is none. Raises ManifestError."""
    import os

    from orb import manifest

    try:
        found = manifest.load((), environment=os.environ, target_environment=environment)
    except manifest.NoManifest:
        return None
    names = (service.name for service in found.app.services)
    return manifest.Declared(
        found.app.name, frozenset((*names, *found.unselected)), found.named_after
    )


def running_app_here(apps: list[str], environment: str) -> Declared | None:
    """The app of the manifest here; None if there is none. Raises NotFound if the cluster does not
    have it, and ManifestError if it cannot be determined."""
    from orb.manifest import ManifestError

    try:
        declared = _declared_here(environment)
    except ManifestError as error:
        if error.declared is None or error.declared.app not in apps:
            raise
        declared = error.declared
    if declared is not None and declared.app not in apps:
        raise NotFound(
            f"the app {declared.app!r} of the manifest in this folder is not in the environment "
            f"{environment!r}",
            remedy=f"name one of these apps: {', '.join(apps[:APPS_SHOWN])}" if apps else "",
        )
    return declared
