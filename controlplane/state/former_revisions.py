"""The former revisions of services: which were good, and which one stays during a rollout.

Also the services that a release removes: they keep serving until it is done.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import islice
from typing import Final

from controlplane.state import diffs, externals, served
from controlplane.state.choices import is_as_declared
from controlplane.state.exclusive import successors
from controlplane.state.failed_rollbacks import has_started, instead_of_bad, spec_before_rollback
from controlplane.state.new_roles import still_sharing
from controlplane.state.records import Rollout
from controlplane.state.shares import is_in_steps, withdrawn_with
from controlplane.state.suitability import without_newly_placed
from controlplane.state.tables import RELEASES_PER_APP_MAX, Release, Service, State, Task
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec, TaskSpec
from orb.work import written_paths

HELD: Final = frozenset({ReleaseStatus.FAILED, ReleaseStatus.PAUSED})
"""The statuses in which a release replaces no more tasks, so that older revisions stay."""
PROVEN_FIRST_RULES: Final = 2
"""Since these rules, an older revision also stays during a rollout without steps."""

CHECKS_RUNNING_SPEC_RULES: Final = 2
"""Since these rules (controlplane.state.rules), the resources of the running spec count too, not
only those of the last good one: a failed release may have added a volume."""
CHECKS_RUNNING_TASKS_RULES: Final = 3
"""Since these rules, the resources of all running tasks count, also of older revisions."""
PAUSES_SERVICES_RULES: Final = 3
"""Since these rules, a failure pauses only the services that fail, not their whole release."""
CLOSES_AGAIN_RULES: Final = 3
"""Since these rules, a service in a paused release can return to the revision that is retained, as
if the newest one had not been opened."""
SHARED_THEN_RULES: Final = 3
"""Since these rules, a removed service that returns to its last good spec counts as sharing data
only with services that had the data in that release."""
NOT_FROM_ZERO_RULES: Final = 3
"""Since these rules, a service that was scaled to 0 does not run its older revision again when a
new one is released."""
OFF_SHARES_NOTHING_RULES: Final = 3
"""Since these rules, a service that is scaled to 0 does not count as sharing data with a removed
one: they may take turns."""
SAME_TIME_RULES: Final = 3
"""Since these rules, the time of a task does not suffice to tell it from those of a deleted app or
service: a clock that is behind, or its correction, can make these seem as new."""


def last_done(state: State, key: AppKey, before: int) -> Release | None:
    """The newest kept release below *before* that was done."""
    done = [
        number
        for number, each in state.releases.get(key, {}).items()
        if number < before and each.status is ReleaseStatus.DONE
    ]
    return state.releases[key][max(done)] if done else None


def next_rollout(state: State, old: Service | None, revision: int, now: Millis) -> Rollout:
    """The start of the rollout in which *revision* replaces *old*. If that was never done and has
    answered no request, the version before still shows what must be answered."""
    rollout = Rollout(began_at=now, withdrawn=withdrawn_with(state, old, revision))
    if old is None or old.rollout.answered_by in {0, old.revision}:
        return rollout
    good = last_done(state, old.key.owner, state.apps[old.key.owner].release)
    is_open = good is not None and old.revision > good.number
    return replace(rollout, answered_by=old.rollout.answered_by) if is_open else rollout


def status_for(state: State, service: Service, release: Release) -> ReleaseStatus:
    """The status of the current release for one of its services. A release that was paused by a
    failure continues for services that have not failed and have no steps to go."""
    failed, _, _ = (release.failed_replica or "").partition("/")
    is_whole = release.paused_by or release.automatic or not failed or is_in_steps(service)
    if release.status is not ReleaseStatus.PAUSED or is_whole:
        return release.status
    if state.rules < PAUSES_SERVICES_RULES:
        return release.status
    failures = (at for replica in state.replicas_in(service.key) for at in replica.failures)
    has_failed = failed == service.key.service or any(at >= release.at for at in failures)
    each = (state.tasks_in(one.key) for one in state.replicas_in(service.key))
    tasks = (task for some in each if not _has_served(service, some) for task in some)
    was_late = any(task.never_ready for task in tasks if task.revision == service.revision)
    return ReleaseStatus.PAUSED if has_failed or was_late else ReleaseStatus.ROLLING


def _has_served(service: Service, tasks: Iterable[Task]) -> bool:
    """Whether one of the newest revision has been ready, perhaps only after a `resume`."""
    return any(task.served_since for task in tasks if task.revision == service.revision)


def spec_before(state: State, service: Service, number: int) -> TaskSpec | None:
    """What the service ran in the last good release before *number*; if there is none, what it runs
    until its newest revision opens. None if that is not known."""
    good = last_done(state, service.key.owner, number)
    if good is None:
        is_old = service.opened != service.revision
        return state.specs.get((service.key, service.opened)) if is_old else None
    found = (one.task for one in good.spec.services if one.name == service.key.service)
    return next(found, None)


def retained_revision(state: State, service: Service) -> int | None:
    """The older revision of a service that stays while the newest one rolls out, is paused or has
    failed: that of the last good release, or the one that a failed rollback has left. None if none
    stays."""
    app = state.apps.get(service.key.owner)
    if app is None or service.spec.is_job:
        return None
    status = status_for(state, service, state.releases[app.key][app.release])
    left = left_by_rollback(state, service) if status in HELD else None
    if left is not None and not has_started(state, service):
        return left
    if is_in_steps(service) or status in HELD:
        older = () if _was_off(state, service) else good_revisions(state, service)
        return max(older) if older else _fallback(state, service)
    if state.rules < PROVEN_FIRST_RULES or status is not ReleaseStatus.ROLLING:
        return None
    good = _like_last_done(state, service)
    if _was_off(state, service):
        return None
    if service.revision in good:
        return instead_of_bad(state, service, tuple(good))
    return max(good or _once_ready(state, service), default=None)


def _fallback(state: State, service: Service) -> int | None:
    found = service.rollout.fallback
    is_known = found != service.revision and (service.key, found) in state.specs
    return found if is_known and is_in_steps(service) else None


def left_by_rollback(state: State, service: Service) -> int | None:
    """The revision that had been done before an unfinished rollback of the service, if any."""
    spec = spec_before_rollback(state, service)
    same = () if spec is None or is_off(spec) else revisions_like(state, service.key, spec)
    return max((each for each in same if each < service.revision), default=None)


def is_off(spec: ServiceSpec) -> bool:
    """Whether a person has scaled the service to 0."""
    return not (spec.replicas or spec.is_global or spec.autoscale)


def _was_off(state: State, service: Service) -> bool:
    """Whether the service was scaled to 0 in the last good release, so that no older revision
    served."""
    spec = in_last_done(state, service) if state.rules >= NOT_FROM_ZERO_RULES else None
    return spec is not None and is_off(spec)


def earlier_spec(state: State, service: Service, revision: int) -> ServiceSpec | None:
    """The service's spec at another *revision*, from the last release with it. Its number is higher
    if the service has returned to an older one since."""
    return next((spec for _, spec in _declared(state, service, revision)), None)


def releases_in_use(state: State, app: AppKey, good: Release | None) -> set[int]:
    """The releases with the policies of older revisions that can still get tasks, because their
    services have changed since the *good* one."""
    found: set[int] = set()
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        if good is None or service.release > good.number:
            stay = (service.opened, retained_revision(state, service))
            for revision in (each for each in stay if each and each != service.revision):
                found.update(n for n, _ in islice(_declared(state, service, revision), 1))
    return found


def _declared(state: State, service: Service, revision: int) -> Iterator[tuple[int, ServiceSpec]]:
    """The numbers of the releases with another *revision* and its spec in each, newest first."""
    key, has_returned = (service.key, revision), revision > service.revision
    for number, release in sorted(state.releases.get(service.key.owner, {}).items(), reverse=True):
        if number < service.revision or has_returned:
            for spec in release.spec.services:
                is_same = spec.name == service.key.service and key in state.specs
                if is_same and externals.declares(state, number, spec, key):
                    yield number, spec


def good_revisions(state: State, service: Service) -> tuple[int, ...]:
    """The older revisions of a service with its spec from the last good release."""
    same = _like_last_done(state, service)
    return tuple(revision for revision in same if revision != service.revision)


def _like_last_done(state: State, service: Service) -> Iterable[int]:
    """The revisions of a service with its spec from the last good release."""
    spec = in_last_done(state, service)
    return () if spec is None else revisions_like(state, service.key, spec)


def in_last_done(state: State, service: Service) -> ServiceSpec | None:
    """The service's spec in the last good release before the current one, or a later one that has
    served; None if it had none."""
    if (later := served.version_before(state, service)) is not None:
        return later
    app = state.apps.get(service.key.owner)
    good = None if app is None else last_done(state, app.key, app.release)
    specs = () if good is None else good.spec.services
    return next((one for one in specs if one.name == service.key.service), None)


def _once_ready(state: State, service: Service) -> Iterable[int]:
    """The older revisions with a task that was ready once: the best information for an app without
    a good release. Tasks of a deleted service with the same name do not count."""
    kept = state.releases.get(service.key.owner, {})
    first = min(kept, default=0) if state.rules >= SAME_TIME_RULES else 0
    is_later = first in kept and kept[first].at > state.apps[service.key.owner].created_at
    has_dropped = is_later or len(kept) >= RELEASES_PER_APP_MAX  # a full store drops them too
    return tuple(
        task.revision
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
        if task.served_since is not None
        and task.revision != service.revision
        and task.created_at >= service.created_at
        and (task.revision >= first or (has_dropped and task.created_at > service.created_at))
        and not _was_removed(state, task)
    )


def _was_removed(state: State, task: Task) -> bool:
    """Whether the task was told to stop, and not for a revision after the last release without its
    service. A service that is added again before it was stopped is still the same one."""
    if state.rules < SAME_TIME_RULES or task.desired is Desired.RUN:
        return False
    return any(
        number > max(task.revision, task.successor)
        and all(one.name != task.replica.service for one in release.spec.services)
        for number, release in state.releases[task.replica.owner.owner].items()
    )


def has_been_good(state: State, key: ServiceKey, spec: ServiceSpec) -> bool:
    """Whether the service had the same task spec in a kept release that was good for it."""
    return any(
        one.name == key.service and one.task.runs_as(spec.task)
        for release in state.releases.get(key.owner, {}).values()
        if served.is_good_for(state, release, key.service)
        for one in release.spec.services
    )


def revisions_like(state: State, key: ServiceKey, spec: ServiceSpec) -> Iterable[int]:
    """The revisions of a service with the task spec of *spec*."""
    return tuple(
        revision
        for revision in state.revisions_of_service.get(key, ())
        if state.specs[key, revision].runs_as(spec.task)
    )


def outgoing(state: State, app: AppKey, number: int, spec: AppSpec) -> Mapping[str, ServiceSpec]:
    """The removed services that stay until release *number* is done, each with the spec to run.

    These are services of the last good release, with their spec from it, and others with a ready
    task. The rest are removed at once: broken ones, and those with exclusive resources that a
    service of *spec* needs."""
    wanted, good = diffs.by_name(spec), last_done(state, app, number)
    was_good = {} if good is None else diffs.by_name(good.spec)
    names = state.services_of_app.get(app, ())
    now = {name: state.services[ServiceKey(*app, name)].spec for name in names}
    sharing, shared_then = sharers(state, now, spec), sharers(state, was_good, spec)
    found: dict[str, ServiceSpec] = {}
    for name in names:
        key = ServiceKey(*app, name)
        if name in wanted or not (name in was_good or _serves(state, key)):
            continue
        old = now[name] if good is None else _with_new_secrets(state, good, now[name])
        then = shared_then if name in was_good and state.rules >= SHARED_THEN_RULES else now
        runs: list[tuple[ServiceSpec, Mapping[str, ServiceSpec]]] = [(old, then)]
        if state.rules >= CHECKS_RUNNING_SPEC_RULES:
            runs.append((now[name], sharing))
        runs += _running(state, key) if state.rules >= CHECKS_RUNNING_TASKS_RULES else ()
        runs = [(one, still_sharing(state, app, one, by, was_good, wanted)) for one, by in runs]
        if not any(any(successors(state, one, beside, spec)) for one, beside in runs):
            stays_off = state.rules >= OFF_SHARES_NOTHING_RULES and is_off(now[name])
            found[name] = now[name] if stays_off else old
    return found


def sharers(
    state: State, services: Mapping[str, ServiceSpec], spec: AppSpec
) -> Mapping[str, ServiceSpec]:
    """The *services* without those that have no replicas or no node and get them in *spec*."""
    if state.rules < OFF_SHARES_NOTHING_RULES:
        return services
    running = {one.name for one in spec.services if not is_off(one)}
    others = without_newly_placed(state.nodes, services, spec)
    return {name: one for name, one in others.items() if not (is_off(one) and name in running)}


def _with_new_secrets(state: State, good: Release, now: ServiceSpec) -> ServiceSpec:
    """The service from the last *good* release, or as it is now if that did not have it. It keeps
    the present contents of its secrets: nothing else may have changed since."""
    old = diffs.by_name(good.spec).get(now.name)
    if old is None:
        return now
    is_same = externals.with_stored_of(good.spec, now).task.runs_as(old.task)
    return replace(old, task=now.task) if is_same and state.rules >= SHARED_THEN_RULES else old


def _running(
    state: State, key: ServiceKey
) -> Iterator[tuple[ServiceSpec, Mapping[str, ServiceSpec]]]:
    """The specs of the wanted tasks of a service, which can be of several revisions, each with the
    services of its release."""
    tasks = (task for replica in state.replicas_in(key) for task in state.tasks_in(replica.key))
    for revision in dict.fromkeys(task.revision for task in tasks if task.wanted):
        release = state.releases[key.owner].get(revision)
        then = {} if release is None else diffs.by_name(release.spec)
        if key.service in then:
            yield replace(then[key.service], task=state.specs[key, revision]), then


def _serves(state: State, key: ServiceKey) -> bool:
    tasks = (task for replica in state.replicas_in(key) for task in state.tasks_in(replica.key))
    return any(task.ready and task.wanted for task in tasks)


def is_outgoing(state: State, key: ServiceKey) -> bool:
    """Whether the current release of its app removes the service."""
    app = state.apps.get(key.owner)
    return app is not None and key.service in app.outgoing


def app_spec_of(state: State, key: ServiceKey) -> AppSpec | None:
    """The spec of the service's app, with the secrets that it may use. For an outgoing service,
    that of the newest release that had it."""
    app = state.apps.get(key.owner)
    if app is None:
        return None
    releases = state.releases[app.key]
    if key.service not in app.outgoing:
        return releases[app.release].spec
    mine = state.services[key].spec
    had = (
        number
        for number, each in releases.items()
        if any(is_as_declared(mine, one, each.spec) for one in each.spec.services)
    )
    newest = max(had, default=None)
    return None if newest is None else releases[newest].spec


def data_of(spec: TaskSpec) -> tuple[str, ...]:
    """The volumes of a task, and the paths of its node where it may keep data."""
    return (*volumes_of(spec), *written_paths(spec))


def volumes_of(spec: TaskSpec) -> tuple[str, ...]:
    """The volumes of a task by key, or as `name: pgdata` if the engine has them under a name that
    does not depend on the app: such a volume is the same under any key."""
    mounts = (mount for mount in spec.container.mounts if mount.kind is MountKind.VOLUME)
    return tuple(own_name(mount) or mount.source for mount in mounts)


def own_name(mount: Mount) -> str:
    """The volume as `name: pgdata` if its name does not depend on the app; else empty."""
    return f"name: {mount.own_name}" if mount.own_name else ""
