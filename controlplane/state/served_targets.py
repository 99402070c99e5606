"""The target of a rollback or undo that would otherwise skip a version that has served
(controlplane.state.served)."""

from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import pairwise

from controlplane.state import counts
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import data_of, last_done
from controlplane.state.served import differ, version_in, was_reverted, with_served
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Release, State
from controlplane.state.undone_services import beside_others, in_circle_with
from orb.combined_specs import with_services
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec


def source_of(
    state: State, now: Release, name: str, among: Container[int] | None = None
) -> Release | None:
    """The last unfinished release, of those *among* if given, in which the service had another good
    version than *now*, or was absent as in the last done one. None if there is none."""
    good, mine = last_done(state, now.app, now.number), version_in(now, name)
    if good is None:
        return None
    for release in with_served(state, now.app, now.number):
        is_other = (among is None or release.number in among) and differ(
            version_in(release, name), mine
        )
        if is_other and _is_good(good, release, name) and not was_reverted(state, release, name):
            return release
    return None


def after_failure(state: State, now: Release, name: str) -> Release | None:
    """The target if this service fails in *now*; None if that is the last done release."""
    return _with_good_versions(state, source_of(state, now, name), now) if name else None


def before_scaling(state: State, now: Release, name: str) -> Release | None:
    """The target if the service has served in an unfinished release, and was only scaled up since.
    Its added replicas say nothing about the versions of that release. The scaling of others may
    have failed in between."""
    kept, number = state.releases[now.app], now.number - 1
    while (one := kept.get(number)) and counts.same_but_counts(one.spec, now.spec):
        if one.status is ReleaseStatus.DONE:
            break
        has_served = one.status is ReleaseStatus.SUPERSEDED and name in one.served
        if has_served and counts.changes(one.spec, now.spec).get(name, 0) > 0:
            return one
        number -= 1
    return None


def of_undo(state: State, now: Release, others: Iterable[Release], name: str) -> Release | None:
    """The target of an undo of this service, or else of the app; None if that is a done release.
    *others* are the earlier releases that differ from *now* and have not failed."""
    allowed = {one.number: one for one in others}
    good = last_done(state, now.app, now.number)
    while allowed and good is not None and good.number > max(allowed):
        # A restart, a secret or a rollback came after it: these leave nothing to undo.
        now, good = replace(good, spec=now.spec), last_done(state, now.app, good.number)
    if good is None or max(allowed, default=0) <= good.number:
        return None
    return source_of(state, now, name, allowed) if name else _of_app(state, now, good, allowed)


def promoted_since(state: State, then: Release, now: Release) -> list[str]:
    """The services that were in steps in the unfinished release *then*, and have completed them
    with the version that they have *now*."""
    good = last_done(state, then.app, then.number)
    if good is None or not then.served:
        return []
    return [
        one.name
        for one in now.spec.services
        if one.rollout is not None and not differ(version_in(then, one.name), one)
        if not _is_good(good, then, one.name)
        if not is_in_steps(state.services[ServiceKey(*now.app, one.name)])
    ]


def _of_app(
    state: State, now: Release, good: Release, allowed: Mapping[int, Release]
) -> Release | None:
    """The target for what has changed since the last release that differs from *now*."""
    last = allowed[max(allowed)]
    changed = _changed(last.spec, now.spec)
    if last.served and not changed:
        is_good = any(_is_good(good, last, name) for name in counts.changes(last.spec, now.spec))
        return last if is_good or _has_served_apart(state, good, last) else None
    sources = (source_of(state, now, name, allowed) for name in changed)
    newest = max(filter(None, sources), key=lambda one: one.number, default=None)
    if newest is None and last.served and _has_served_apart(state, good, last):
        newest = last
    return _with_good_versions(state, newest, now)


def _has_served_apart(state: State, good: Release, last: Release) -> bool:
    """Whether a release up to *last* has changed only services that are good in that one."""
    return any(
        changed and all(_is_good(good, last, name) for name in changed)
        for changed in _changes(state, good, last)
    )


def returning_with_others(state: State, last: Release) -> set[str]:
    """The services that a failure of an unproven one in the *last* release takes back, because they
    were changed together."""
    good, found = last_done(state, last.app, last.number), set[str]()
    if good is not None:
        for changed in _changes(state, good, last):
            found.update(() if all(_is_good(good, last, one) for one in changed) else changed)
    return found


def _changes(state: State, good: Release, last: Release) -> Iterator[list[str]]:
    """The services that each release after the *good* one has changed, up to the *last*."""
    kept = state.releases[last.app]
    specs = (kept[number].spec for number in sorted(kept) if good.number <= number <= last.number)
    return (_changed(old, new) for old, new in pairwise(specs))


def _is_good(good: Release, release: Release, name: str) -> bool:
    return name in release.served or not differ(version_in(good, name), version_in(release, name))


def _changed(old: AppSpec, new: AppSpec) -> list[str]:
    before, after = by_name(old), by_name(new)
    return [name for name in {**before, **after} if differ(before.get(name), after.get(name))]


def _with_good_versions(state: State, then: Release | None, now: Release) -> Release | None:
    """The release *then*, in which the services that had not served and have changed since have
    their last good versions: a replaced canary may have been bad. None if these cannot be combined
    with the others."""
    good = last_done(state, now.app, now.number)
    if then is None or good is None:
        return None
    doubted = [name for name in _changed(then.spec, now.spec) if not _is_good(good, then, name)]
    has_removed = not by_name(good.spec).keys() <= by_name(then.spec).keys()
    if doubted and (has_removed or _have_data((good, then, now), doubted)):
        return None  # they may have taken the place or the data of another version
    spec = then.spec
    for name in doubted:
        source = (source_of(state, then, name) or good).spec
        if in_circle_with(spec, source, [name]):
            return None
        spec = with_services(spec, beside_others(spec, source, [name]), [name])
    return replace(then, spec=spec)


def _have_data(releases: Iterable[Release], names: Iterable[str]) -> bool:
    versions = (version_in(release, name) for release in releases for name in names)
    return any(one is not None and (one.is_stateful or data_of(one.task)) for one in versions)
