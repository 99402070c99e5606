"""The arguments of `apply` and `plan`: a file, or services to limit the change to."""

import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import click

from cli.scope import TYPED
from cli.screen import note
from orb.combined_specs import limited, needed_by
from orb.errors import InvalidInput
from orb.file_permissions import reachable
from orb.spec import AppSpec

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from orb.manifest import Loaded

_MANIFEST: Final = re.compile(
    rb'(^|^\s*"|[{,]\s*")(services|application|include)"? *:', re.MULTILINE
)
_FILE_OPTION: Final = re.compile(r"--file(=|$)|-[dmy]*f")
_START_BYTES: Final = 65_536
"""How much of a file tells whether it is a manifest."""


class Arguments(NamedTuple):
    """The objects that the arguments of a command name."""

    files: tuple[Path, ...]
    services: tuple[str, ...]


def read_arguments(words: Sequence[str], files: tuple[Path, ...]) -> Arguments:
    """The files from -f or the arguments, and the services. Raises InvalidInput."""
    found = [word for word in words if _is_file(word, alone=not files and word == words[0])]
    if not found and len(words) == 1 and _is_unusual_file(words[0], files):
        found = [words[0]]
    services = tuple(word for word in words if word not in found)
    for word in services:
        if "/" in word or word.endswith((".yaml", ".yml", ".json", ".plan")):
            raise InvalidInput(f"there is no file {word}", remedy="check the name with `ls`")
    return Arguments(_in_order(found, files), services)


def _in_order(words: Sequence[str], files: tuple[Path, ...]) -> tuple[Path, ...]:
    """The order of the merge. Arguments override the files of -f, as in the first release. But this
    folder's manifest, if typed before all of these, is their base unless they are projects too."""
    context = click.get_current_context(silent=True)
    typed: Sequence[str] = context.meta.get(TYPED, ()) if context and files else ()
    options = [at for at, word in enumerate(typed) if _FILE_OPTION.match(word)]
    places = {word: at for at, word in enumerate(typed)}
    early = [word for word in words if options and places.get(word, len(typed)) < options[-1]]
    is_base = bool(early) and _is_own(Path(early[0])) and not any(map(_is_project, files))
    if is_base and all(places[word] < options[0] for word in early):
        note(f"note: {files[-1]} overrides {early[0]}")
        late = (word for word in words if word not in early)
        return (*map(Path, early), *files, *map(Path, late))
    if early:
        note(
            f"warning: {early[0]} overrides {files[-1]}, although it was named first\n"
            "  To choose the order, name every file with -f."
        )
    return (*files, *map(Path, words))


def _is_own(path: Path) -> bool:
    from orb.manifest.files import is_current

    return _is_project(path) and is_current(path if path.is_dir() else path.parent)


def _is_project(path: Path) -> bool:
    """Whether it is a folder, or has a name by which manifests are found."""
    from orb.manifest.files import NAMES

    return path.name in NAMES or path.is_dir()


def plan_file_in(arguments: Arguments, beside: tuple[str, ...]) -> Path | None:
    """The plan, if the files are one; see `cli.planfile.chosen`. Raises InvalidInput."""
    if not arguments.files:
        return None
    from cli.planfile import chosen  # not needed for a manifest that was found automatically

    plan = chosen(arguments.files, beside)
    if plan is not None and arguments.services:
        raise InvalidInput(
            f"{plan} is a plan and contains all options: the names of services beside it would "
            "have no effect",
            remedy="leave them out, or plan again with them",
        )
    return plan


def _is_file(word: str, *, alone: bool) -> bool:
    """Whether the word is a manifest or a plan, or with *alone* a folder with a manifest. Services
    often have the name of a folder or program next to the manifest."""
    from cli.planfile import is_plan
    from orb.manifest.files import is_file, manifest_in

    path = reachable(Path(word)) if "/" in word else Path(word)
    if path.is_file():
        return "." in word or "/" in word or is_plan(path)
    found = manifest_in(path) if alone and path.is_dir() else None
    return found is not None and is_file(found)


def _is_unusual_file(word: str, files: Sequence[Path]) -> bool:
    """Whether the only argument is a pipe, the path of a folder after -f, or a manifest whose name
    has no dot. The first release took each for a manifest."""
    path = Path(word)
    if "/" in word or word in {".", ".."}:
        return path.exists()
    if not path.is_file():
        return False
    with path.open("rb") as file:
        start = file.read(_START_BYTES)
    is_manifest = _MANIFEST.search(start) and not start.startswith(b"#!")
    return bool(is_manifest) and word not in _services_here(files)


def service_named(loaded: Loaded, word: str) -> str:
    """The service that `web` or `shop.web` means; `site.test` of the manifest is `site-test`."""
    from orb.manifest.dotted_names import plain_name

    name = word.removeprefix(f"{loaded.app.name}.")
    known = {*(one.name for one in loaded.app.services), *loaded.unselected}
    return next((each for each in map(plain_name, (name, word)) if each in known), name)


def selected(loaded: Loaded, names: Sequence[str], *, with_needs: bool) -> Loaded:
    """The manifest with only the named services and their dependencies. Their steps of `pre_start`
    are part of them, also without *with_needs*. Raises InvalidInput."""
    from orb.manifest.pre_start import is_step_of

    if not names:
        return loaded
    known = {one.name: one for one in loaded.app.services}
    wanted = [service_named(loaded, name) for name in names]
    for name in wanted:
        if name not in known:
            raise _unknown(name, known)
    wanted += [job for job in known if any(is_step_of(job, name) for name in wanted)]
    if with_needs:
        wanted = list(needed_by(wanted, known))
    app = limited(loaded.app, [known[name] for name in sorted(set(wanted))])
    builds = {name: one for name, one in loaded.builds.items() if name in wanted}
    return replace(loaded, app=app, builds=builds, unselected=(), whole=loaded)


def without_missing_dependencies(spec: AppSpec) -> AppSpec:
    """The app without dependencies on missing services."""
    names = {one.name for one in spec.services}
    services = (
        replace(one, depends_on=tuple(each for each in one.depends_on if each.service in names))
        for one in spec.services
    )
    return replace(spec, services=tuple(services))


def _unknown(name: str, known: Iterable[str]) -> InvalidInput:
    from orb.manifest.diagnostics import did_you_mean, excerpt

    listed = f"It has {', '.join(sorted(known))}."
    remedy = f"{did_you_mean(name, known)} {listed}".strip()
    return InvalidInput(f"the manifest has no service {excerpt(name)}", remedy=remedy)


def complete_words(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """The services of the manifest; if none matches, the shell offers files."""
    from click.shell_completion import CompletionItem

    del param
    names = _services_here([Path(path) for path in ctx.params.get("files") or ()])
    found = [CompletionItem(name) for name in names if name.startswith(incomplete)]
    return [*found, CompletionItem(incomplete, type="file")]


def _services_here(files: Sequence[Path]) -> list[str]:
    """The services of the manifest with any profile; empty if it cannot be read."""
    from orb import manifest
    from orb.manifest.files import STANDARD_INPUT

    if STANDARD_INPUT in files:  # it is the user's terminal
        return []
    try:
        loaded = manifest.load(files, environment=os.environ, profiles=("*",))
    except InvalidInput, OSError:
        return []
    return [one.name for one in loaded.app.services]
