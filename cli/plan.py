"""`orbctl plan`: shows what an apply would do."""

import shlex
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import click

from cli.apply import (
    from_here_option,
    named_manifest,
    no_deps_option,
    take_over_option,
    words_argument,
)
from cli.apply_arguments import plan_file_in, read_arguments
from cli.apply_release import (
    Seen,
    current_app,
    merge_later_releases,
    refuse_removal_of_orphans,
    with_changes_since,
    with_other_services,
)
from cli.formatting import count, cpus, memory, plain, system_error
from cli.manifest_options import env_files_option, file_option, profile_option, project_option
from cli.output import FORMATS, print_document, single
from cli.queries import PlanFailed
from cli.read_notes import unread
from cli.reasons import shortened
from cli.repeated_work import repeated_by_apply
from cli.scope import SCOPE, Scope, with_scope
from cli.screen import note
from cli.second_writers import share_data_option
from cli.service_folders import ServiceFolder, check_folder
from cli.suggestions import in_scope
from orb.cluster import PlanView
from orb.errors import InvalidInput, OrbError
from orb.passwords import discreet

if TYPE_CHECKING:
    from cli.client import Client
    from cli.planfile import Planned
    from orb.manifest import Loaded
    from orb.v1.control_pb2 import ApplyRequest

EXIT_CHANGES: Final = 1
REPLICAS_SHOWN_MAX: Final = 40
"""Replicas that a plan lists for people; the rest are counted. JSON has them all."""
_FORMATS: Final = ("table", "json", "yaml")
_SIGNS: Final = {"create": "+", "replace": "~", "move": ">", "remove": "-"}
_COLOURS: Final = {"create": "green", "replace": "yellow", "move": "yellow", "remove": "red"}


@click.command()
@words_argument
@file_option
@project_option
@profile_option
@env_files_option
@click.option(
    "-m",
    "--message",
    "reason",
    default="",
    callback=shortened,
    help="The reason, stored in the plan with -o.",
)
@from_here_option
@click.option("--keep", is_flag=True, help="Keep services that are missing in the manifest.")
@share_data_option
@no_deps_option
@take_over_option
@click.option(
    "-o",
    "--output",
    default="table",
    metavar="table|json|yaml|FILE",
    help="The output format; any other word is a file for `orbctl apply FILE`.",
)
@click.option(
    "--exit-code",
    "by_exit_code",
    is_flag=True,
    help="Exit with 0 if nothing would change, 1 if something would, 2 for an error.",
)
@click.option("--remove-orphans", is_flag=True, hidden=True)
@with_scope
def plan(
    scope: Scope,
    *,
    words: tuple[str, ...],
    files: tuple[Path, ...],
    project: str | None,
    profiles: tuple[str, ...],
    reason: str,
    from_here: bool,
    keep: bool,
    share_data: bool,
    no_deps: bool,
    take_over: bool,
    output: str,
    by_exit_code: bool,
    remove_orphans: bool,
) -> None:
    """Show what `apply` would change, without changing anything.

    It lists changes, replicas that are created, replaced or moved, what would not fit, and what
    would be down for a while. The real scheduler makes the plan. With the names of services it
    covers only these and what they need, as in `apply`.

    -o FILE saves the plan and copies images to the nodes. `orbctl apply FILE` then does exactly
    that, or refuses if the same services have changed. `orbctl plan FILE` shows its present
    effect.
    """
    from cli.planfile import read, write

    with _errors_apart() if by_exit_code else nullcontext():
        written = None if output in _FORMATS else _place(output)
        arguments = read_arguments(words, files)
        known = plan_file_in(arguments, beside=("output", "by_exit_code", *SCOPE))
        if known is not None:
            planned = read(known, scope)
            view = scope.run(lambda client: _preview_again(client, planned))
        else:
            loaded, folder = named_manifest(
                scope, words, arguments, project, profiles, no_deps=no_deps
            )
            only, only_look = bool(arguments.services), written is None
            wishes = _Wishes(
                reason, keep, share_data, take_over, from_here, only, only_look, remove_orphans
            )
            view, planned = _planned(scope, loaded, wishes, folder)
        if written is not None:
            write(written, scope, planned, view)
        show(view, output if written is None else "table")
    if written is not None:
        note("note: the file has the app's secrets and variables: keep it out of Git and images")
        note(f"saved as {written}; run it with `orbctl apply {shlex.quote(str(written))}`")
    if by_exit_code and view.changed:
        raise SystemExit(EXIT_CHANGES)


@contextmanager
def _errors_apart() -> Iterator[None]:
    """Give all errors another exit code than that for changes. Raises PlanFailed, InvalidInput."""
    try:
        yield
    except InvalidInput:
        raise
    except OrbError as error:
        raise PlanFailed(error.message, remedy=error.remedy) from error
    except OSError as error:
        raise PlanFailed(system_error(error)) from error


class _Wishes(NamedTuple):
    """The options besides the manifest."""

    reason: str
    keep: bool
    share_data: bool
    take_over: bool
    from_here: bool
    only: bool
    """Whether services were named."""
    only_look: bool
    remove_orphans: bool


async def _preview_again(client: Client, planned: Planned) -> PlanView:
    """Preview a saved plan again."""
    from orb.spec import AppSpec
    from orb.wire import to_record

    async def plan(request: ApplyRequest, seen: Seen) -> PlanView:
        view, spec = await client.plan(request), to_record(request.spec, AppSpec, "spec")
        if said := repeated_by_apply(seen.spec, seen.services, spec):
            note(f"warning: {said}")
        return view

    request, seen = await with_changes_since(client, planned.request, planned.base)
    return await merge_later_releases(client, request, seen, plan)


def _planned(
    scope: Scope, loaded: Loaded, wishes: _Wishes, folder: ServiceFolder | None
) -> tuple[PlanView, Planned]:
    """The effects of applying the manifest, and the request for it. Raises OrbError."""

    async def work(client: Client) -> tuple[PlanView, Planned]:
        from cli.client import apply_request
        from cli.images import ImageOptions, resolve_images
        from cli.origin import project_of
        from cli.planfile import Planned

        environment = scope.environment
        seen = await current_app(client, environment, loaded.app.name)
        check_folder(folder, loaded, seen.spec, keep=wishes.keep)
        refuse_removal_of_orphans(seen, loaded, decided=wishes.keep or wishes.remove_orphans)
        options = ImageOptions(from_here=wishes.from_here, only_look=wishes.only_look)
        app = await resolve_images(client, environment, loaded, options)
        spec = with_other_services(
            seen, app, loaded, keep=wishes.keep, only=wishes.only, share=wishes.share_data
        )
        if said := repeated_by_apply(seen.spec, seen.services, spec):
            note(f"warning: {said}")
        project = project_of(loaded, takes_over=wishes.take_over)
        request = apply_request(
            environment, spec, wishes.reason, seen.release, loaded.contents, project
        )
        request.reserving.extend(loaded.reserving)

        async def plan(request: ApplyRequest, seen: Seen) -> tuple[PlanView, Planned]:
            services = tuple(one.name for one in app.services)
            return await client.plan(request), Planned(request, seen.spec, services)

        return await merge_later_releases(client, request, seen, plan)

    view, request = scope.run(work)
    for default in unread(loaded.app.name, loaded.defaults) if view.changed else ():
        note(str(default))
    return view, request


def _place(word: str) -> Path:
    """The file for the plan. Raises InvalidInput if it would overwrite others or looks wrong."""
    from cli.planfile import is_plan

    path = Path(word)
    if word == "-":
        raise InvalidInput(
            "a saved plan cannot go to standard output: it may contain secrets",
            remedy="save it with `-o my.plan`, or print the changes with `-o json`",
        )
    if word in FORMATS:
        raise InvalidInput(
            f"a plan has no output format {word!r}",
            remedy=f"-o takes {', '.join(_FORMATS)} or a file: ./{word}",
        )
    if path.exists() and not (path.is_file() and (_is_blank(path) or is_plan(path))):
        raise InvalidInput(
            f"{path} exists and is not a plan: it would be overwritten",
            remedy="choose another name: `-o my.plan`",
        )
    if not path.parent.is_dir():
        raise InvalidInput(f"there is no folder {path.parent} for the plan")
    return path


def _is_blank(file: Path) -> bool:
    """Whether the file is empty, as from `mktemp`. A link such as `/dev/stdout` does not count: its
    file gets other output too."""
    return not file.is_symlink() and file.stat().st_size == 0


def show(view: PlanView, output: str) -> None:
    """Print a plan."""
    if output != "table":
        print_document(single("plan", view), output)
        return
    for line in lines(view):
        click.echo(in_scope(line))


def lines(view: PlanView) -> Iterator[str]:
    """The plan as lines for people."""
    if not view.changed:
        yield f"{view.app}: nothing would change, release {view.release} is current"
        return
    start = f"release {view.release}" if view.release else "nothing"
    is_same = view.release and view.next_release == view.release
    yield f"{view.app}: {start} stays" if is_same else f"{view.app}: from {start} to a new release"
    yield from (f"  {discreet(plain(change))}" for change in view.changes)
    if view.replicas:
        yield "Replicas"
        yield from _replicas(view)
    if view.kept:
        so = "it is" if view.kept == 1 else "they are"
        yield f"  {count(view.kept, 'replica')} would stay as {so}"
    if view.surge_tasks:
        held = f"{cpus(view.surge.cpus)} cpus, {memory(view.surge.memory_bytes)}"
        more = count(view.surge_tasks, "more task")
        yield f"Needs room for up to {more} during the release ({held})"
    yield from _part("No node would fit", view.lacking, "red")
    yield from _part("Would be down", view.down, "red")
    yield from _part("Other apps", view.others, "yellow")
    yield from _part("Note", view.notes, "yellow")


def _replicas(view: PlanView) -> Iterator[str]:
    shown = view.replicas[:REPLICAS_SHOWN_MAX]
    wide = max(len(replica.name) for replica in shown)
    for replica in shown:
        where = replica.node or ("no node" if replica.why else "")
        way = " -> ".join(dict.fromkeys(word for word in (replica.from_node, where) if word))
        sign = click.style(_SIGNS.get(replica.verb, "?"), fg=_COLOURS.get(replica.verb))
        yield f"  {sign} {replica.name.ljust(wide)}  {replica.verb.ljust(7)}  {way}".rstrip()
    if len(view.replicas) > len(shown):
        yield f"  … and {len(view.replicas) - len(shown)} more"


def _part(title: str, sentences: tuple[str, ...], colour: str) -> Iterator[str]:
    if sentences:
        yield click.style(title, fg=colour)
        yield from (f"  {plain(sentence)}" for sentence in sentences)
