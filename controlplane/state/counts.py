"""Keeps the number of replicas that people chose, whichever revision runs."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from itertools import islice, pairwise
from typing import Final

from controlplane.state import diffs
from controlplane.state.tables import Release, State
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, ServiceSpec

OWN_NUMBER_RULES: Final = 3
"""Since these rules, a service that returns from autoscaling or `global` gets its former number."""


def differ_only(old: AppSpec, new: AppSpec) -> bool:
    """Whether only numbers of replicas differ, and at least one does."""
    return old != new and same_but_counts(old, new)


def same_but_counts(old: AppSpec, new: AppSpec) -> bool:
    """Whether at most the numbers of replicas differ."""
    return diffs.same(_with(old, _of(new)), new)


def changes(old: AppSpec, new: AppSpec) -> dict[str, int]:
    """The services of both with another number of replicas, each with how many it gains."""
    before = _of(old)
    gains = ((name, count - before.get(name, count)) for name, count in _of(new).items())
    return {name: gain for name, gain in gains if gain}


def introduced_by(state: State, release: Release) -> Release:
    """The release that introduced the current version; later ones only scaled services."""
    known = state.releases[release.app]
    while (before := known.get(release.number - 1)) is not None:
        if before.status is not ReleaseStatus.DONE or not differ_only(before.spec, release.spec):
            break
        release = before
    return release


def kept(state: State, good: Release, now: Release, failed: Collection[int] = ()) -> AppSpec:
    """The spec of a *good* release with numbers of replicas that were changed since. So scaling a
    service during a failing release is not lost in the rollback, unless it is one of the
    *failed* releases."""
    chosen: dict[str, int] = {}
    before = good.spec
    for number in sorted(state.releases[now.app]):
        if not good.number < number <= now.number:
            continue
        after = state.releases[now.app][number].spec
        old, new = _of(before), _of(after)
        changed = {name: count for name, count in new.items() if count != old.get(name)}
        if number not in failed and differ_only(before, after):
            chosen.update(changed)
        else:
            chosen = {name: count for name, count in chosen.items() if name not in changed}
        before = after
    spec = _with(good.spec, chosen)
    return good.spec if diffs.same(spec, now.spec) else spec


def last_other_change(state: State, good: Release | None) -> set[int]:
    """The newest release since the *good* one that has changed more than numbers, if there is one.
    Without it, `kept` would take later scaling for a part of that change."""
    if good is None:
        return set()
    known = state.releases[good.app]
    since = (known[number] for number in sorted(known, reverse=True) if number >= good.number)
    changed = (new for new, old in pairwise(since) if not same_but_counts(old.spec, new.spec))
    return {one.number for one in islice(changed, 1)}


def taken_from(other: AppSpec, spec: AppSpec, names: Collection[str]) -> AppSpec:
    """*spec* with the numbers that these services have in the *other* one."""
    return _with(spec, {name: count for name, count in _of(other).items() if name in names})


def _of(spec: AppSpec) -> dict[str, int]:
    return {one.name: one.replicas for one in spec.services}


def _with(spec: AppSpec, counts: Mapping[str, int]) -> AppSpec:
    services = tuple(
        replace(one, replicas=counts.get(one.name, one.replicas)) for one in spec.services
    )
    return replace(spec, services=services)


def of_now(state: State, now: AppSpec, then: AppSpec) -> AppSpec:
    """*then* with the numbers of replicas that its services have *now*. The number of one that
    autoscales or is global says nothing: a version without that keeps its own."""
    present = {one.name: one for one in now.services}

    def number(old: ServiceSpec) -> int:
        new = present.get(old.name, old)
        is_chosen = (new.autoscale and not old.autoscale) or (new.is_global and not old.is_global)
        return old.replicas if is_chosen and state.rules >= OWN_NUMBER_RULES else new.replicas

    return replace(
        then, services=tuple(replace(one, replicas=number(one)) for one in then.services)
    )
