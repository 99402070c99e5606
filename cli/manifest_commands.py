"""`orbctl new`, `config` and `schema`: write and check manifests without a cluster."""

import json
import os
import shlex
import stat
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from cli.apply import (
    ALL_PROFILES,
    load_manifest,
)
from cli.formatting import count
from cli.manifest_options import env_files_option, file_option, profile_option, project_option
from cli.output import print_document, single
from cli.scope import Scope, with_scope
from cli.screen import note
from orb.errors import InvalidInput

if TYPE_CHECKING:
    from orb.manifest import Loaded
    from orb.manifest.diagnostics import Diagnostic
    from orb.manifest.proxy_suggestions import Suggestion


FRESH: Final = Path("compose.yaml")
IMPORTED: Final = "orb.yaml"
"""The file name of an imported manifest next to the original, over which it has precedence."""


@click.command()
@click.option("--name", metavar="NAME", help="The name of the app.")
@click.option("--image", metavar="IMAGE", help="The image.")
@click.option("--port", metavar="PORT", help="8080 or 80:8080; `none` publishes no port.")
@click.option(
    "--from",
    "source",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    metavar="FILE",
    help="Import a Compose file instead of asking.",
)
@click.option(
    "-f",
    "--file",
    "target",
    type=click.Path(path_type=Path, dir_okay=False),
    help=f"The file to write; default: {FRESH}, or {IMPORTED} beside an imported file.",
)
@click.option("-y", "--yes", is_flag=True, help="Replace an existing file without asking.")
def new(
    *,
    name: str | None,
    image: str | None,
    port: str | None,
    source: Path | None,
    target: Path | None,
    yes: bool,
) -> None:
    """Create a manifest.

    Asks for the name, image and port of an app with one service, unless they are given. With --from
    it copies a Compose file and adds comments where a cluster differs. It never replaces a file
    without asking.
    """
    from orb.manifest.files import manifest_in, other_manifests

    if target == Path("-"):
        raise InvalidInput(
            "a new manifest cannot go to standard output: its meaning depends on its folder",
            remedy="name a file with -f",
        )
    if source is None:
        path = target or FRESH
        _may_write(path, yes=yes)
        _write(path, _ask_for_manifest(path, name, image, port), None)
        click.echo(f"{path} is written.")
        file = "" if manifest_in(Path()) == path else f" -f {shlex.quote(str(path))}"
        for hidden in () if file else other_manifests(path):
            note(
                f"warning: Orb and Compose now ignore {hidden}\n"
                f"  → to deploy that file instead, delete {path}"
            )
        note(f"Next: `orbctl config{file}` shows what it means, `orbctl apply{file}` runs it.")
        return
    if not (name is None and image is None and port is None):
        raise InvalidInput(
            "--from and --name, --image, --port exclude each other",
            remedy="change the imported manifest later",
        )
    path = target or source.with_name(IMPORTED)
    if path.exists() and path.samefile(source):
        raise InvalidInput(f"{source} would overwrite itself", remedy="name another with -f")
    loaded = _load(source)
    _may_write(path, yes=yes)
    _import(source, path, loaded)


def _ask_for_manifest(path: Path, name: str | None, image: str | None, port: str | None) -> str:
    from orb.manifest.new_manifest import fresh, usual_image, usual_name, usual_port

    dockerfile = path.parent / "Dockerfile"
    recipe = dockerfile.read_text(errors="replace") if dockerfile.is_file() else None
    if not sys.stdin.isatty() and None in {name, image, port}:
        raise InvalidInput(
            "this is not a terminal, so the missing values cannot be asked for",
            remedy="pass --name, --image and --port",
        )
    name = _answer("Name of the app", name, lambda: usual_name(path.absolute().parent))
    image = _answer("Image", image, lambda: usual_image(name, recipe))
    builds = recipe is not None and image == usual_image(name, recipe)
    port = _answer("Port (8080, 80:8080 or none)", port, lambda: usual_port(image, recipe))
    return fresh(name, image, "" if port == "none" else port, builds=builds)


def _answer(question: str, given: str | None, usual: Callable[[], str]) -> str:
    """*given*, or the user's answer to the question."""
    if given is not None:
        return given.strip()
    return str(click.prompt(question, default=usual(), err=True)).strip()


def _may_write(path: Path, *, yes: bool) -> None:
    from cli.scope import confirm

    if path.exists():
        if not path.is_file():
            raise InvalidInput(f"{path} is not a regular file", remedy="name a file with -f")
        confirm(f"{path} exists and would be replaced.", yes=yes)


def _write(path: Path, text: str, meant: Loaded | None) -> None:
    """Write a manifest if it is valid and has the intended meaning; else restore the file.

    Raises InvalidInput.
    """
    before = path.read_bytes() if path.exists() else None
    is_well = False
    try:
        path.write_bytes(text.encode())
        loaded = _load(path)
        is_well = meant is None or _meaning(loaded) == _meaning(meant)
    finally:
        if not is_well and before is None:
            path.unlink(missing_ok=True)
        elif not is_well and before is not None:
            path.write_bytes(before)
    if not is_well:
        raise InvalidInput(
            f"{path} would have another meaning than the imported file",
            remedy="write it to the same folder: paths and the app's name depend on it",
        )


def _meaning(loaded: Loaded) -> object:
    """The app, and the folders from which its images are built."""
    return loaded.app, {name: one.context for name, one in loaded.builds.items()}


def _write_most(
    write: Callable[[Mapping[str, Suggestion]], None], known: Mapping[str, Suggestion]
) -> Mapping[str, Suggestion]:
    """Write the manifest with the suggestions that change nothing else, and return these. That of
    a service which another one extends would apply to both. Raises InvalidInput."""
    with suppress(InvalidInput):
        write(known)
        return known
    chosen: dict[str, Suggestion] = {}
    write(chosen)
    for name, one in known.items():
        with suppress(InvalidInput):
            write({**chosen, name: one})
            chosen[name] = one
    return chosen


def _load(path: Path) -> Loaded:
    """Read the manifest, if possible with all profiles. Raises InvalidInput."""
    from orb.manifest import load

    with suppress(InvalidInput):  # some profiles exclude each other
        return load([path], environment=os.environ, profiles=ALL_PROFILES)
    return load([path], environment=os.environ)


def _import(source: Path, path: Path, loaded: Loaded) -> None:
    """Write the imported file with comments."""
    from orb.encodings import decoded
    from orb.manifest.diagnostics import Severity
    from orb.manifest.new_manifest import commented
    from orb.manifest.proxy_suggestions import with_suggested

    text = decoded(source.read_bytes())
    remarks = [
        each for each in (*loaded.warnings, *loaded.notes) if Path(each.place.file) == source
    ]
    known = {name: one for name, one in loaded.suggested.items() if Path(one.place.file) == source}
    named = os.path.relpath(source, path.parent)

    def rest(chosen: Mapping[str, Suggestion]) -> list[Diagnostic]:
        places = {one.said for one in chosen.values()}
        return [one for one in remarks if one.place not in places or one.severity is Severity.NOTE]

    def write(chosen: Mapping[str, Suggestion]) -> None:
        written = commented(text, named, rest(chosen), chosen.values())
        _write(path, written, replace(loaded, app=with_suggested(loaded.app, chosen)))

    remarks = rest(_write_most(write, known))
    if not source.stat().st_mode & stat.S_IROTH:  # it may contain passwords
        path.chmod(stat.S_IRUSR | stat.S_IWUSR)
    click.echo(f"{path} is written.")
    services = count(len(loaded.app.services), "service")
    note(f"{services}, {count(len(remarks), 'remark')}: see the lines with `# orb:` in {path}.")
    _note_unread(source, path)
    _note_environments(source, path)


def _note_environments(source: Path, path: Path) -> None:
    """Name the overrides of environments, which are found by the name of the manifest."""
    from orb.manifest.files import NAMES

    is_renamed = source.name in NAMES and path.stem != source.stem
    for other in sorted(source.parent.glob(f"{source.stem}.*.y*ml")) if is_renamed else ():
        environment = other.stem.removeprefix(f"{source.stem}.")
        copy = path.with_name(f"{path.stem}.{environment}{path.suffix}")
        if environment not in {"override", "default"} and not copy.exists() and other != path:
            note(f"{other} is ignored now: copy it to {copy} if it is for `-e {environment}`.")


def _note_unread(source: Path, path: Path) -> None:
    """Name the files that `apply` would not read. Compose still needs its own."""
    from orb.manifest.files import NAMES, compose_overrides, is_folder
    from orb.manifest.listed_files import real_files
    from orb.manifest.load import listed_manifests

    if listed := listed_manifests(os.environ):
        if os.path.realpath(path) not in real_files(listed):
            note(f"COMPOSE_FILE lists other files: {path} is ignored until you name it there.")
            return
        if len(listed) > 1 or not is_folder(listed[0]):  # only a single folder brings its override
            return
    for other in compose_overrides(source)[:1] if source.name in NAMES else ():
        if path.name not in NAMES:
            note(f"{other} is an override of {source}: name it with -f after {path}.")
        elif not compose_overrides(path):
            copy = path.with_suffix(".override.yaml")
            note(f"{other} is an override of {source}: copy it to {copy}, or it is ignored.")


@click.command()
@file_option
@project_option
@profile_option
@env_files_option
@click.option(
    "-q", "--quiet", is_flag=True, help="Only check the manifest; print errors and notes."
)
@click.option("--services", "listed", flag_value="services", help="Only the names of services.")
@click.option("--images", "listed", flag_value="images", help="Only the names of images.")
@click.option("--volumes", "listed", flag_value="volumes", help="Only the names of volumes.")
@click.option(
    "-o",
    "--output",
    type=click.Choice(("yaml", "json")),
    default="yaml",
    show_default=True,
    help="yaml prints a manifest, json the parsed app.",
)
@with_scope
def config(
    scope: Scope,
    *,
    files: tuple[Path, ...],
    project: str | None,
    profiles: tuple[str, ...],
    quiet: bool,
    listed: str | None,
    output: str,
) -> None:
    """Check a manifest and print it in full: merged, with variables and defaults.

    Needs no cluster. Exits with 2 if the manifest is refused.
    """
    loaded = load_manifest(files, project, profiles, scope.offline_environment)
    for default in loaded.defaults:
        note(str(default))
    if loaded.unselected:
        names = ", ".join(loaded.unselected)
        note(f"no enabled profile selects {names}: `apply` does not change it in the cluster")
    if quiet:
        return
    if listed:
        lists = {
            "services": [one.name for one in loaded.app.services],
            "images": [one.task.container.image for one in loaded.app.services],
            "volumes": [one.name for one in loaded.app.volumes],
        }
        click.echo("".join(f"{name}\n" for name in dict.fromkeys(lists[listed])), nl=False)
        return
    if output == "json":
        print_document(single("app", loaded.app), output)
        return
    click.echo(_in_full(loaded, scope.offline_environment), nl=False)


def _in_full(loaded: Loaded, environment: str) -> str:
    from cli.origin import project_of
    from orb.manifest.assemble import folder_of
    from orb.manifest.overridden import overridden, read_again
    from orb.manifest.render import Provenance, render

    app, given, builds = loaded.app, loaded.given, loaded.builds
    used, folders = (
        read_again(app.name, given, builds.values()),
        (Path(), folder_of(loaded.files[0])),
    )
    origin, links = project_of(loaded, takes_over=False).origin, loaded.unselected_links
    came = Provenance(origin, overridden(used, folders, os.environ, environment))
    return render(app, given, builds, loaded.unselected, links, provenance=came)


@click.command()
def schema() -> None:
    """Print the JSON Schema of a manifest for editors.

    It covers Compose, x-orb and the short form, and needs no cluster. Save it beside the manifest
    and start the manifest with: # yaml-language-server: $schema=orb.schema.json
    """
    from orb.manifest.schema import schema as whole

    click.echo(json.dumps(whole(), indent=2, ensure_ascii=False))
