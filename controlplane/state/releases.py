"""Creates releases, which change all services at once, and sets their status."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from controlplane.state import (
    blobs,
    certificate_notes,
    changed_work,
    claims,
    counts,
    diffs,
    empty_homes,
    environments,
    events,
    externals,
    failed_steps,
    first_release,
    former_homes,
    homes,
    indexes,
    last_uses,
    left_folders,
    lent_data,
    moved_folders,
    new_folders,
    own_copies,
    redeclared,
    release_tasks,
    removed_nodes,
    removed_work,
    renamed_folders,
    replicas,
    same_folders,
    scaling,
    service_addresses,
    tasks,
    unproven,
    untried,
    unused_folders,
)
from controlplane.state.commands import Answer, Applied, Refused, SetReleaseStatus
from controlplane.state.drafts import changed
from controlplane.state.former_revisions import (
    last_done,
    releases_in_use,
)
from controlplane.state.left_room import left_room
from controlplane.state.new_revisions import Origin, put
from controlplane.state.predecessors import still_serving
from controlplane.state.records import Rollout
from controlplane.state.shares import is_in_steps, step_count
from controlplane.state.stamp import Stamp
from controlplane.state.tables import (
    RELEASES_PER_APP_MAX,
    App,
    Release,
    Service,
    State,
)
from controlplane.state.used_volumes import return_to_volumes
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, ServiceSpec

NAMES_PARTS_RULES: Final = 3
"""Since these rules, a release names its changed parts."""
OPEN: Final = frozenset({ReleaseStatus.ROLLING, ReleaseStatus.PAUSED})
"""The statuses of an unfinished release."""

SECRETS_CURE_RULES: Final = 3
"""Since these rules, a new stored secret continues a release that its service has paused by a
failure."""
ENDS_STEPS_RULES: Final = 3
"""Since these rules, the steps of all services end when their release is done."""
KEEPS_POLICIES_RULES: Final = 3
"""Since these rules, a release is dropped last while it has the policy of a revision in use."""


class Blame(NamedTuple):
    """The person who paused a release, or the cause of its failure."""

    paused_by: str = ""
    failed_replica: str | None = None
    """As in `Release`. None if only the message says it."""


NOBODY: Final = Blame()
DECLARED: Final = Origin()
_RESTORED: Final = Origin(restores=1)
"""For services that keep an earlier spec."""


def release(
    state: State,
    stamp: Stamp,
    key: AppKey,
    spec: AppSpec,
    reason: str,
    origin: Origin = DECLARED,
) -> Applied:
    """Create a release, which changes all services at once. The caller has made all checks."""
    unproven.note_served(state, stamp.now, None if origin.automatic else current(state, key))
    old, number, before = state.apps.get(key), _next_number(state, key, spec), current(state, key)
    earlier = None if before is None else before.spec
    restarts = release_tasks.restarted(earlier, spec, origin.restarts, state.rules)
    if origin.is_side_effect:
        restarts = release_tasks.without_finished(state, key, restarts)
    origin = replace(origin, restarts=restarts)
    lines, parts = diffs.of_release(earlier, spec, restarts, state.rules)
    held = None if before is None else _held_as_before(state, before, spec, origin)
    if before is not None and before.status in OPEN:
        set_status(state, stamp, before, ReleaseStatus.SUPERSEDED, f"by release {number}")
    elif before is not None and held is None and not origin.automatic:
        failed_steps.observe_again(state, stamp, before)
    environments.have(state, stamp, key.environment)
    going, successors = still_serving(state, key, number, spec)
    app = old or App(key=key, release=number, created_at=stamp.now)
    room = left_room(state, before, last_done(state, key, number), spec)
    app = replace(app, release=number, outgoing=tuple(going), successors=successors, left_room=room)
    indexes.put_app(state, app)
    made = Release(
        app=key,
        number=number,
        spec=spec,
        author=stamp.author,
        at=stamp.now,
        reason=reason,
        status=ReleaseStatus.ROLLING if held is None else held.status,
        status_since=stamp.now,
        message="" if held is None else held.message,
        paused_by="" if held is None else held.paused_by,
        failed_replica=None if held is None else held.failed_replica,
        changes=lines,
        parts=parts if state.rules >= NAMES_PARTS_RULES else None,
        restores=origin.restores,
        automatic=origin.automatic,
    )
    blobs.put_release(state, made)
    _forget_old(state, key)
    had, hosts = claims.chosen_in(state, key), certificate_notes.signed_for(state, key)
    copies = tuple(new_folders.of_renamed(state, key, spec))
    _take_effect(state, stamp, made, origin, going)
    replicas.forgive_for_retry(state, before, made)
    _announce(state, stamp, made)
    signed = certificate_notes.told(state, hosts, certificate_notes.signed_for(state, key))
    notes = (*_chosen(state, key, had), *signed, *scaling.about_replicas(state, made, earlier))
    warnings = (*redeclared.told(state, made, earlier), *failed_steps.notes(state, made))
    warnings += tuple(unproven.warnings(state, made, earlier))
    return Applied(number=number, details=(*lines, *notes, *warnings, *copies))


def _announce(state: State, stamp: Stamp, made: Release) -> None:
    what = "; ".join(made.changes) or "nothing but the release has changed"
    by = f"{stamp.author}{made.reason and f' ({made.reason})'}"
    told = f"release {made.number} of {made.app.app} by {by}: {what}"
    events.record(state, stamp, "release.made", told, events.of_app(made.app))


def _may_cure(state: State, origin: Origin, spec: AppSpec, before: Release) -> bool:
    """Whether a stored secret changes the service whose failure has paused the release *before*."""
    if not origin.is_side_effect or state.rules < SECRETS_CURE_RULES:
        return False
    if before.status is not ReleaseStatus.PAUSED or before.paused_by:
        return False
    # A pause from before an upgrade names the replica only in its message.
    failed = (before.failed_replica or first_release.failed_replica(before.message)).split("/")[0]
    old, new = ([one.task for one in s.services if one.name == failed] for s in (before.spec, spec))
    return old != new and not _is_new_version(state, before, spec, failed)


def _is_new_version(state: State, before: Release, spec: AppSpec, name: str) -> bool:
    """Whether the last good version of a service uses the changed secret too, and differs in more
    than stored secrets. The failure is then probably that of the version, and would come again."""
    good = last_done(state, before.app, before.number)
    if good is None or (former := diffs.by_name(good.spec).get(name)) is None:
        return False
    if (service := state.services.get(ServiceKey(*before.app, name))) is not None:
        held = (state.tasks_in(replica.key) for replica in state.replicas_in(service.key))
        running = (task.revision for tasks in held for task in tasks if task.wanted)
        older = {revision for revision in running if revision != service.revision}
        if older and not any(state.specs[service.key, one].runs_as(former.task) for one in older):
            # It may have got a good version in a release that another service has failed.
            former = replace(former, task=state.specs[service.key, min(older)])
    had, has = (externals.with_stored_of(one, former).task for one in (before.spec, spec))
    return had != has and not has.runs_as(diffs.by_name(spec)[name].task)


def _held_as_before(state: State, before: Release, spec: AppSpec, origin: Origin) -> Release | None:
    """The release *before*, if it is paused or has failed, and the new one must be so too; else
    None. Scaling a service must not resume a rollout that a person or a gate has stopped."""
    if origin == DECLARED and failed_steps.stays_failed(state, before, spec):
        return before
    if before.status is not ReleaseStatus.PAUSED or not before.message:
        return None
    if _may_cure(state, origin, spec, before):
        return None
    stays = origin.is_side_effect or (origin == DECLARED and counts.differ_only(before.spec, spec))
    return before if stays else None


def _chosen(state: State, key: AppKey, before: Mapping[tuple[str, str], int]) -> Iterable[str]:
    had = {(service, number) for (service, _), number in before.items()}
    for (service, port), number in claims.chosen_in(state, key).items():
        if before.get((service, port)) != number:
            is_kept = state.rules >= claims.FOLLOWS_TARGET_RULES and (service, number) in had
            how = "as the former one" if is_kept else "which was free"
            yield f"port {port} of {service} is published on port {number} of every node, {how}"


def current(state: State, key: AppKey) -> Release | None:
    """The current release of an existing app."""
    app = state.apps.get(key)
    return None if app is None else state.releases[key][app.release]


def set_release_status(state: State, stamp: Stamp, command: SetReleaseStatus) -> Answer:
    """Set the status of a rolling release, or revise that of the current one if it has failed."""
    release = state.releases.get(command.app, {}).get(command.number)
    if release is None:
        return Refused(f"{command.app.app} has no release {command.number}", missing=True)
    is_current = state.apps[command.app].release == release.number
    is_revised = command.status is ReleaseStatus.DONE or bool(command.in_steps)
    may_change = is_current and release.status is ReleaseStatus.FAILED and is_revised
    if release.status is not ReleaseStatus.ROLLING and not may_change:
        return Refused(f"release {release.number} is {release.status.name}, not ROLLING")
    if command.status is ReleaseStatus.ROLLING:
        return Applied(number=release.number, changed=False)
    blame = Blame(failed_replica=command.failed_replica)
    set_status(state, stamp, release, command.status, command.message, blame)
    if command.status is release.status:  # a late rollback counts from the first failure
        kept = state.releases[release.app]
        kept[release.number] = replace(kept[release.number], status_since=release.status_since)
    failed_steps.note_cause(state, release, command.in_steps)
    return Applied(number=release.number)


def set_status(
    state: State,
    stamp: Stamp,
    release: Release,
    status: ReleaseStatus,
    message: str,
    blame: Blame = NOBODY,
) -> None:
    """Store the status and an event for people."""
    after = changed(
        release,
        status=status,
        status_since=stamp.now,
        message=message,
        paused_by=blame.paused_by,
        failed_replica=blame.failed_replica,
    )
    after = first_release.release(after)
    state.releases[release.app][release.number] = after
    word = status.name.lower()
    verb = "has" if status is ReleaseStatus.FAILED else "is"
    names_who = after.paused_by or status is ReleaseStatus.SUPERSEDED
    between = "" if not message else " " if names_who else ": "
    told = f"release {release.number} of {release.app.app} {verb} {word}{between}{message}"
    events.record(state, stamp, f"release.{word}", told, events.of_app(release.app))
    if status is ReleaseStatus.DONE:
        _let_go(state, stamp, release)
        moved_folders.settle(state, release.app)
        untried.mark(state, release)
        if state.rules >= ENDS_STEPS_RULES:
            end_steps(state, stamp, release.app)


def roll_again(state: State, stamp: Stamp, release: Release) -> None:
    """Retry a failed or paused release; its replicas' earlier failures are cleared."""
    for name in state.services_of_app.get(release.app, ()):
        replicas.forgive(state, ServiceKey(*release.app, name))
    failed_steps.observe_again(state, stamp, release)
    set_status(state, stamp, release, ReleaseStatus.ROLLING, "")


def drop(
    state: State, stamp: Stamp, service: Service, reason: str, idle: Mapping[str, ServiceSpec]
) -> int:
    """Delete a service and stop its tasks; returns how many. *idle* is `tasks.idle_among` all that
    are deleted together."""
    held = [
        task for replica in state.replicas_in(service.key) for task in state.tasks_in(replica.key)
    ]
    told = tasks.stop_these(state, stamp, held, reason)
    tasks.note_removal(state, held, service, idle)
    homes.remember(state, service)
    service_addresses.remember(state, service)
    indexes.drop_service(state, service)
    return told


def _forget_old(state: State, key: AppKey) -> None:
    """Drop the oldest releases, except the current one and the target of a rollback. Without
    those that are in use, completed work of an older revision could run again."""
    kept, number = state.releases[key], state.apps[key].release
    while len(kept) > RELEASES_PER_APP_MAX:
        good = last_done(state, key, number)
        needed = (number, good.number if good is not None else number)
        used = untried.ways_back(state, key)
        if state.rules >= KEEPS_POLICIES_RULES:
            used |= releases_in_use(state, key, good) | changed_work.first_notes(state, good)
            used |= counts.last_other_change(state, good) | externals.last_undo(state, key)
        _, oldest = min((each in used, each) for each in kept if each not in needed)
        blobs.drop_release(state, kept[oldest])


def _next_number(state: State, key: AppKey, spec: AppSpec) -> int:
    """The next number; for an app that was deleted, above the revisions of its old tasks."""
    app = state.apps.get(key)
    used = [app.release if app is not None else 0]
    for service in spec.services:
        used.extend(state.revisions_of_service.get(ServiceKey(*key, service.name), ()))
    return max(used) + 1


def _take_effect(
    state: State, stamp: Stamp, made: Release, origin: Origin, going: Mapping[str, ServiceSpec]
) -> None:
    key, wanted = made.app, diffs.by_name(made.spec)
    before = [state.services[ServiceKey(*key, n)] for n in state.services_of_app.get(key, ())]
    completed = changed_work.completed(state, before)
    last_uses.note_running(state, before)
    own_copies.note(state, before)
    awaited = removed_nodes.volumes_awaited(state, (s for s in before if s.spec.name not in wanted))
    heirs = [n for n in wanted if origin.automatic or ServiceKey(*key, n) not in state.services]
    names = (old.key.service for old in before)
    renamed = [one.record for one in renamed_folders.found(state, key, made.spec)]
    _remove(state, stamp, made, (one for one in names if one not in wanted and one not in going))
    specs = scaling.all_in_force(state, key, (*made.spec.services, *going.values()))
    if state.apps[key].created_at != stamp.now:
        keys = (ServiceKey(*key, name) for name in specs)
        left_folders.forget_late(state, (one for one in keys if one not in state.services))
    left_folders.store(state, renamed)
    tasks.note_return(state, specs.values(), key)
    for name, one in specs.items():
        put(state, stamp, made, one, _RESTORED if name in going else origin)
    indexes.tie(state, key)
    changed_work.remember(state, made, completed)
    unused_folders.note_changed(state, key, before)
    last_uses.drop_empty_homes(state, before)
    stays = same_folders.found(state, before, made.spec)
    own_copies.pass_on(state, key, before)
    homes.leave(state, before)
    return_to_volumes(state, before)
    last_uses.correct_homes(state, before)
    own_copies.move_waiting(state, before)
    empty_homes.correct(state, key)
    same_folders.keep(state, stays)
    for old in before:
        former_homes.restore(state, old.key)
    awaited = removed_nodes.volumes_away(state) if origin.automatic else awaited
    removed_nodes.wait_for(state, (state.services[ServiceKey(*key, n)] for n in heirs), awaited)
    lent_data.mark_users(state, key)
    tasks.prioritise(state, key)


def _remove(state: State, stamp: Stamp, release: Release, names: Iterable[str]) -> None:
    keys = [ServiceKey(*release.app, name) for name in names]
    idle = tasks.idle_among(state, (state.services[key] for key in keys))
    for key in keys:
        service = state.services[key]
        removed_work.remember(state, release.number, service)
        unused_folders.note_removed(state, service)
        drop(state, stamp, service, f"release {release.number} removes the service", idle)


def _let_go(state: State, stamp: Stamp, done: Release) -> None:
    """Remove the outgoing services of a completed release."""
    app = state.apps[done.app]
    if app.release == done.number and app.left_room:
        app = state.apps[done.app] = replace(app, left_room={})
    if app.release == done.number and app.outgoing:
        _remove(state, stamp, done, app.outgoing)
        state.apps[done.app] = replace(app, outgoing=(), successors={})
        indexes.tie(state, done.app)
        tasks.prioritise(state, done.app)


def end_steps(state: State, stamp: Stamp, key: AppKey) -> None:
    """End the steps of an app's services if its current release is done. A failed release may be
    done during a step, and no older version may return after that."""
    release = current(state, key)
    if release is None or release.status is not ReleaseStatus.DONE:
        return
    for name in state.services_of_app.get(key, ()):
        service = state.services[ServiceKey(*key, name)]
        if is_in_steps(service):
            ended = Rollout(step=step_count(service), began_at=stamp.now)
            indexes.put_service(state, replace(service, rollout=ended))
