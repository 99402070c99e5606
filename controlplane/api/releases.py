"""Views of releases and events, and queries of the specs of an earlier release."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from heapq import nlargest
from itertools import chain
from typing import Final

from controlplane.api.former_secrets import before_new_secrets, only_restarts
from controlplane.api.look import Filter, Look
from controlplane.api.replicas import number_of
from controlplane.api.spared_databases import spared_by
from controlplane.state import counts, first_release
from controlplane.state.events import NODES_PER_EVENT_MAX
from controlplane.state.tables import EVENTS_MAX, Event, Release, Service, State
from controlplane.state.upgraded_databases import upgraded_in
from orb.cluster import EventView, ReleaseView, ServiceView
from orb.errors import InvalidInput, NotFound
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import ReleaseStatus

RELEASES_SHOWN: Final = 20
"""Releases of an app in one answer, unless the request sets a limit."""
EVENTS_SHOWN: Final = 200
"""Events in one answer, unless the request sets a limit."""

Query = Callable[[Look, Filter], Iterable[object]]

KINDS = ("services", "releases", "configs")
"""Objects whose earlier specs releases store. They do not store how many replicas ran, or where."""


def releases(look: Look, wanted: Filter) -> Iterator[ReleaseView]:
    """The requested releases: by app, newest first. A limit counts for all apps together."""
    number = number_of(wanted.name)
    found = [
        release
        for key in wanted.apps(look.state)
        for release in _newest(look, key, number)[: wanted.limit or RELEASES_SHOWN]
    ]
    if wanted.limit:
        newest = nlargest(wanted.limit, found, key=lambda release: release.at)
        shown = {(release.app, release.number) for release in newest}
        found = [release for release in found if (release.app, release.number) in shown]
    for release in found:
        app = look.state.apps.get(release.app)
        is_current = app is not None and app.release == release.number
        view = _release_view(look.state, release, current=is_current)
        # The comparison covers whole specs, which is too slow for the releases of all apps.
        yield replace(view, scaled=_only_scales(look.state, release)) if wanted.app else view


def _newest(look: Look, key: AppKey, number: int | None) -> list[Release]:
    kept = look.state.releases.get(key, {}).values()
    found = [release for release in kept if number in {None, release.number}]
    return sorted(found, key=lambda release: -release.number)


def _only_scales(state: State, release: Release) -> bool:
    before = state.releases.get(release.app, {}).get(release.number - 1)
    return before is not None and counts.differ_only(before.spec, release.spec)


def events(look: Look, wanted: Filter) -> tuple[EventView, ...]:
    """The newest matching events, oldest first."""
    number, limit = number_of(wanted.name), wanted.limit or EVENTS_SHOWN
    if wanted.after and not wanted.limit:  # the caller continues a list, and wants no gap
        limit = EVENTS_MAX
    found: list[EventView] = []
    for event in chain(reversed(look.state.events), reversed(look.state.lasting)):
        if event.sequence <= wanted.after or len(found) >= limit:
            break
        if _is_wanted(event, wanted, number):
            found.append(_event_view(event))
    return tuple(reversed(found))


def _is_wanted(event: Event, wanted: Filter, number: int | None) -> bool:
    return (
        (wanted.takes(event.environment, event.app, event.service) or _names_node(wanted, event))
        and (not wanted.node or _is_of_node(event, wanted.node))
        and (number is None or _is_of_replica(event, number))
    )


def _names_node(wanted: Filter, event: Event) -> bool:
    """Whether a single word names the node that the event is about; it may have been removed."""
    return wanted.service == event.node != "" and not (wanted.app or wanted.name or event.service)


def _is_of_node(event: Event, node: str) -> bool:
    """Whether the event may be about the node; events about very many nodes list only some."""
    return event.node == node or node in event.nodes or len(event.nodes) >= NODES_PER_EVENT_MAX


def _is_of_replica(event: Event, number: int) -> bool:
    """Whether the event may be about the replica; events about very many replicas list none."""
    are_unknown = event.kind.startswith("task.") and not event.replica and not event.replicas
    return event.replica == number or number in event.replicas or are_unknown


def _release_view(state: State, release: Release, *, current: bool) -> ReleaseView:
    is_paused = current and release.status is ReleaseStatus.PAUSED
    good = before_new_secrets(state, release) if is_paused else None
    return ReleaseView(
        environment=release.app.environment,
        app=release.app.app,
        number=release.number,
        author=release.author,
        time=release.at,
        reason=release.reason,
        status=release.status.name.lower(),
        message=release.message,
        current=current,
        changes=release.changes,
        parts=first_release.parts_of(release),
        restores=release.restores,
        automatic=release.automatic,
        paused_by=release.paused_by,
        failed_replica=release.failed_replica,
        spared=spared_by(state, release),
        upgraded=upgraded_in(state, release),
        before_secrets=good.number if good else 0,
        only_restarts=is_paused and only_restarts(state, release),
    )


def _event_view(event: Event) -> EventView:
    return EventView(
        sequence=event.sequence,
        time=event.at,
        kind=event.kind,
        message=event.message,
        environment=event.environment,
        app=event.app,
        service=event.service,
        replica=event.replica,
        node=event.node,
        author=event.author,
    )


def then(look: Look, kind: str, query: Query, wanted: Filter, at: str) -> Iterable[object]:
    """What the query would have returned earlier. *at* is the number of a release, or `@` and a
    time in milliseconds. Raises InvalidInput, NotFound."""
    if kind not in KINDS:
        raise InvalidInput(
            f"earlier states of {kind} are not kept", remedy=f"--at works with {', '.join(KINDS)}"
        )
    chosen = list(_chosen(look.state, wanted, at))
    if not chosen:
        raise _none_kept(look.state, wanted, at)
    past = _declared_by(look.state, chosen)
    numbers = {release.app: release.number for release in chosen}
    for view in query(replace(look, state=past), wanted):
        if isinstance(view, ServiceView):
            number = numbers[ServiceKey(view.environment, view.app, view.name).owner]
            yield replace(view, message=f"as declared by release {number}")
        else:
            yield view


def _none_kept(state: State, wanted: Filter, at: str) -> NotFound:
    """The error for a time without a kept release. It says when the kept releases begin."""
    apps = [*wanted.apps(state)]
    name = apps[0].app if len(apps) == 1 else "APP"
    since = f"; the first one of {name} is {min(state.releases[apps[0]])}" if len(apps) == 1 else ""
    what = f"of that time is kept{since}" if at.startswith("@") else f"with the number {at} is kept"
    return NotFound(
        f"no release {what}", remedy=f"`orbctl rollout history {name}` lists them with their times"
    )


def _chosen(state: State, wanted: Filter, at: str) -> Iterable[Release]:
    """The release of each requested app at that time."""
    digits = at.removeprefix("@")
    if not (digits.isascii() and digits.isdigit()):
        raise InvalidInput(f"{at[:40]!r} is not a release or a time")
    number = int(digits[:18])
    for key in wanted.apps(state):
        kept = state.releases[key]
        if at.startswith("@"):
            earlier = [each for each, release in kept.items() if release.at <= number]
            if earlier:
                yield kept[max(earlier)]
        elif number in kept:
            yield kept[number]


def _declared_by(state: State, chosen: Iterable[Release]) -> State:
    """A state with the specs of these releases and without any tasks."""
    past = State(index=state.index, environments=state.environments, blobs=state.blobs)
    for release in chosen:
        key = release.app
        past.apps[key] = replace(state.apps[key], release=release.number)
        kept = state.releases[key]
        past.releases[key] = {n: each for n, each in kept.items() if n <= release.number}
        for spec in release.spec.services:
            service = ServiceKey(*key, spec.name)
            past.services[service] = Service(
                key=service,
                spec=spec,
                release=release.number,
                revision=release.number,
                created_at=Millis(release.at),
            )
    return past
