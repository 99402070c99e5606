"""Applies a spec, and merges it with releases that others created meanwhile."""

from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final, cast

from cli.apply_arguments import without_missing_dependencies
from cli.attached_files import refuse_taken_names, with_known_names
from cli.finished_tools import repeated_tools, run_again
from cli.kept_services import (
    finished_services,
    notes_on_kept,
    notes_on_others,
    refuse_reused_keys,
    refuse_to_cut_short,
    running_services,
    with_kept,
    with_linked_names,
)
from cli.merging import clashes, merged, touched, with_held_defaults
from cli.moved_names import links_to_keep, refuse_moved_links, warn_of_names_left
from cli.older_servers import changed_parts, is_outdated, newer_parts, paused_by
from cli.other_checkouts import check_checkout
from cli.queries import AppliedRelease, Query, Unreachable
from cli.release_queue import wait_for_others
from cli.screen import note
from cli.second_writers import Ended, refuse_beside_unselected, refuse_second_writers
from cli.side_effects import what_resumes
from orb.combined_specs import missing
from orb.equivalent_specs import with_old_devices
from orb.errors import Conflict, InvalidInput, NotFound, Unavailable
from orb.spec import AppSpec
from orb.volume_keys import with_keys_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterator

    from cli.client import Client
    from orb.cluster import ReleaseView, ServiceView
    from orb.manifest import Loaded
    from orb.v1.control_pb2 import ApplyRequest

TRIES_MAX: Final = 100
"""Attempts after other releases came first; more would probably never end."""


@dataclass(frozen=True, slots=True)
class Seen:
    """An app at the time when the user started to change it. *release* is 0 if it did not exist."""

    release: int
    spec: AppSpec | None = None
    services: tuple[ServiceView, ...] = ()
    releases: tuple[ReleaseView, ...] = ()
    """Newest first; empty if unknown."""

    @property
    def newest(self) -> ReleaseView | None:
        """The current release."""
        return next((view for view in self.releases if view.current), None)

    def with_keys_of(self, declared: AppSpec, *, only_clashes: bool = False) -> Seen:
        """The same with the keys that named volumes are *declared* with (`orb.volume_keys`)."""
        if self.spec is None:
            return self
        return replace(self, spec=with_keys_of(self.spec, declared, only_clashes=only_clashes))

    def lacks_releases_since(self, release: int) -> bool:
        """Whether the servers have named only some of the later releases."""
        later = sum(view.number > release for view in self.releases)
        return 0 < later < self.release - release

    def changed_since(self, release: int) -> frozenset[str]:
        """The parts that later releases changed, as far as known."""
        later = (view for view in self.releases if view.number > release)
        return frozenset().union(*(changed_parts(view) for view in later))


async def current_app(client: Client, environment: str, app: str) -> Seen:
    """The current app."""
    try:
        found = await client.describe(environment, app, "app")
    except NotFound:
        return Seen(0, AppSpec(name=app, services=()))
    number = next((view.number for view in found.releases if view.current), None)
    if number is None:
        number = await _current_release(client, environment, app)
    return Seen(number, found.spec, found.services, found.releases)


async def _current_release(client: Client, environment: str, app: str) -> int:
    query = Query(kind="releases", environment=environment, app=app, limit=1)
    views = cast("tuple[ReleaseView, ...]", await client.get(query))
    return next((view.number for view in views if view.current), 0)


def refuse_removal_of_orphans(seen: Seen, loaded: Loaded, *, decided: bool) -> None:
    """Raises InvalidInput if services would be removed that other files may declare, unless an
    option has *decided* it. They are not simply kept: a renamed service would run twice."""
    if decided or seen.spec is None or loaded.whole is not None or not loaded.why_partial:
        return
    lacking = missing(seen.spec.services, loaded.app.services)
    if names := [one.name for one in lacking if one.name not in loaded.unselected]:
        raise InvalidInput(
            f"this would remove {', '.join(names)} of {loaded.app.name}, although "
            f"{loaded.why_partial}",
            remedy="pass --keep to keep what the manifest lacks, or --remove-orphans to remove it",
        )


def with_other_services(
    seen: Seen,
    spec: AppSpec,
    loaded: Loaded,
    *,
    keep: bool,
    only: bool = False,
    share: bool = False,
) -> AppSpec:
    """The spec with services of the current app that no enabled profile selects. *keep* also adds
    those that are missing in the manifest, and *only* all that the user did not name. Unchanged
    services keep former defaults. Raises InvalidInput; not for a second writer if the user has
    said that they *share* data."""
    seen = seen.with_keys_of((loaded.whole or loaded).app, only_clashes=True)
    if seen.spec is not None:
        check_checkout(seen.spec, spec, loaded)
        spec = with_old_devices(with_known_names(spec, seen.spec, loaded.given.attached), seen.spec)
    spec = _with_others(seen, spec, loaded, keep=keep or only)
    if seen.spec is not None and not share:
        ended = Ended(seen.spec, seen.services)
        refuse_beside_unselected(spec, seen.spec, loaded, ended)
        if keep or only:
            refuse_second_writers(spec, seen.spec, loaded, ended, keep=keep)
    if only:
        spec = without_missing_dependencies(spec)
    if seen.spec is None:
        return spec
    return _as_held(spec, seen.spec, loaded)


def _as_held(spec: AppSpec, now: AppSpec, loaded: Loaded) -> AppSpec:
    scripts = loaded.given.run_by_all
    return with_held_defaults(spec, now, loaded.reserving, loaded.stated_modes, scripts)


def _with_others(seen: Seen, spec: AppSpec, loaded: Loaded, *, keep: bool) -> AppSpec:
    now = seen.spec
    if now is None or not (keep or loaded.unselected):
        return spec
    serving = running_services(now, seen.services)
    declared = (loaded.whole or loaded).app
    links = links_to_keep(now, spec, loaded.unselected_links)

    def with_services_of(app: AppSpec) -> AppSpec:
        whole = with_kept(spec, app, None if keep else loaded.unselected, serving)
        return with_linked_names(whole, now, links)

    whole = with_services_of(now)
    lacking = {one.name for one in missing(now.services, (*spec.services, *declared.services))}
    staying = [one for one in seen.services if keep or one.name in loaded.unselected]
    refuse_to_cut_short(now, spec, staying)
    refuse_taken_names(now, spec, whole, declared)
    refuse_reused_keys(now, spec, whole, declared)
    views = [one for one in seen.services if one.name in (loaded.whole or loaded).unselected]
    undeclared = [one for one in staying if one.name in lacking]
    if again := repeated_tools(now, _as_held(whole, now, loaded), views, undeclared):
        others = tuple(one for one in now.services if one.name not in again)
        whole = with_services_of(replace(now, services=others))
    refuse_moved_links(now, whole, declared, loaded.unselected_links)
    warn_of_names_left(now, whole, declared, loaded.unselected_links)
    held = _as_held(whole, now, loaded)
    kept = {one.name for one in missing(whole.services, spec.services)}.difference(
        loaded.unselected
    )
    for message in notes_on_others(now, held, loaded.unselected, keep=keep):
        note(message)
    for message in notes_on_kept(now, held, kept):
        note(message)
    return whole


async def apply_after_others(
    client: Client,
    request: ApplyRequest,
    seen: Seen | None,
    seconds: float | None,
    *,
    is_late: bool = False,
    check: Callable[[Seen], None] = lambda _now: None,
) -> AppliedRelease:
    """Apply a request that is based on the app as *seen*; None if the user named the expected
    release.

    First waits up to *seconds* for a running release of other services, so that each is judged
    separately; None does not wait. *is_late*: others had time to delete the app and create it
    again. *check* sees the app before each attempt. Raises Conflict if others changed the same
    parts, and Failed.
    """
    from orb.wire import to_record

    if seen is None:
        with _explain_outdated(request.spec.name):
            return await client.apply_as(request)

    if is_late:
        request, seen = await with_changes_since(client, request, seen.spec)

    async def apply(wanted: ApplyRequest, now: Seen) -> AppliedRelease:
        check(now)
        if seconds is not None and now.spec is not None:
            mine = touched(now.spec, to_record(wanted.spec, AppSpec, "spec"), wanted.reserving)
            await wait_for_others(client, now.releases, mine, seconds)
        is_held = now.newest is not None and now.newest.status in {"paused", "failed"}
        if now.spec is not None and is_held:
            await _warn_of_resumption(
                client, wanted, now.spec, to_record(wanted.spec, AppSpec, "spec")
            )
        return await client.apply_as(wanted)

    return await merge_later_releases(client, request, seen, apply)


async def _warn_of_resumption(
    client: Client, request: ApplyRequest, now: AppSpec, spec: AppSpec
) -> None:
    """Warn if new versions of some services continue the paused or failed rollout of others."""
    replaced = run_again(now, spec).union(one.name for one in missing(now.services, spec.services))
    replaced |= {one.name for one in missing(spec.services, now.services)}
    if replaced and (said := await what_resumes(client, request.environment, spec.name, replaced)):
        note(f"warning: {said}")


async def warn_of_ignored_settings(client: Client, environment: str, spec: AppSpec) -> None:
    """Warn about settings that the servers are too old to store."""
    if not (ignored := newer_parts(spec)):
        return
    with suppress(Unavailable, Unreachable):  # the release exists, even if this check fails
        now = await current_app(client, environment, spec.name)
        kept = now.spec or spec
        for service, key in sorted(ignored - newer_parts(kept)):
            if any(one.name == service for one in kept.services):
                note(
                    f"warning: the servers are too old for `{key}` of {service}: it has no effect\n"
                    "  Upgrade the servers, then apply again."
                )


async def apply_planned(
    client: Client,
    request: ApplyRequest,
    base: AppSpec | None,
    seconds: float | None,
    *,
    check: Callable[[Seen], None],
) -> AppliedRelease:
    """Apply a saved plan for an app with the spec *base* (None if unknown). If the plan was already
    applied, as after a timeout, report its release. Raises Conflict, Failed."""
    request, seen = await with_changes_since(client, request, base)
    try:
        return await apply_after_others(client, request, seen, seconds, check=check)
    except Conflict:
        request.ClearField("expected_release")
        planned = await client.plan(request, checks_only=True)
        if planned.changed:
            raise
        return AppliedRelease(app=planned.app, release=planned.release, changed=False)


async def with_changes_since(
    client: Client, request: ApplyRequest, base: AppSpec | None
) -> tuple[ApplyRequest, Seen]:
    """An earlier request for an app with the spec *base* (None if unknown), and the app on which it
    is based. An app that was deleted and created again counts its releases anew: if it has reached
    the same number, its changes are merged here, because the servers cannot tell. Raises
    Conflict."""
    now = await current_app(client, request.environment, request.spec.name)
    seen = Seen(request.expected_release, base)
    if now.release != seen.release:
        return request, seen
    if base is None or now.spec is None or not touched(base, now.spec):
        return request, now
    error = Conflict(f"{request.spec.name} was deleted and created again")
    return _merged_request(request, seen, now, error), now


async def merge_later_releases[T](
    client: Client,
    request: ApplyRequest,
    seen: Seen,
    do: Callable[[ApplyRequest, Seen], Awaitable[T]],
) -> T:
    """Call *do* with the request. If others created releases since the app was *seen*, merge their
    changes. Raises Conflict if both changed the same parts."""
    for _ in range(TRIES_MAX):
        try:
            return await do(request, seen)
        except Conflict as error:
            if not is_outdated(error):
                raise
            now = await current_app(client, request.environment, request.spec.name)
            request, seen = _merged_request(request, seen, now, error), now
    raise Conflict(f"other releases of {request.spec.name} kept coming first: nothing was applied")


def _merged_request(request: ApplyRequest, seen: Seen, now: Seen, error: Conflict) -> ApplyRequest:
    """The request merged with later changes. Raises Conflict."""
    from orb.v1 import control_pb2 as pb
    from orb.v1 import types_pb2
    from orb.wire import to_message, to_record

    app, mine = request.spec.name, to_record(request.spec, AppSpec, "spec")
    seen, now = seen.with_keys_of(mine), now.with_keys_of(mine)
    if seen.release and not now.release and now.spec is not None and not now.spec.services:
        remedy = "plan and apply again if it should run"
        raise Conflict(f"nothing was applied: {app} has been deleted", remedy=remedy) from None
    if seen.spec is None or now.spec is None or not now.release:
        with _explain_outdated(app):
            raise error
    both = clashes(seen.spec, mine, now.spec, now.changed_since(seen.release), request.reserving)
    both = [*both, *_reverted_secrets(seen, now, mine)]
    if both:
        who = "" if now.newest is None else f" by {now.newest.author}"
        what = f"{app} is at release {now.release}{who}, not {seen.release}"
        if now.release == seen.release:
            what = f"{app} was deleted and created again{who}"
        raise Conflict(
            f"another release was made meanwhile: {what}, and both change {', '.join(both)}",
            remedy=_remedy(app),
        ) from None
    if now.lacks_releases_since(seen.release):
        why = f"{app} is at release {now.release}, too far from {seen.release} to compare them"
        raise Conflict(f"nothing was applied: {why}", remedy="plan and apply again") from None
    whole = merged(seen.spec, mine, now.spec, request.reserving)
    unplanned = (run_again(now.spec, whole) | _retried(seen, now, whole)) - run_again(
        seen.spec, mine
    )
    if tools := sorted(unplanned.intersection(finished_services(now.spec, now.services))):
        raise Conflict(
            f"another release was made meanwhile: this one would now run {', '.join(tools)} again",
            remedy="plan and apply again",
        ) from None
    changed = pb.ApplyRequest()
    changed.CopyFrom(request)
    changed.spec.CopyFrom(to_message(whole, types_pb2.AppSpec))
    changed.expected_release = now.release
    return changed


def _reverted_secrets(seen: Seen, now: Seen, mine: AppSpec) -> list[str]:
    """The stored secrets that an undo has changed since the app was *seen*. Any `apply` would
    bring the stored content back."""
    undos = (one for one in now.releases if one.restores and not one.automatic)
    parts = {part for one in undos if one.number > seen.release for part in changed_parts(one)}
    return sorted(parts.intersection(f"secret {one.name}" for one in mine.secrets if one.external))


def _retried(seen: Seen, now: Seen, spec: AppSpec) -> set[str]:
    """The services of *spec* that have failed for good since the app was *seen*, in a release that
    is not done. The next release tries them again."""
    if now.newest is None or now.newest.status == "done":
        return set()
    before, since = ({view.name for view in one.services if view.failed} for one in (seen, now))
    return (since - before).intersection(one.name for one in spec.services)


async def wait_for_paused_release(
    client: Client, environment: str, app: str, services: Collection[str], seconds: float | None
) -> None:
    """Wait while a person has paused the rollout of other services, because a new release would
    resume it. None does not wait. Raises Failed."""
    if services and seconds is not None:
        seen = await current_app(client, environment, app)
        if seen.newest is not None and paused_by(seen.newest):
            await wait_for_others(client, seen.releases, frozenset(services), seconds)


@contextmanager
def _explain_outdated(app: str) -> Iterator[None]:
    """Explain a refusal that was caused by another release. Raises Conflict."""
    try:
        yield
    except Conflict as error:
        if not is_outdated(error):
            raise
        what = f"another release was made meanwhile: {error.message}"
        raise Conflict(what, remedy=_remedy(app)) from None


def _remedy(app: str) -> str:
    return (
        f"look at `orbctl rollout history {app}`, and add the changes that should stay to your "
        "manifest; then plan and apply again"
    )
