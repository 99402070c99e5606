"""`orbctl apply`: creates or updates an app from its manifest, and waits for the release."""

import contextlib
import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from cli.apply_arguments import (
    Arguments,
    complete_words,
    plan_file_in,
    read_arguments,
    selected,
    service_named,
)
from cli.apply_release import (
    Seen,
    apply_after_others,
    apply_planned,
    current_app,
    refuse_removal_of_orphans,
    warn_of_ignored_settings,
    with_other_services,
)
from cli.failed_applies import note_attempt, note_environment
from cli.fetching import fetch_images, no_fetch_option, question
from cli.formatting import plain
from cli.manifest_options import env_files_option, file_option, profile_option, project_option
from cli.naming import COUNT_MAX
from cli.queries import AppliedRelease, StillGoing
from cli.read_notes import unread
from cli.reasons import reason_option
from cli.release_output import printing_releases
from cli.release_state import ReleaseState, continued_by, is_scaled_again, successor
from cli.repeated_work import repeated_by_apply
from cli.rollbacks import Declared, warn_of_lost_parts
from cli.rolled_back_data import checking_rollbacks
from cli.safe_output import outlast_readers
from cli.scope import SCOPE, Scope, timeout_option, with_scope, yes_option
from cli.screen import Screen, messages_to_stderr, note
from cli.second_writers import share_data_option
from cli.service_folders import ServiceFolder, check_folder, service_folder
from cli.side_effects import ask_or_warn_of
from cli.suggestions import in_scope
from orb.passwords import discreet
from orb.spec import DEFAULT_ENVIRONMENT, AppSpec

if TYPE_CHECKING:
    from collections.abc import Sequence

    from cli.client import Client
    from orb.manifest import Loaded
    from orb.v1.control_pb2 import ApplyRequest


ALL_PROFILES: Final = ("*",)
_BESIDE_PLAN: Final = ("detach", "yes", "wait", "no_fetch", "output", "timeout", *SCOPE)

words_argument = click.argument(
    "words", nargs=-1, metavar="[FILE] [SERVICE]...", shell_complete=complete_words
)
no_deps_option = click.option(
    "--no-deps", is_flag=True, help="With services: leave those that they depend on as they are."
)
from_here_option = click.option(
    "--from-here", is_flag=True, help="Use the images of this machine, even if a registry has them."
)
take_over_option = click.option(
    "--take-over",
    is_flag=True,
    help="Replace the app of another project whose folder has the same name.",
)
release_option = click.option(
    "-o",
    "--output",
    type=click.Choice(("table", "json", "yaml")),
    default="table",
    help=(
        "json and yaml print the finished release, as `get releases` does; everything else "
        "goes to stderr."
    ),
)


@click.command()
@words_argument
@file_option
@project_option
@profile_option
@env_files_option
@reason_option
@click.option("--build", is_flag=True, help="First build the images of services with `build`.")
@from_here_option
@click.option("--push", is_flag=True, help="With --build: push the images to their registries.")
@no_fetch_option
@click.option("--keep", is_flag=True, help="Keep services that are missing in the manifest.")
@share_data_option
@no_deps_option
@take_over_option
@click.option(
    "-d", "--detach", is_flag=True, help="Return as soon as the servers have accepted the change."
)
@click.option(
    "--expect",
    "expected",
    type=click.IntRange(min=0),
    metavar="RELEASE",
    help="Only if this is the current release; 0 means that the app must be new.",
)
@yes_option
@click.option("--wait", is_flag=True, hidden=True)
@click.option("--remove-orphans", is_flag=True, hidden=True)
@release_option
@timeout_option
@with_scope
def apply(
    scope: Scope,
    *,
    words: tuple[str, ...],
    files: tuple[Path, ...],
    project: str | None,
    profiles: tuple[str, ...],
    build: bool,
    from_here: bool,
    push: bool,
    no_fetch: bool,
    reason: str,
    keep: bool,
    share_data: bool,
    no_deps: bool,
    take_over: bool,
    detach: bool,
    yes: bool,
    wait: bool,
    remove_orphans: bool,
    expected: int | None,
    output: str,
    timeout: float,
) -> None:
    """Deploy an app from its manifest, or run a saved plan.

    Without a file the manifest is compose.yaml or orb.yaml in this folder. With the names of
    services, only these and what they need change; the others stay as they run.

    Waits until every replica is ready and has stayed so for a while, and gives the reason if that
    fails. If a release of other services is in progress, it waits for its end first.
    """
    seconds = None if detach and not wait else timeout  # `up -d --wait` of Compose waits
    arguments = read_arguments(words, files)
    if plan := plan_file_in(arguments, _BESIDE_PLAN):
        return scope.run(partial(_as_planned, scope, plan, seconds, output, fetch=not no_fetch))
    environment, names = scope.environment, arguments.services
    loaded, folder = named_manifest(scope, words, arguments, project, profiles, no_deps=no_deps)

    async def work(client: Client) -> None:
        from cli import images, origin, requests

        seen = await current_app(client, environment, loaded.app.name)
        check_folder(folder, loaded, seen.spec, keep=keep)
        refuse_removal_of_orphans(seen, loaded, decided=keep or remove_orphans)
        with messages_to_stderr(output):
            options = images.ImageOptions(build=build, push=push, from_here=from_here)
            app = await images.resolve_images(client, environment, loaded, options)
        spec = with_other_services(seen, app, loaded, keep=keep, only=bool(names), share=share_data)
        ask_or_warn_of(repeated_by_apply(seen.spec, seen.services, spec), yes=yes)
        project = origin.project_of(loaded, takes_over=take_over)
        base = seen.release if expected is None else min(expected, COUNT_MAX)
        request = requests.apply_request(environment, spec, reason, base, loaded.contents, project)
        request.reserving.extend(loaded.reserving)
        known = seen if expected is None else None
        is_late = not no_fetch and await fetch_images(client, question(request, seen.spec))
        await _as_declared(client, request, app, known, seconds, output, late=is_late or build)

    return scope.run(work)


async def _as_declared(
    client: Client,
    request: ApplyRequest,
    app: AppSpec,
    seen: Seen | None,
    seconds: float | None,
    output: str,
    *,
    late: bool,
) -> None:
    """Apply a manifest that declares the *app*, and wait for the release. Raises Conflict, Failed,
    StillGoing."""
    declared = Declared.of(request, [one.name for one in app.services])
    with messages_to_stderr(output):
        applied = await apply_after_others(
            client, request, seen, seconds, is_late=late, check=declared.check_before
        )
    await warn_of_ignored_settings(client, request.environment, declared.spec)
    async with checking_rollbacks(client, request.environment, declared, waits=seconds is not None):
        await report_and_wait(client, request.environment, [applied], seconds, output)


async def _as_planned(
    scope: Scope, file: Path, seconds: float | None, output: str, client: Client, *, fetch: bool
) -> None:
    """Apply a saved plan unless the affected parts changed since, and wait for the release. Raises
    Conflict, InvalidInput."""
    from cli.planfile import read

    note_environment(scope.environment_name or "")
    request, base, services = read(file, scope)
    note_environment(request.environment)
    note_attempt(request.spec.name)
    declared = Declared.of(request, services)
    if fetch:
        await fetch_images(client, question(request, base))
    applied = await apply_planned(client, request, base, seconds, check=declared.check_before)
    async with checking_rollbacks(client, request.environment, declared, waits=seconds is not None):
        await report_and_wait(client, request.environment, [applied], seconds, output)


def named_manifest(
    scope: Scope,
    words: tuple[str, ...],
    arguments: Arguments,
    project: str | None,
    profiles: tuple[str, ...],
    *,
    no_deps: bool,
) -> tuple[Loaded, ServiceFolder | None]:
    """The part of a manifest that the *words* name, and its folder if that may mean a service.
    Raises InvalidInput, NotFound."""
    environment, (files, names) = scope.environment, arguments
    folder = service_folder(words, files, environment)
    loaded = load_manifest(
        files, project, profiles, environment, here=scope.is_here, services=names
    )
    return selected(loaded, names, with_needs=not no_deps), folder


def load_manifest(
    files: tuple[Path, ...],
    project: str | None,
    profiles: tuple[str, ...],
    environment: str,
    *,
    here: bool = False,
    services: tuple[str, ...] = (),
) -> Loaded:
    """Read the manifest; prints all warnings, and notes that are new. *here*: relative paths are on
    the only node. Enables the profiles of *services*. Raises InvalidInput, NotFound."""
    from cli.needed_profiles import needed_profiles
    from orb import manifest
    from orb.pipes import pipes_kept

    def load(wanted: tuple[str, ...]) -> Loaded:
        return manifest.load(
            files,
            environment=os.environ,
            project_name=project,
            profiles=wanted,
            target_environment=environment,
            here=here,
        )

    def with_own(loaded: Loaded) -> tuple[str, ...]:
        names = (service_named(loaded, name) for name in services)
        own = [each for name in names for each in loaded.profiles.get(name, ())]
        return (*(profiles or loaded.listed_profiles), *own)

    with pipes_kept():
        try:
            loaded = load(profiles)
            if (wanted := with_own(loaded)) != (profiles or loaded.listed_profiles):
                loaded = load(wanted)
        except manifest.ManifestError:
            from cli.planfile import refuse_piped_plan

            refuse_piped_plan(files)
            if not services:
                raise
            loaded = load(ALL_PROFILES)  # all services, or required ones, may have other profiles
            known = {one.name for one in loaded.app.services}
            named = [service_named(loaded, name) for name in services]
            if known.issuperset(named):  # else refused later
                needed = load(needed_profiles(loaded, with_own(loaded), named))
                loaded = replace(needed, all_profiles=loaded)
    note_attempt(loaded.app.name)
    asked_for = [each for each in loaded.notes if each not in loaded.defaults]
    for remark in (*loaded.warnings, *unread(loaded.app.name, asked_for)):
        note(str(remark))
    return loaded


async def report_and_wait(
    client: Client,
    environment: str,
    made: Sequence[AppliedRelease],
    seconds: float | None,
    output: str,
) -> None:
    """Print the result of a change and wait for its release; without *seconds*, do not wait. With
    JSON or YAML, stdout only gets the final state of the releases, and the rest goes to stderr."""
    note_attempt(made[0].app, made[0].release if made[0].changed else 0)
    outlast_readers()  # the release goes on, so the exit code must still be its result
    async with printing_releases(client, environment, made, output):
        with messages_to_stderr(output):
            for applied in made:
                announce(applied, environment)
            for applied in made:
                if seconds is not None:
                    await wait_for_release(client, environment, applied, seconds)
                elif not applied.changed:
                    await _not_broken(client, environment, applied)


async def _not_broken(client: Client, environment: str, applied: AppliedRelease) -> None:
    """Check once whether an unchanged app runs, because waiting would not help. Raises Failed."""
    from cli.following import check_current_state, current_state

    with contextlib.suppress(StillGoing):
        await check_current_state(client, await current_state(client, environment, applied))


def announce(applied: AppliedRelease, environment: str) -> None:
    """Print the result of a change."""
    app = applied.app if environment == DEFAULT_ENVIRONMENT else f"{applied.app} in {environment}"
    if not applied.changed:
        what = "no new release" if applied.changes else "nothing has changed"
        click.echo(f"{app}: {what}, release {applied.release} is current")
    else:
        click.echo(f"{app}: release {applied.release}")
    for line in applied.changes:
        click.echo(f"  {in_scope(discreet(plain(line)))}")


async def wait_for_release(
    client: Client, environment: str, applied: AppliedRelease, seconds: float
) -> None:
    """Wait until the release is over. Raises Failed, Conflict, StillGoing."""
    import asyncio

    from cli.following import follow_until_timeout, report_result

    screen, until = Screen(), asyncio.get_running_loop().time() + seconds
    known = ReleaseState(
        environment=environment,
        app=applied.app,
        number=applied.release,
        changed=applied.changed,
    )
    try:
        ended = await follow_until_timeout(client, known, screen, seconds)
        while (number := successor(ended)) is not None:
            warn_of_lost_parts(ended)
            is_other = is_scaled_again(ended, number)
            what = "has other numbers of replicas" if is_other else "continues its changes"
            screen.say(f"release {number} replaced this one and {what}")
            known = continued_by(known, ended, number)
            left = seconds and until - asyncio.get_running_loop().time()  # 0 allows one look
            ended = await follow_until_timeout(client, known, screen, left)
        await report_result(client, ended, screen, until)
    except asyncio.CancelledError:
        note(
            f"\nStopped watching; the release continues. `orbctl rollout status {applied.app}` "
            "shows it."
        )
        raise
