"""The progress of a rollout: pause, resume and promotion by people, and its steps."""

from dataclasses import replace
from typing import Final

from controlplane.state import (
    events,
    indexes,
    last_uses,
    releases,
    tasks,
    unused_folders,
)
from controlplane.state.commands import (
    AdvanceRollout,
    Answer,
    Applied,
    Refusal,
    Refused,
    Steering,
    SteerRollout,
)
from controlplane.state.former_revisions import PAUSES_SERVICES_RULES
from controlplane.state.own_commands import MarkAnswered, RemovePredecessors
from controlplane.state.releases import Blame
from controlplane.state.shares import is_in_steps, share_of, step_count, weight_of
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Release, Service, State
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus

ACTUAL_SHARE_RULES: Final = 3
"""Since these rules, the event of a step has the actual share of requests, not the declared one."""


def steer(state: State, stamp: Stamp, command: SteerRollout) -> Answer:
    """Pause, resume or promote a rollout."""
    now = releases.current(state, command.app)
    if now is None:
        return Refused(f"there is no app {command.app.app}", missing=True)
    if command.expected_release not in {None, now.number}:
        why = f"{command.app.app} is at release {now.number}, not {command.expected_release}"
        return Refused(why, kind=Refusal.OUTDATED)
    match command.wish:
        case Steering.PAUSE:
            return _pause(state, stamp, now)
        case Steering.RESUME:
            return _resume(state, stamp, now)
        case Steering.PROMOTE | Steering.FINISH:
            return _promote(state, stamp, now, whole=command.wish is Steering.FINISH)


def _pause(state: State, stamp: Stamp, now: Release) -> Answer:
    """Pause all services. A failure only pauses the services that fail."""
    by, is_paused = stamp.author, now.status is ReleaseStatus.PAUSED
    if is_paused and (now.paused_by or state.rules < PAUSES_SERVICES_RULES):
        return Applied(number=now.number, changed=False)
    if not is_paused and now.status is not ReleaseStatus.ROLLING:
        return Refused(_not_rolling(now))
    blame = Blame(paused_by=by, failed_replica=now.failed_replica or "")
    why = f"by {by}, after {now.message}" if is_paused else f"by {by}"
    releases.set_status(state, stamp, now, ReleaseStatus.PAUSED, why, blame)
    return Applied(number=now.number)


def keep_pauses_whole(state: State) -> None:
    """Under former rules, a failure paused all services. A pause that names no failed replica
    still does, so an upgrade starts no update that was held, such as a migration."""
    for key, app in state.apps.items():
        now = state.releases[key][app.release]
        is_by_failure = now.failed_replica and not (now.paused_by or now.automatic)
        if now.status is ReleaseStatus.PAUSED and is_by_failure and len(now.spec.services) > 1:
            state.releases[key][now.number] = replace(now, failed_replica="")


def _resume(state: State, stamp: Stamp, now: Release) -> Answer:
    if now.status is ReleaseStatus.ROLLING:
        return Applied(number=now.number, changed=False)
    if now.status not in {ReleaseStatus.PAUSED, ReleaseStatus.FAILED}:
        return Refused(_not_rolling(now))
    releases.roll_again(state, stamp, now)
    return Applied(number=now.number)


def _promote(state: State, stamp: Stamp, now: Release, *, whole: bool) -> Answer:
    if now.status is not ReleaseStatus.ROLLING:
        return Refused(_not_rolling(now))
    keys = [ServiceKey(*now.app, name) for name in state.services_of_app.get(now.app, ())]
    waiting = [state.services[key] for key in keys if is_in_steps(state.services[key])]
    if not waiting:
        return Refused(f"no service of {now.app.app} is at a step of its rollout")
    seen = [service for service in waiting if whole or service.rollout.reached_at is not None]
    if not seen:
        names = ", ".join(service.key.service for service in waiting)
        return Refused(
            f"the new tasks of {names} do not all serve yet: nobody can say they are good"
        )
    for service in seen:
        steps = step_count(service)
        approved = steps if whole else min(steps, service.rollout.step + 1)
        rollout = replace(service.rollout, approved=approved)
        indexes.put_service(state, replace(service, rollout=rollout))
    names = ", ".join(service.key.service for service in seen)
    told = f"release {now.number} of {now.app.app} is promoted by {stamp.author}: {names}"
    events.record(state, stamp, "release.promoted", told, events.of_app(now.app))
    return Applied(number=now.number, details=tuple(s.key.service for s in seen))


def _not_rolling(now: Release) -> str:
    name, word = f"release {now.number} of {now.app.app}", now.status.name.lower()
    if now.status is ReleaseStatus.PAUSED:
        return f"{name} is paused: `orbctl rollout resume {now.app.app}` goes on with it"
    return f"{name} is {word}: nothing of it is under way"


def advance(state: State, stamp: Stamp, command: AdvanceRollout) -> Answer:
    """Mark a step of a service as reached, or start the next."""
    service = state.services.get(command.service)
    if service is None:
        return Refused(f"there is no service {command.service.service}", missing=True)
    old = service.rollout
    if service.revision != command.revision or not is_in_steps(service):
        return Refused(f"{service.key.service} is at revision {service.revision}, or has no steps")
    if command.reached:
        if command.step != old.step or old.reached_at is not None:
            return Refused(f"{service.key.service} has reached step {old.step} already")
        rollout = replace(old, reached_at=stamp.now)
    else:
        is_next = command.step == old.step + 1 and old.reached_at is not None
        if not is_next:
            return Refused(f"{service.key.service} is at step {old.step}, and it is not over")
        unjudged = (*old.unjudged, command.step) if command.lacked_requests else old.unjudged
        rollout = replace(old, step=command.step, began_at=stamp.now, reached_at=None)
        rollout = replace(rollout, judged=command.judged, unjudged=unjudged)
    changed = replace(service, rollout=rollout)
    indexes.put_service(state, changed)
    _record_step(state, stamp, changed, command)
    return Applied(number=command.step)


def mark_answered(state: State, command: MarkAnswered) -> Answer:
    """Record which revision answers requests during a rollout."""
    service = state.services.get(command.service)
    if service is None:
        return Refused(f"there is no service {command.service.service}", missing=True)
    if service.revision != command.revision:
        return Refused(f"{service.key.service} is at revision {service.revision}")
    if service.rollout.answered_by in {command.by, service.revision}:
        return Applied(changed=False)
    rollout = replace(service.rollout, answered_by=command.by)
    indexes.put_service(state, replace(service, rollout=rollout))
    return Applied(number=1)


def remove_predecessors(state: State, stamp: Stamp, command: RemovePredecessors) -> Answer:
    """Remove outgoing services, so that their successors get their data."""
    app, names = state.apps.get(command.app), dict.fromkeys(command.names)
    if app is None or app.release != command.release or not names.keys() <= app.successors.keys():
        return Refused(f"release {command.release} is not waiting to remove {', '.join(names)}")
    services = [state.services[ServiceKey(*app.key, name)] for name in names]
    last_uses.note_running(state, services)
    idle = tasks.idle_among(state, services)
    for service in services:
        unused_folders.note_removed(state, service)
        releases.drop(state, stamp, service, f"release {app.release} removes the service", idle)
    outgoing = tuple(name for name in app.outgoing if name not in names)
    successors = {old: new for old, new in app.successors.items() if old not in names}
    state.apps[app.key] = replace(app, outgoing=outgoing, successors=successors)
    indexes.tie(state, app.key)
    tasks.prioritise(state, app.key)
    return Applied(number=len(names), changed=bool(names))


def _record_step(state: State, stamp: Stamp, service: Service, command: AdvanceRollout) -> None:
    name, count = service.key.service, step_count(service)
    about = replace(events.of_app(service.key.owner), service=name)
    if command.reached:
        is_true = state.rules >= ACTUAL_SHARE_RULES
        share = f"{share_of(state, service) if is_true else weight_of(service)} % of the requests"
        told = f"{name}: the new version gets {share} (step {command.step + 1} of {count})"
    else:
        told = f"{name}: step {command.step} of {count} is good: {command.judged}"
    events.record(state, stamp, "rollout.step", told, about)
