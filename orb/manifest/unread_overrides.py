"""Warns that the override of an environment is not read, because the manifest comes from a pipe or
has another name, as after `envsubst`. It is not merged: `orbctl config` has done that already."""

from collections.abc import Sequence
from pathlib import Path

from orb.manifest.assemble import Assembly, folder_of
from orb.manifest.context import Context
from orb.manifest.diagnostics import Place, Problems
from orb.manifest.files import NAMES, Files, is_stream, overrides, overrides_of_others
from orb.manifest.listed_files import real_files
from orb.manifest.nodes import MapNode
from orb.spec import AppSpec


def unread_override(read: Sequence[Path], environment: str, app: AppSpec, context: Context) -> str:
    """Warn of such a file if it may belong to the *app*. Returns why the app may have more
    services; empty if it has all those of the file."""
    first = read[0]
    is_piped = is_stream(first)
    if not is_piped and (first.name in NAMES or overrides(first, environment, found=False)):
        return _misnamed(read, environment, app, context)
    usual = (folder_of(first) / name for name in NAMES)
    found = [path for one in usual for path in overrides(one, environment, found=False)]
    if not found or not set(real_files(found)).isdisjoint(real_files(read)):
        return ""
    theirs, ours = _services(found[0]), {*context.disabled, *(one.name for one in app.services)}
    if theirs.isdisjoint(ours) and not is_piped:
        return ""
    why = "comes from a pipe" if is_piped else f"is called {first.name}"
    context.problems.warn(
        Place(str(found[0])),
        f"this file is ignored, because the manifest {why}",
        f"Add `-f {found[0]}`, unless the manifest has its settings already.",
    )
    return f"{found[0].name} is ignored" if theirs - ours else ""


def _misnamed(read: Sequence[Path], environment: str, app: AppSpec, context: Context) -> str:
    """The same for the override of another usual manifest, as after `orbctl new --from`. It has got
    its warning already."""
    others = overrides_of_others(read[0], environment)
    if not set(real_files(others)).isdisjoint(real_files(read)):
        return ""
    ours = {*context.disabled, *(one.name for one in app.services)}
    return next((f"{path.name} is ignored" for path in others if _services(path) - ours), "")


def _services(path: Path) -> set[str]:
    """The names of its services. Errors do not count, because the file is not used."""
    silent = Problems()
    documents = Assembly(Files(silent), silent).documents([path])
    sections = (entry.node for one in documents if (entry := one.entries.get("services")))
    entries = (each for one in sections if isinstance(one, MapNode) for each in one.entries.items())
    return {
        name for name, entry in entries if isinstance(entry.node, MapNode) and entry.node.entries
    }
