"""Apps and their releases: a change of all services in one atomic step."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import (
    blobs,
    certificates,
    diffs,
    environments,
    events,
    externals,
    finishing,
    indexes,
    left_folders,
    objections,
    own_copies,
    record_limits,
    releases,
    replicas,
    room,
    scaling,
    tasks,
    unused_folders,
    written_volumes,
)
from controlplane.state.commands import (
    Answer,
    Applied,
    ApplyApp,
    DeleteApp,
    OpenService,
    Refusal,
    Refused,
    ScaleService,
)
from controlplane.state.former_revisions import (
    CLOSES_AGAIN_RULES,
    in_last_done,
    is_outgoing,
    retained_revision,
)
from controlplane.state.rollback_notes import warnings_of_scale
from controlplane.state.shares import is_in_steps, step_count
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Release, Service, State
from orb.cluster import REASON_CHARACTERS_MAX
from orb.contents import digest_of
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import REPLICAS_MAX, AppSpec

NAMES_SHARED_ADDRESSES_RULES: Final = 3
"""Since these rules, `scale` warns of replicas with the same fixed address."""
NAMES_SKIPPED_STEPS_RULES: Final = 3
"""Since these rules, scaling to 0 warns if it ends the steps of a canary."""

OPENING_BEGINS_RULES: Final = 3
"""Since these rules, the deadline of a revision counts from its opening. The task for whose stop it
has waited may be deleted by then."""


def apply_app(state: State, stamp: Stamp, command: ApplyApp) -> Answer:
    """Create or update the app in one release, or do nothing if it already matches the spec."""
    answer = _applied(state, stamp, command)
    app = state.apps.get(AppKey(command.environment, command.spec.name))
    if isinstance(answer, Applied) and app is not None:
        certificates.retry_sooner(state, app.key)
        if command.origin:
            state.apps[app.key] = replace(app, origin=command.origin)
    return answer


def _applied(state: State, stamp: Stamp, command: ApplyApp) -> Answer:
    key = AppKey(command.environment, command.spec.name)
    spec = externals.resolved(state, command.environment, command.spec)
    if isinstance(spec, str):
        return Refused(spec)
    refused = objections.to_spec(state, key, spec, command.reason)
    if refused:
        return Refused(refused)
    app = state.apps.get(key)
    number = app.release if app is not None else 0
    if command.expected_release not in {None, number}:
        why = f"{key.app} is at release {number}, not {command.expected_release}"
        return Refused(why, kind=Refusal.OUTDATED)
    if app is not None and diffs.same(state.releases[key][number].spec, spec):
        return _unchanged(state, stamp, state.releases[key][number])
    if app is not None and diffs.means_the_same(state.releases[key][number].spec, spec):
        return _written_out(state, stamp, state.releases[key][number], spec)
    contents = {digest_of(content): content for content in command.contents}
    contents = {digest: contents[digest] for digest in blobs.of_app(spec) if digest in contents}
    refused = objections.to_contents(state, key, spec, contents)
    if refused:
        return Refused(refused)
    room.keep(state, contents, used=blobs.of_app(spec))
    return releases.release(state, stamp, key, spec, command.reason)


def _unchanged(state: State, stamp: Stamp, release: Release) -> Applied:
    """Handle an unchanged spec: no new release, but a failed or paused one is retried, and stopped
    replicas of a good one start again."""
    if release.status not in {ReleaseStatus.FAILED, ReleaseStatus.PAUSED}:
        services = [state.services[key] for key in _services_of(state, release)]
        started = [each.key.service for each in services if replicas.start_stopped(state, each)]
        lines = tuple(f"{name} had stopped, and is started again" for name in started)
        return Applied(number=release.number, changed=bool(started), details=lines)
    had = "had failed" if release.status is ReleaseStatus.FAILED else "was paused"
    releases.roll_again(state, stamp, release)
    return Applied(number=release.number, details=(f"it {had}, and is tried again",))


def _services_of(state: State, release: Release) -> Iterator[ServiceKey]:
    """The services of a completed release, by name; none while it still changes the app."""
    if release.status is ReleaseStatus.DONE:
        for name in sorted(state.services_of_app.get(release.app, ())):
            yield ServiceKey(*release.app, name)


def _written_out(state: State, stamp: Stamp, release: Release, spec: AppSpec) -> Answer:
    """Store an equivalent but more explicit spec in the current release; no task is replaced."""
    lines = diffs.changes(release.spec, spec)
    blobs.put_release(state, replace(release, spec=spec))
    specs = scaling.all_in_force(state, release.app, spec.services)
    for one in spec.services:
        service = state.services[ServiceKey(*release.app, one.name)]
        now = replace(
            service,
            spec=specs[one.name],
            may_finish=finishing.may_finish(state, service.key, one),
        )
        if now != service:
            indexes.put_service(state, now)
    answer = _unchanged(state, stamp, state.releases[release.app][release.number])
    return replace(answer, details=(*answer.details, *lines))


def scale(state: State, stamp: Stamp, command: ScaleService) -> Answer:
    """Change the numbers of replicas of an app's services, and nothing else."""
    key = command.service.owner
    asked = {**command.others, command.service.service: command.replicas}
    for name, count in asked.items():
        refused = _objection_to_count(state, ServiceKey(*key, name), count)
        if refused is not None:
            return refused
    if len(command.reason) > REASON_CHARACTERS_MAX:
        return Refused(f"the reason has more than {REASON_CHARACTERS_MAX} characters")
    counts = scaling.without_followers(state, key, asked)
    if isinstance(counts, Refused):
        return counts
    app = state.apps[key]
    spec = state.releases[key][app.release].spec
    services = tuple(
        one if one.autoscale else replace(one, replicas=counts.get(one.name, one.replicas))
        for one in spec.services
    )
    is_changed = services != spec.services
    spec = replace(spec, services=services)
    if is_changed and (taken := written_volumes.objection(state, key, spec)):
        return Refused(taken)
    early = tuple(warnings_of_scale(state, state.releases[key][app.release], spec))
    told = tuple(scaling.by_hand(state, stamp, key, counts))
    made = Applied(number=app.release, changed=False)
    if is_changed:
        made = releases.release(state, stamp, key, spec, command.reason)
    lacking = scaling.lacking_sidecars(state, key, counts) if is_changed or told else ()
    skipped = _skipped_steps(state, key, counts) if is_changed or told else ()
    shared = _shared_addresses(state, key, counts) if is_changed or told else ()
    return replace(made, details=(*made.details, *told, *lacking, *skipped, *shared, *early))


def _shared_addresses(state: State, app: AppKey, scaled: Iterable[str]) -> Iterator[str]:
    """Warnings about replicas with one fixed address. They can work on different nodes."""
    for name in scaled if state.rules >= NAMES_SHARED_ADDRESSES_RULES else ():
        spec = state.services[ServiceKey(*app, name)].spec
        may_meet = spec.replicas > 1 and spec.task.placement.max_replicas_per_node != 1
        for endpoint in spec.task.container.networking.endpoints if may_meet else ():
            if address := endpoint.ipv4_address or endpoint.ipv6_address:
                yield (
                    f"warning: all replicas of {name} have the address {address}: a second one on "
                    "a node fails to start; run one replica, or remove the address and use the "
                    "name of the service"
                )


def _skipped_steps(state: State, app: AppKey, scaled: Iterable[str]) -> Iterator[str]:
    """Warnings about canaries that are accepted because their services now have no replicas."""
    status = state.releases[app][state.apps[app].release].status
    when = {ReleaseStatus.ROLLING: "", ReleaseStatus.FAILED: " with the next release"}.get(status)
    for name in scaled if when is not None and state.rules >= NAMES_SKIPPED_STEPS_RULES else ():
        service = state.services[ServiceKey(*app, name)]
        spec, is_approved = service.spec, service.rollout.approved >= step_count(service)
        is_unjudged = is_in_steps(service) and not is_approved and not spec.replicas
        if is_unjudged and spec.rollout is not None and not spec.rollout.approve:
            good = in_last_done(state, service)
            back = f"`orbctl undo {app.app} {name}`" if good else "apply the former version"
            yield (
                f"warning: without replicas, the new version of {name} skips its remaining steps"
                f"{when}, and gets all requests when you scale up; if it may be bad, first {back}"
            )


def _objection_to_count(state: State, key: ServiceKey, count: int) -> Refused | None:
    service = state.services.get(key)
    if service is None:
        return Refused(f"there is no service {key.service}", missing=True)
    if is_outgoing(state, key):
        return Refused(objections.to_outgoing(key))
    if service.spec.is_global:
        return Refused(f"{key.service} is global: it has one replica on every node")
    if not 0 <= count <= REPLICAS_MAX:
        return Refused(f"a service has 0 to {REPLICAS_MAX} replicas, not {count}")
    return scaling.objection(service, count)


def delete(state: State, stamp: Stamp, command: DeleteApp) -> Answer:
    """Delete the app and its services at once, and tell their tasks to stop."""
    app = state.apps.get(command.app)
    if app is None:
        return Refused(f"there is no app {command.app.app}", missing=True)
    names = state.services_of_app.get(app.key, ())
    services = [state.services[ServiceKey(*app.key, name)] for name in names]
    own_copies.note(state, services)
    for service in services:
        unused_folders.note_deleted(state, state.replicas_in(service.key))
    left_folders.remember(state, app.key, services)
    record_limits.renew(state, app.key)
    idle = tasks.idle_among(state, services)
    told = sum(releases.drop(state, stamp, one, "the app was deleted", idle) for one in services)
    indexes.tie(state, app.key)
    del state.apps[app.key]
    for release in list(state.releases[app.key].values()):
        blobs.drop_release(state, release)
    del state.releases[app.key]
    if not any(other.environment == app.key.environment for other in state.apps):
        environments.leave(state, app.key.environment)
    events.record(state, stamp, "app.deleted", f"{app.key.app} was deleted", events.of_app(app.key))
    return Applied(number=told)


def open_service(state: State, stamp: Stamp, command: OpenService) -> Answer:
    """Open a revision whose dependencies are met, or the one to which a paused release returns."""
    service = state.services.get(command.service)
    if service is None:
        return Refused(f"there is no service {command.service.service}", missing=True)
    if service.revision != command.revision and not _returns(state, service, command.revision):
        return Refused(f"{service.key.service} is at revision {service.revision}")
    if service.opened == command.revision:
        return Applied(changed=False)
    if state.rules >= OPENING_BEGINS_RULES:
        service = replace(service, rollout=replace(service.rollout, began_at=stamp.now))
    indexes.put_service(state, replace(service, opened=command.revision))
    return Applied(number=1)


def _returns(state: State, service: Service, revision: int) -> bool:
    """Whether the service is in a paused release and may return to that older revision."""
    release = releases.current(state, service.key.owner)
    if release is None or release.status is not ReleaseStatus.PAUSED:
        return False
    return state.rules >= CLOSES_AGAIN_RULES and revision == retained_revision(state, service)
