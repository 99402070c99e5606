"""The target of an undo or rollback: an earlier version of an app, or of some of its services."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final

from controlplane.state import counts, diffs, externals, release_tasks, removed_work, served_targets
from controlplane.state.commands import UndoRelease
from controlplane.state.exclusive import folders_of
from controlplane.state.former_revisions import data_of, is_off, last_done
from controlplane.state.indexes import DISKS_RULES
from controlplane.state.tables import Release, State
from controlplane.state.undone_services import beside_others, in_circle_with
from orb.colocation import ties_of
from orb.combined_specs import limited, needed_by, with_services
from orb.equivalent_specs import means_the_same
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.second_writers import may_be_renamed, second_writers
from orb.spec import AppSpec, ServiceSpec

KNOWS_GOOD_RULES: Final = 2
"""The rules since which an undo skips releases that another `apply` has reverted."""
GOES_FURTHER_RULES: Final = 3
"""The rules since which an undo after a rollback continues from the restored release."""
IGNORES_NOTATION_RULES: Final = 3
"""Since these rules, an undo skips releases that mean the same as the current one."""
KEEPS_OTHERS_RULES: Final = 3
"""Since these rules, an undo of some services changes no others that use the same config, volume or
network."""
SCALES_BACK_RULES: Final = 3
"""Since these rules, a rollback also restores the services that the failed release scaled down."""

_Version = AppSpec | ServiceSpec | None
_Part = Callable[[AppSpec], _Version]
"""The part of an app to restore; None if the app did not have it."""


def target(state: State, command: UndoRelease) -> Release | None:
    """The release to which an undo leads; None if there is none. For single services, it has the
    resulting spec of the app.

    Without a number, it is the last one that was done and differs. A release that was replaced
    before it was done may be broken. It only counts if it was replaced by an undo, which is then
    reverted, or if no earlier one was ever done.
    """
    kept, app = state.releases.get(command.app, {}), state.apps.get(command.app)
    now = None if app is None else kept[app.release]
    if command.services and now is not None:
        return _with_services_undone(state, command, now)
    if command.to is not None:
        return kept.get(command.to)
    if now is None or (now.automatic and state.rules < GOES_FURTHER_RULES):
        return None
    return _before(state, command, now)


def with_current_secrets(state: State, release: Release) -> AppSpec:
    """The spec of a release with the present stored secrets: a password may have changed since."""
    if state.rules < externals.KEEPS_SECRETS_RULES:
        return release.spec
    return externals.as_stored(state, release.app.environment, release.spec)


def undone_spec(state: State, command: UndoRelease, found: Release) -> AppSpec:
    """The app after an undo to its `target`. Services that it does not name keep their secrets: a
    person may have gone back from the stored ones."""
    is_final = command.services and state.rules >= KEEPS_OTHERS_RULES
    return found.spec if is_final else _spec(state, command, found)


def is_unchanged(state: State, command: UndoRelease, now: Release) -> bool:
    """Whether there are earlier releases, and all have the same spec: *now* only restarted tasks,
    or changed nothing but stored secrets."""
    kept = state.releases[now.app]
    specs = [_spec(state, command, each) for number, each in kept.items() if number < now.number]
    return bool(specs) and all(_is_same(state, spec, now.spec) for spec in specs)


def is_other_version(state: State, old: Release, now: Release) -> bool:
    """Whether an undo to *old* would change more than numbers of replicas."""
    if state.rules < IGNORES_NOTATION_RULES:
        return not counts.same_but_counts(old.spec, now.spec)
    then = counts.of_now(state, now.spec, with_current_secrets(state, old))
    return not _is_same(state, then, now.spec)


def _is_same(state: State, old: _Version, new: _Version) -> bool:
    """Whether the versions differ at most in notation: a later manifest may have written out in the
    current release what also applied before."""
    if old == new or state.rules < IGNORES_NOTATION_RULES:
        return old == new
    if isinstance(old, AppSpec) and isinstance(new, AppSpec):
        return diffs.means_the_same(old, new)
    if isinstance(old, ServiceSpec) and isinstance(new, ServiceSpec):
        return means_the_same(old, new)
    return False


def _before(state: State, command: UndoRelease, now: Release, name: str = "") -> Release | None:
    """The release before *now* from which an undo restores this service, or else the app."""
    kept, part = state.releases[command.app], _version_of(name) if name else lambda spec: spec
    others = {
        number: each.status
        for number, each in kept.items()
        if number < now.number
        and not has_failed(state, each)
        and (before := part(_spec(state, command, each))) is not None
        and not _is_same(state, before, part(now.spec))
        and not _is_back_at(state, command, each, now)
    }
    good = [number for number, status in others.items() if status is ReleaseStatus.DONE]
    is_undo = now.restores and not now.automatic
    if others and (is_undo or not (good or _was_good(state, kept, now))):
        return kept[max(others)]
    served = served_targets.of_undo(state, now, [kept[number] for number in others], name)
    if served is not None and _is_same(state, part(_spec(state, command, served)), part(now.spec)):
        # The last change has only dropped a canary, which does not return.
        return _before(state, command, replace(served, spec=now.spec), name)
    return served or (kept[max(good)] if good else None)


def _is_back_at(state: State, command: UndoRelease, then: Release, now: Release) -> bool:
    """Whether *now* is a rollback that differs from *then* only by work that it has left out."""
    if command.services or not now.automatic:
        return False
    spec = removed_work.left_out(state, then, _spec(state, command, then))
    return _is_same(state, spec, now.spec)


def has_failed(state: State, release: Release) -> bool:
    """Whether the release has failed, or was done and scaled before a rollback went past it: then
    only the release that scaled it is marked."""
    if release.status is not ReleaseStatus.DONE or state.rules < GOES_FURTHER_RULES:
        return release.status is ReleaseStatus.FAILED
    return any(
        back.automatic
        and back.restores < release.number < back.number
        and back.status is not ReleaseStatus.FAILED
        for back in state.releases[release.app].values()
    )


def _spec(state: State, command: UndoRelease, release: Release) -> AppSpec:
    return release.spec if command.with_secrets else with_current_secrets(state, release)


def _was_good(state: State, kept: Mapping[int, Release], now: Release) -> bool:
    """Whether an earlier release was done, even with the same spec as *now*: those in between were
    reverted, maybe by another `apply`."""
    return state.rules >= KNOWS_GOOD_RULES and any(
        number < now.number and each.status is ReleaseStatus.DONE for number, each in kept.items()
    )


# --- some services ------------------------------------------------------------------------------
def _with_services_undone(state: State, command: UndoRelease, now: Release) -> Release | None:
    """Restore each service to its own previous version, with its current number of replicas; None
    if one of them has none."""
    found: dict[int, list[str]] = {}
    for name in dict.fromkeys(command.services):
        before = target_of(state, command, now, name)
        if before is None or _version_of(name)(before.spec) is None:
            return None
        found.setdefault(before.number, []).append(name)
    spec = now.spec
    for number, names in found.items():
        then = _spec(state, command, state.releases[now.app][number])
        if state.rules >= KEEPS_OTHERS_RULES:
            then = beside_others(spec, then, names)
        spec = with_services(spec, counts.of_now(state, now.spec, then), names)
    return replace(state.releases[now.app][max(found)], spec=spec)


def target_of(state: State, command: UndoRelease, now: Release, name: str) -> Release | None:
    """The release to which a service returns that the undo names; None if there is none."""
    if command.to is not None:
        return state.releases[now.app].get(command.to)
    return _before(state, command, _since(state, now, _version_of(name)), name)


def with_secrets_in_use(
    state: State, now: Release, to: int, names: Collection[str]
) -> Release | None:
    """The target if these services return to release *to*, with the contents that secrets have
    *now*: a person may have gone back from the stored ones. None if it is not kept."""
    before = state.releases[now.app].get(to)
    if before is None:
        return None
    then = with_current_secrets(state, before)
    own = limited(now.spec, [one for one in now.spec.services if one.name in names])
    for one in (*now.spec.secrets, *own.secrets):  # others may have another content of the same one
        if one.external:
            then = externals.with_content(then, one.stored_name, one.digest)
    then = counts.of_now(state, now.spec, beside_others(now.spec, then, names))
    return replace(before, spec=with_services(now.spec, then, names))


def _version_of(name: str) -> _Part:
    """Selects a service without its number of replicas, which does not count as a version."""

    def part(spec: AppSpec) -> _Version:
        service = diffs.by_name(spec).get(name)
        return None if service is None else replace(service, replicas=0)

    return part


def _since(state: State, now: Release, part: _Part) -> Release:
    """The oldest release since which the part is unchanged."""
    kept = state.releases[now.app]
    for number in sorted(kept, reverse=True):
        if number < now.number:
            if not _is_same(state, part(kept[number].spec), part(now.spec)):
                break
            now = kept[number]
    return now


# --- after a failure ----------------------------------------------------------------------------
def good_before(state: State, release: Release) -> Release | None:
    """The last release before this one that was done and that no rollback has left."""
    good = last_done(state, release.app, release.number)
    while good is not None and has_failed(state, good):
        good = last_done(state, release.app, good.number)
    return good


def is_restored(state: State, now: Release, name: str) -> bool:
    """Whether the service already has its version from the last good release, so that another
    rollback would change nothing. True for an empty name, which means the whole app."""
    good, part = good_before(state, now), _version_of(name)
    if not name or good is None:
        return True
    return part(good.spec) == part(now.spec) and not _switches_to(state, good, now, name)


def with_later_counts(state: State, good: Release, now: Release, name: str) -> AppSpec:
    """The spec of the *good* release with the numbers that stay if the service *name* fails."""
    switches = _switches_to(state, good, now, name)
    spec = counts.kept(state, good, now, switches)
    if state.rules < SCALES_BACK_RULES:
        return spec
    spec = counts.taken_from(good.spec, spec, [name] if switches else [])
    return counts.taken_from(good.spec, spec, heirs_in(state, spec, now.spec, good.spec))


def _switches_to(state: State, good: Release, now: Release, name: str) -> list[int]:
    """The releases that have scaled a failed service up and others down, if it has no good version
    that could take the place of these."""
    old, new = (diffs.by_name(one.spec).get(name) for one in (good, now))
    if state.rules < SCALES_BACK_RULES or new is None:
        return []
    if old is not None and (
        new.replicas <= old.replicas or (not is_off(old) and _differ(state, old, new))
    ):
        return []
    return [
        after.number
        for before, after in pairwise(_between(state, good, now))
        if (gains := counts.changes(before.spec, after.spec)).get(name, 0) > 0
        and min(gains.values()) < 0
        and not after.automatic
    ]


def heirs_in(state: State, back: AppSpec, now: AppSpec, good: AppSpec) -> set[str]:
    """The services in *back* that have taken over the data of one that returns, also by scaling."""
    found = list(second_writers(back, now, good))
    if state.rules >= SCALES_BACK_RULES:
        found += filter(may_be_renamed, second_writers(back, _running(now), _running(good)))
    return {one.staying.name for one in found}


def _running(spec: AppSpec) -> AppSpec:
    return replace(spec, services=tuple(one for one in spec.services if not is_off(one)))


def without_failed(state: State, good: Release, now: Release, spec: AppSpec, name: str) -> AppSpec:
    """The app with the failed service restored to *spec*, the one of the *good* release, together
    with services that were changed with it or must be on its node. Changes of others stay, unless
    they need a service that has taken over the data of one that returns."""
    part = with_services(now.spec, spec, _returning(state, good, now, spec, {name}))
    heirs = heirs_in(state, part, now.spec, spec)
    if not heirs:
        return part
    has = diffs.by_name(now.spec)
    users = (one for one in has if heirs.intersection(needed_by([one], has)))
    return with_services(now.spec, spec, _returning(state, good, now, spec, {name, *users}))


def _between(state: State, good: Release, now: Release) -> list[Release]:
    kept = state.releases[now.app]
    return [kept[number] for number in sorted(kept) if good.number <= number <= now.number]


def _returning(
    state: State, good: Release, now: Release, back: AppSpec, names: Collection[str]
) -> frozenset[str]:
    """The services that return with these, also those that would wait for them in a circle."""
    found = _changed_together(state, good, now, back, names)
    if state.rules < SCALES_BACK_RULES or not (circle := in_circle_with(now.spec, back, found)):
        return found
    wider = _returning(state, good, now, back, {*names, *circle})
    # The others have not failed, and may already serve with converted data.
    return wider if (at_risk(state, now, back) - found).isdisjoint(wider) else found


def _changed_together(
    state: State, good: Release, now: Release, back: AppSpec, names: Collection[str]
) -> frozenset[str]:
    specs = [with_current_secrets(state, one) for one in _between(state, good, now)]
    groups = [_changed(state, old, new) for old, new in pairwise(specs)]
    if state.rules >= SCALES_BACK_RULES:
        returning = _with_other_counts(now.spec, back).union(names)
        unchanged = set(names).difference(*groups)
        only_started = unchanged.difference(diffs.by_name(_running(back)))
        for (old, new), changed in zip(pairwise(specs), tuple(groups), strict=True):
            scaled = {
                name: change
                for name, change in counts.changes(old, new).items()
                if name in returning
                and (
                    change > 0 or name in names or not removed_work.would_repeat(state, good, name)
                )
            }
            removes = diffs.by_name(old).keys() - diffs.by_name(new).keys()
            shrinks = any(change < 0 and name not in names for name, change in scaled.items())
            at_fault = [name for name in only_started if scaled.get(name, 0) > 0]
            if removes or shrinks:  # others may have taken their place
                groups.append(changed.union(scaled))
            elif at_fault:  # the changed ones may need them to run
                groups.append(changed.union(at_fault))
        may_blame_others = unchanged and not risks_data(state, now, back)
        groups += _restarting(state, specs, unchanged) if may_blame_others else ()
    disks = state.rules >= DISKS_RULES
    for spec in (good.spec, now.spec):
        if (ties := ties_of(spec.services, disks=disks)) is not None:
            groups += [frozenset(ties.related_services(each)) for each in ties.counts]
    found = frozenset(names)
    while more := frozenset().union(*(group for group in groups if group & found)) - found:
        found |= more
    return found


def _restarting(
    state: State, specs: Sequence[AppSpec], names: set[str]
) -> Iterator[frozenset[str]]:
    """The changes that have restarted these unchanged services, each with them."""
    for old, new in pairwise(specs):
        if restarted := names.intersection(release_tasks.restarted(old, new, (), state.rules)):
            yield _changed(state, old, new) | restarted


def risks_data(state: State, now: Release, back: AppSpec) -> bool:
    """Whether a service with data has another name, image or data in *back*. It may have converted
    the data, even without becoming ready, or have written where the old one does not look."""
    return bool(at_risk(state, now, back))


def at_risk(state: State, now: Release, back: AppSpec) -> set[str]:
    """The names of those services."""
    had = {one.name: (one.task.container.image, {*data_of(one.task)}) for one in back.services}
    return {
        one.name
        for one in now.spec.services
        if state.services[ServiceKey(*now.app, one.name)].is_stateful or folders_of(one)
        if had.get(one.name) != (one.task.container.image, {*data_of(one.task)})
    }


def _with_other_counts(now: AppSpec, back: AppSpec) -> set[str]:
    """The services whose numbers may return with a failed one. Those with data that run in both
    keep added replicas: these may hold a majority or data of their own by now."""
    keep = {one.name for one in _running(back).services if one.is_stateful or folders_of(one)}
    gains = counts.changes(now, back)
    return {name for name, gain in gains.items() if gain > 0 or name not in keep}


def _changed(state: State, old: AppSpec, new: AppSpec) -> frozenset[str]:
    """The services that a release changed, apart from the number of replicas."""
    before, after = diffs.by_name(old), diffs.by_name(new)
    return frozenset(
        name for name in {**before, **after} if _differ(state, before.get(name), after.get(name))
    )


def _differ(state: State, old: ServiceSpec | None, new: ServiceSpec | None) -> bool:
    if old is None or new is None:
        return True
    return not _is_same(state, replace(old, replicas=new.replicas), new)
