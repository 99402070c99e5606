"""Releases that are made from existing ones: undo, rollback and restart."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from controlplane.state import (
    changed_work,
    counts,
    diffs,
    environments,
    events,
    externals,
    failed_steps,
    indexes,
    objections,
    releases,
    removed_work,
    served_targets,
    swapped_volumes,
    untried,
)
from controlplane.state.commands import (
    Answer,
    Applied,
    Refusal,
    Refused,
    RestartServices,
    RollBack,
    UndoRelease,
)
from controlplane.state.new_revisions import Origin
from controlplane.state.new_secrets import is_down_with_new_secrets
from controlplane.state.own_commands import EndTrial
from controlplane.state.releases import Blame
from controlplane.state.restored import (
    IGNORES_NOTATION_RULES,
    good_before,
    has_failed,
    heirs_in,
    is_other_version,
    is_restored,
    target,
    target_of,
    undone_spec,
    with_later_counts,
    with_secrets_in_use,
    without_failed,
)
from controlplane.state.rollback_notes import (
    note_on_kept,
    note_on_left_out,
    note_on_stopped,
    note_on_upgraded,
    notes_on_data,
)
from controlplane.state.spared_databases import note_on_spared, runs_on, with_spared
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Release, State
from controlplane.state.undo_refusals import why_no_target
from controlplane.state.upgraded_databases import with_upgraded
from orb import trust
from orb.cluster import REASON_CHARACTERS_MAX
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.second_writers import second_writers
from orb.spec import AppSpec

NAMES_TRUST_RULES: Final = 3
"""Since these rules, a rollback says which access to nodes is no longer allowed."""


KNOWS_WAS_DONE_RULES: Final = 3
"""Since these rules, a release that was done is marked when it fails, so that its version can serve
if the rollback fails too."""

RETURNS_LATE_RULES: Final = 3
"""Since these rules, a release that has failed without a rollback can still get one."""
_MAY_FAIL: Final = frozenset({ReleaseStatus.ROLLING, ReleaseStatus.DONE})


def undo(state: State, stamp: Stamp, command: UndoRelease) -> Answer:
    """Restore the app to a kept release."""
    now = releases.current(state, command.app)
    if now is None:
        return Refused(f"there is no app {command.app.app}", missing=True)
    if command.expected_release not in {None, now.number}:
        why = f"{command.app.app} is at release {now.number}, not {command.expected_release}"
        return Refused(why, kind=Refusal.OUTDATED)
    found = target(state, command)
    if found is None:
        return Refused(why_no_target(state, now, command))
    return _restore(state, stamp, command, now, found)


def _restore(
    state: State, stamp: Stamp, command: UndoRelease, now: Release, found: Release
) -> Answer:
    complete = externals.completed(state, command.app.environment, found.spec)
    if isinstance(complete, str):
        return Refused(complete)
    found = replace(found, spec=complete)
    spec = undone_spec(state, command, found)
    names = dict.fromkeys(command.services)
    named = {name: target_of(state, command, now, name) or found for name in names}
    spec = removed_work.left_out(state, found, spec, named)
    work = tuple(removed_work.notes(state, found, spec, named))
    refused = objections.to_spec(state, command.app, spec, command.reason)
    if not refused and command.services:
        refused = _why_not_alone(spec, now, state.releases[now.app][found.number])
    is_swapped, kept = swapped_volumes.of_undo(spec, now.spec, named)
    if refused := refused or is_swapped:
        return Refused(refused)
    work = (*work, *kept)
    if spec == now.spec:
        notes = work or tuple(_note_on_secrets(now, found))
        return Applied(number=now.number, changed=False, details=notes)
    reason = command.reason or _undo_reason(command, found)
    origin = Origin(restores=found.number)
    promoted = tuple(_notes_on_promoted(state, command, now, found))
    made = releases.release(state, stamp, command.app, spec, reason, origin)
    late = externals.outdated(state, command.app.environment, spec)
    then = spec if state.rules >= IGNORES_NOTATION_RULES else found.spec
    stays = _note_on_version(state, now, replace(found, spec=then)) if command.to is None else ()
    data = notes_on_data(state, now.spec, found.spec)
    return replace(made, details=(*made.details, *work, *data, *late, *stays, *promoted))


def _why_not_alone(spec: AppSpec, now: Release, then: Release) -> str | None:
    """Why some services cannot return to *then* without the others."""
    for old, new, data in second_writers(spec, now.spec, then.spec):
        return (
            f"{old.name} would return beside {new.name}, which has taken over {data}: both would "
            f"write to it; undo the whole app with `orbctl undo {now.app.app} {then.number}`, or "
            "apply a manifest with what you want"
        )
    return None


def _undo_reason(command: UndoRelease, found: Release) -> str:
    if not command.services:
        return f"undone: back to release {found.number}"
    where = "the version before" if command.to is None else f"release {command.to}"
    return f"undone: {', '.join(command.services)} back to {where}"


def _notes_on_promoted(
    state: State, command: UndoRelease, now: Release, found: Release
) -> Iterator[str]:
    """A person who has just promoted a canary may expect a plain undo to revert that."""
    if command.to is None and not command.services:
        for name in served_targets.promoted_since(state, found, now):
            yield (
                f"warning: {name} keeps the version that has completed its steps since release "
                f"{found.number}; `orbctl undo {now.app.app} {name}` reverts it"
            )


def _note_on_secrets(now: Release, found: Release) -> Iterator[str]:
    if found.spec != now.spec:
        how = f"`orbctl undo {now.app.app} {found.number} --with-secrets`"
        yield f"only stored secrets were different, and they stay; {how} brings back the old ones"


def _note_on_version(state: State, now: Release, found: Release) -> Iterator[str]:
    """A message if an undo only changes numbers of replicas: the user may want the older
    version."""
    if counts.differ_only(now.spec, found.spec):
        others = [
            number
            for number, each in state.releases[now.app].items()
            if number < found.number
            and each.status is ReleaseStatus.DONE
            and not has_failed(state, each)
            and is_other_version(state, each, now)
        ]
        if others:
            # The done release would skip the versions that have served since.
            kept = state.releases[now.app].values()
            has_served = any(one.served for one in kept if max(others) < one.number <= found.number)
            back = f"`orbctl undo {now.app.app} {'SERVICE' if has_served else max(others)}`"
            back += " goes back from it"
            yield f"only replicas were undone, the version stays: {back}"


def roll_back(state: State, stamp: Stamp, command: RollBack) -> Answer:
    """Roll back a failed release, even one that was done, to the last good one, if any."""
    now = releases.current(state, command.app)
    if now is None:
        return Refused(f"there is no app {command.app.app}", missing=True)
    may_fail = now.status in _MAY_FAIL or may_return_late(state, now, command)
    if now.number != command.number or not may_fail:
        return Refused(f"release {now.number} is {now.status.name}")
    blame = Blame(failed_replica=command.failed_replica)
    if now.automatic and is_restored(state, now, command.service):
        why = f"going back has failed too: {command.cause}{note_on_left_out(state, now)}"
        releases.set_status(state, stamp, now, ReleaseStatus.PAUSED, why, blame)
        return Applied(number=now.number)
    way = _way_back(state, now, command)
    refused = None if way is None else _objection_to(state, way)
    is_down = way is None and is_down_with_new_secrets(state, now, command.service)
    why = command.cause
    if way is None:
        good = last_good(state, now, command.service)
        why += "" if is_down else note_on_upgraded(state, good, now)
    elif refused:
        why += f"; no way back to {way.good.number}: {refused}"
    else:
        why += note_on_stopped(state, way.good, way.spec)
        why += removed_work.note_of_rollback(state, way.good, way.spec)
    status = ReleaseStatus.PAUSED if is_down else ReleaseStatus.FAILED
    if now.status is ReleaseStatus.DONE and state.rules >= KNOWS_WAS_DONE_RULES:
        now = replace(now, was_done=True)
    releases.set_status(state, stamp, now, status, why, blame)
    if way is None or refused:
        failed_steps.note_cause(state, now, command.service)
        return Applied(number=now.number)
    origin = Origin(restores=way.good.number, automatic=True)
    return releases.release(state, stamp, now.app, way.spec, way.reason, origin)


def may_return_late(state: State, now: Release, command: RollBack) -> bool:
    """Whether a release that has failed without a rollback has one for this service."""
    if state.rules < RETURNS_LATE_RULES or now.status is not ReleaseStatus.FAILED:
        return False
    if now.automatic or now.was_done or is_restored(state, now, command.service):
        return False
    way = _way_back(state, now, command)
    return way is not None and not _objection_to(state, way)


def after_rollback(state: State, now: Release, command: RollBack) -> AppSpec:
    """The app that the rollback would leave."""
    way = _way_back(state, now, command)
    return now.spec if way is None else way.spec


class _WayBack(NamedTuple):
    good: Release
    spec: AppSpec
    reason: str
    objection: str


def _objection_to(state: State, way: _WayBack) -> str | None:
    return way.objection or _objection_to_return(state, way.good, way.spec)


def last_good(state: State, now: Release, name: str = "") -> Release | None:
    """The release to which a failure of the service *name* in *now* returns."""
    was_done = now.status is ReleaseStatus.DONE  # if it was done, its version is at fault
    first = counts.introduced_by(state, now) if was_done else now
    scaled = None if was_done else served_targets.before_scaling(state, now, name)
    return scaled or served_targets.after_failure(state, first, name) or good_before(state, first)


def _way_back(state: State, now: Release, command: RollBack) -> _WayBack | None:
    """The app after the rollback; None without an earlier good release."""
    good = last_good(state, now, command.service)
    if good is None or good.spec == now.spec or changed_work.is_all_of(state, good):
        return None
    spec, who = with_later_counts(state, good, now, command.service), ""
    but = "" if spec == good.spec else ", with the replicas that were asked for since"
    spec = removed_work.left_off(state, good, now, spec)
    if command.service:
        part = without_failed(state, good, now, spec, command.service)
        is_enough = not diffs.same(part, spec) and not heirs_in(state, part, now.spec, spec)
        is_enough = is_enough and not swapped_volumes.moves_staying(part, now.spec, spec)
        if is_enough and not _objection_to_return(state, good, part):
            spec, who = part, f"{command.service} "
    spec, spared = _sparing(state, now, good, spec, command)
    spec, upgraded = _keeping_upgrades(state, now, good, spec, command)
    objection = swapped_volumes.of_upgraded(spec, now.spec, command.upgraded)
    spec = removed_work.left_out(state, good, spec)
    if state.rules >= externals.KEEPS_SECRETS_RULES:
        spec = externals.as_stored(state, now.app.environment, spec)
        if state.rules >= externals.KEEPS_RESTORED_RULES:
            spec = externals.with_unchanged(spec, good.spec, now.spec)
        if spec == now.spec:
            return None
    why = f"{who}rolled back to {good.number}{but}{spared}: release {now.number} had failed"
    why += upgraded
    if state.rules >= NAMES_TRUST_RULES:
        why += _no_longer_allowed(state, now.app.environment, spec)
    return _WayBack(good, spec, why, objection)


def _sparing(
    state: State, now: Release, good: Release, spec: AppSpec, command: RollBack
) -> tuple[AppSpec, str]:
    """*spec* with the databases that the rollback can spare, and a note on them."""
    spared = with_spared(now.spec, spec, command)
    if spared is None or _objection_to_return(state, good, spared):
        return spec, ""
    if runs_on(state, now, good, spared):
        return spec, ""
    return spared, note_on_spared(spared, spec, command)


def _keeping_upgrades(
    state: State, now: Release, good: Release, spec: AppSpec, command: RollBack
) -> tuple[AppSpec, str]:
    """*spec* with the databases that keep their new version, and a note on them."""
    kept = with_upgraded(now.spec, spec, command.upgraded)
    if kept is spec:
        return spec, ""
    if refused := _objection_to_return(state, good, kept):
        return spec, f"; the new version of {', '.join(command.upgraded)} cannot stay: {refused}"
    return kept, note_on_kept(command.upgraded)


def _no_longer_allowed(state: State, environment: str, spec: AppSpec) -> str:
    """A note on access to nodes that the environment no longer allows. The earlier version gets it
    all the same, because it is the one that serves; only new releases are refused."""
    allowed = environments.allowed(state, environment)
    found = [need for need in trust.needs(spec) if need.trust not in allowed]
    if not found:
        return ""
    more = f" and {len(found) - 1} more" if found[1:] else ""
    return f"; {found[0].service} has `{found[0].key}`{more}, which {environment} no longer allows"


def _objection_to_return(state: State, good: Release, spec: AppSpec) -> str | None:
    """Why the app cannot return to *good*, for example because a stored secret was removed since,
    without which its tasks would never start."""
    complete = externals.completed(state, good.app.environment, spec)
    if isinstance(complete, str):
        return complete
    return objections.to_spec(state, good.app, spec, "")


def end_trial(state: State, stamp: Stamp, command: EndTrial) -> Answer:
    """Accept an untried version, or undo it with those that were released untried along with it.
    Other services stay: they may have served with their new versions for days."""
    service = state.services.get(command.service)
    now = releases.current(state, command.service.owner)
    if service is None or now is None or not service.untried_after:
        return Refused(f"{command.service.service} has no untried version")
    if now.number != command.release:
        why = f"{now.app.app} is at release {now.number}, not {command.release}"
        return Refused(why, kind=Refusal.OUTDATED)
    ending = untried.untried_with(state, service) if command.failure else [service]
    for one in ending:
        indexes.put_service(state, replace(one, untried_after=0))
    if not command.failure:
        return Applied(number=now.number)
    names, to = tuple(one.key.service for one in ending), service.untried_after
    why = f"its untried version has failed: {command.failure}"
    reason = f"{', '.join(names)} rolled back to {to}: {why}"[:REASON_CHARACTERS_MAX]
    back = UndoRelease(app=now.app, to=to, services=names, reason=reason)
    found = with_secrets_in_use(state, now, to, names)
    made = _restore(state, stamp, back, now, found) if found else Refused("it is no longer kept")
    if isinstance(made, Applied):
        return replace(made, changed=True)
    told = f"{service.key.service} of {now.app.app}: {why}; no way back to {to}: {made.why}"
    events.record(state, stamp, "release.failed", told, events.of_app(now.app))
    return Applied(number=now.number)


def restart(state: State, stamp: Stamp, command: RestartServices) -> Answer:
    """Create a release with the same spec that replaces the tasks of its services."""
    now = releases.current(state, command.app)
    if now is None:
        return Refused(f"there is no app {command.app.app}", missing=True)
    known = diffs.by_name(now.spec)
    unknown = [name for name in command.services if name not in known]
    if unknown and (key := ServiceKey(*command.app, unknown[0])) in state.services:
        return Refused(objections.to_outgoing(key))
    if unknown:
        return Refused(f"{command.app.app} has no service {unknown[0]}", missing=True)
    refused = objections.to_spec(state, command.app, now.spec, command.reason)
    if refused:
        return Refused(refused)
    names = tuple(dict.fromkeys(command.services)) or tuple(
        name for name, spec in known.items() if not spec.is_job
    )
    reason = command.reason or "restarted"
    return releases.release(state, stamp, command.app, now.spec, reason, Origin(restarts=names))
