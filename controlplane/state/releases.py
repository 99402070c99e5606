"""Creates releases, which change all services at once, and sets their status."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from controlplane.state import (
    blobs,
    certificates,
    claims,
    counts,
    diffs,
    environments,
    events,
    finishing,
    first_release,
    homes,
    indexes,
    last_uses,
    lent_data,
    own_copies,
    redeclared,
    release_tasks,
    replicas,
    scaling,
    service_addresses,
    tasks,
)
from controlplane.state.commands import Answer, Applied, Refused, SetReleaseStatus
from controlplane.state.drafts import changed
from controlplane.state.former_folders import has_good_contents, with_former_folders
from controlplane.state.former_revisions import (
    NOT_FROM_ZERO_RULES,
    has_been_good,
    is_off,
    last_done,
    next_rollout,
    releases_in_use,
    revisions_like,
)
from controlplane.state.predecessors import still_serving
from controlplane.state.records import Rollout
from controlplane.state.shares import carried_over, is_in_steps, step_count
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
from orb.traffic import TLS_AUTO, TLS_OFF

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


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The origin of a release that is not a new spec."""

    restores: int = 0
    automatic: bool = False
    restarts: tuple[str, ...] = ()
    """Services that get new tasks without a change."""
    is_side_effect: bool = False
    """Whether the release follows from another change, such as a new secret. A paused app stays
    paused."""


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
    old = state.apps.get(key)
    number = _next_number(state, key, spec)
    before = None if old is None else state.releases[key][old.release]
    earlier = None if before is None else before.spec
    restarts = release_tasks.restarted(earlier, spec, origin.restarts, state.rules)
    if origin.is_side_effect:
        restarts = release_tasks.without_finished(state, key, restarts)
    origin = replace(origin, restarts=restarts)
    lines, parts = diffs.of_release(earlier, spec, restarts, state.rules)
    is_cure = _may_cure(state, origin, spec, before)
    paused = None if is_cure else _paused_as_before(before, spec, origin)
    if before is not None and before.status in OPEN:
        set_status(state, stamp, before, ReleaseStatus.SUPERSEDED, f"by release {number}")
    environments.have(state, stamp, key.environment)
    going, successors = still_serving(state, key, number, spec)
    state.apps[key] = App(
        key=key,
        release=number,
        created_at=stamp.now if old is None else old.created_at,
        outgoing=tuple(going),
        origin="" if old is None else old.origin,
        successors=successors,
    )
    made = Release(
        app=key,
        number=number,
        spec=spec,
        author=stamp.author,
        at=stamp.now,
        reason=reason,
        status=ReleaseStatus.ROLLING if paused is None else ReleaseStatus.PAUSED,
        status_since=stamp.now,
        message="" if paused is None else paused.message,
        paused_by="" if paused is None else paused.paused_by,
        failed_replica=None if paused is None else paused.failed_replica,
        changes=lines,
        parts=parts if state.rules >= NAMES_PARTS_RULES else None,
        restores=origin.restores,
        automatic=origin.automatic,
    )
    blobs.put_release(state, made)
    _forget_old(state, key)
    had, hosts = claims.chosen_in(state, key), certificates.hosts_in(state, key)
    _take_effect(state, stamp, made, origin, going)
    replicas.forgive_for_retry(state, before, made)
    what = "; ".join(lines) or "nothing but the release has changed"
    told = f"release {number} of {key.app} by {stamp.author}{reason and f' ({reason})'}: {what}"
    events.record(state, stamp, "release.made", told, events.of_app(key))
    signed = certificates.told(state, hosts, certificates.hosts_in(state, key))
    notes = (*_chosen(state, key, had), *signed, *scaling.about_replicas(state, made, earlier))
    return Applied(number=number, details=(*lines, *notes, *redeclared.told(state, made, earlier)))


def _may_cure(state: State, origin: Origin, spec: AppSpec, before: Release | None) -> bool:
    """Whether a stored secret changes the service whose failure has paused the release *before*."""
    if not origin.is_side_effect or state.rules < SECRETS_CURE_RULES:
        return False
    if before is None or before.status is not ReleaseStatus.PAUSED or before.paused_by:
        return False
    failed, _, _ = (before.failed_replica or "").partition("/")
    old, new = ([one.task for one in s.services if one.name == failed] for s in (before.spec, spec))
    return old != new


def _paused_as_before(before: Release | None, spec: AppSpec, origin: Origin) -> Release | None:
    """The release *before*, if it is paused and the new one must stay paused too; else None.
    Scaling a service must not resume a rollout that a person paused."""
    if before is None or before.status is not ReleaseStatus.PAUSED or not before.message:
        return None
    stays = origin.is_side_effect or (origin == DECLARED and counts.differ_only(before.spec, spec))
    return before if stays else None


def _chosen(state: State, key: AppKey, before: Mapping[str, int]) -> Iterable[str]:
    for name, port in claims.chosen_in(state, key).items():
        if before.get(name) != port:
            yield f"{name} is published on port {port} of every node, which was free"


def current(state: State, key: AppKey) -> Release | None:
    """The current release of an existing app."""
    app = state.apps.get(key)
    return None if app is None else state.releases[key][app.release]


def set_release_status(state: State, stamp: Stamp, command: SetReleaseStatus) -> Answer:
    """Set the status of a rolling release, or mark the current one as done after all."""
    release = state.releases.get(command.app, {}).get(command.number)
    if release is None:
        return Refused(f"{command.app.app} has no release {command.number}", missing=True)
    is_current = state.apps[command.app].release == release.number
    has_come_true = release.status is ReleaseStatus.FAILED and command.status is ReleaseStatus.DONE
    if release.status is not ReleaseStatus.ROLLING and not (is_current and has_come_true):
        return Refused(f"release {release.number} is {release.status.name}, not ROLLING")
    if command.status is ReleaseStatus.ROLLING:
        return Applied(number=release.number, changed=False)
    blame = Blame(failed_replica=command.failed_replica)
    set_status(state, stamp, release, command.status, command.message, blame)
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
        if state.rules >= ENDS_STEPS_RULES:
            end_steps(state, stamp, release.app)


def roll_again(state: State, stamp: Stamp, release: Release) -> None:
    """Retry a failed or paused release; its replicas' earlier failures are cleared."""
    for name in state.services_of_app.get(release.app, ()):
        replicas.forgive(state, ServiceKey(*release.app, name))
    set_status(state, stamp, release, ReleaseStatus.ROLLING, "")


def drop(state: State, stamp: Stamp, service: Service, reason: str) -> int:
    """Delete a service and stop its tasks; returns how many."""
    held = [
        task for replica in state.replicas_in(service.key) for task in state.tasks_in(replica.key)
    ]
    told = tasks.stop_these(state, stamp, held, reason)
    tasks.note_needs(state, held, service.spec)
    homes.remember(state, service)
    indexes.drop_service(state, service)
    return told


def _forget_old(state: State, key: AppKey) -> None:
    """Drop the oldest releases, except the current one and the target of a rollback. Without
    those that are in use, completed work of an older revision could run again."""
    kept, number = state.releases[key], state.apps[key].release
    while len(kept) > RELEASES_PER_APP_MAX:
        good = last_done(state, key, number)
        needed = (number, good.number if good is not None else number)
        used = releases_in_use(state, key, good) if state.rules >= KEEPS_POLICIES_RULES else ()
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
    last_uses.note_running(state, before)
    own_copies.note(state, before)
    names = (old.key.service for old in before)
    _remove(state, stamp, made, (one for one in names if one not in wanted and one not in going))
    specs = scaling.all_in_force(state, key, (*made.spec.services, *going.values()))
    for name, one in specs.items():
        _put(state, stamp, made, one, _RESTORED if name in going else origin)
    indexes.tie(state, key)
    own_copies.pass_on(state, key, before)
    homes.leave(state, before)
    return_to_volumes(state, before)
    last_uses.correct_homes(state, before)
    own_copies.move_waiting(state, before)
    lent_data.mark_users(state, key)
    tasks.prioritise(state, key)


def _remove(state: State, stamp: Stamp, release: Release, names: Iterable[str]) -> None:
    for name in list(names):
        service = state.services[ServiceKey(*release.app, name)]
        drop(state, stamp, service, f"release {release.number} removes the service")


def _let_go(state: State, stamp: Stamp, done: Release) -> None:
    """Remove the outgoing services of a completed release."""
    app = state.apps[done.app]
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


def _put(state: State, stamp: Stamp, made: Release, spec: ServiceSpec, origin: Origin) -> None:
    key = ServiceKey(*made.app, spec.name)
    old = state.services.get(key)
    old = old and scaling.after_release(old, spec)
    restarts, finishes = spec.name in origin.restarts, finishing.may_finish(state, key, spec)
    if old is not None and old.spec == spec and not restarts:
        if any(one.tls not in {TLS_AUTO, TLS_OFF} for one in spec.ingress):
            indexes.touch_route(state, key)  # the certificate in its secret may have changed
        return
    done = () if old is None or restarts else release_tasks.that_stay(state, old, spec, made.spec)
    if old is not None and (done or old.spec.task.runs_as(spec.task)) and not restarts:
        rollout = carried_over(old, spec, stamp.now)
        service = changed(
            old,
            spec=spec,
            release=made.number,
            trace=stamp.trace,
            rollout=rollout,
            may_finish=finishes,
        )
        if done:
            service = changed(service, revision=made.number, opened=made.number)
            replicas.forgive(state, key)
        indexes.put_service(state, service_addresses.settle(state, service, made.spec))
        release_tasks.count_for(state, done, made.number)
        replicas.begin_anew(state, old, service)
    else:
        running = None if restarts else _running_revision(state, key, spec)
        has_run = old is not None and not (state.rules >= NOT_FROM_ZERO_RULES and is_off(old.spec))
        service = Service(key=key, spec=spec, release=0, revision=0, created_at=stamp.now)
        if old is not None:
            was_good = has_good_contents(state, old)
            service = with_former_folders(old, spec, state.rules, was_good=was_good)
        service = changed(
            service,
            spec=spec,
            release=made.number,
            revision=running or made.number,
            opened=running or (service.opened if has_run else 0),
            trace=stamp.trace,
            since=stamp.now,
            was_failing=replicas.are_failing(state, stamp, key),
            rollout=next_rollout(state, old, running or made.number, stamp.now),
            may_finish=finishes,
        )
        comes_back = running is not None or bool(origin.restores)
        if not has_run or (comes_back and has_been_good(state, key, spec)):
            # there is nothing to compare it with, or it was good before
            service = changed(service, rollout=replace(service.rollout, step=step_count(service)))
        indexes.put_service(state, service_addresses.settle(state, service, made.spec))
        replicas.forgive(state, key)
    if old is not None and old.spec.is_global is not spec.is_global:
        homes.change_homes(state, key)


def _running_revision(state: State, key: ServiceKey, spec: ServiceSpec) -> int | None:
    """The newest revision with the same spec and a wanted task: restoring a spec must not replace
    tasks that still run it."""
    if key not in state.services:
        return None
    same = revisions_like(state, key, spec)
    living = (
        task.revision
        for replica in state.replicas_in(key)
        for task in state.tasks_in(replica.key)
        if task.wanted and task.revision in same
    )
    return max(living, default=None)
