"""Finds the way back for a service that fails after releases of other services have followed its
own. These were done, so all that they have changed must stay."""

from typing import Final

from controlplane.state import counts, diffs, externals
from controlplane.state.former_revisions import data_of, last_done
from controlplane.state.release_tasks import without_finished
from controlplane.state.restored import changed_services, without_failed
from controlplane.state.tables import Release, State
from orb.combined_specs import needed_by
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, RestartCondition

OUTLASTS_OTHERS_RULES: Final = 3
"""Since these rules, a service can be rolled back after later releases of other services."""


def earlier_release(state: State, now: Release, name: str) -> Release | None:
    """The release that completed the version of a service, if others that did more than scale have
    followed it, up to *now*. None if none has, or if *now* is not done."""
    service = state.services.get(ServiceKey(*now.app, name))
    if service is None or now.status is not ReleaseStatus.DONE:
        return None
    if state.rules < OUTLASTS_OTHERS_RULES:
        return None
    kept, found = state.releases[now.app], None
    number = counts.introduced_by(state, now).number
    while number > service.revision:
        before = kept.get(number - 1)
        if before is None:
            return None
        if name in changed_services(state, before.spec, now.spec):
            break
        number -= 1
        found = before if before.status is ReleaseStatus.DONE else found
    return found


def without_release(state: State, first: Release, now: Release, name: str) -> AppSpec | None:
    """The app of *now* with the service as it was before the release *first*. None if that is not
    known, or not safe: it has never run beside what the later releases brought, and these may be
    why the service fails."""
    good = last_done(state, now.app, first.number)
    kept = state.releases[now.app]
    if good is None or any(number not in kept for number in range(good.number, first.number)):
        return None
    then = counts.with_changes(counts.kept(state, good, now), first.spec, now.spec)
    spec = without_failed(state, good, now, then, name)
    spec = externals.as_stored(state, now.app.environment, spec)
    spec = externals.with_unchanged(spec, good.spec, now.spec)
    returning = changed_services(state, now.spec, spec)
    if name not in returning or _meets_later(state, first, now, spec, returning):
        return None
    since = (each.spec for number, each in kept.items() if number > first.number)
    involved = returning.union(*(changed_services(state, first.spec, each) for each in since))
    return spec if all(_is_replaceable(state, now.app, spec, one) for one in involved) else None


def _meets_later(
    state: State, first: Release, now: Release, spec: AppSpec, returning: frozenset[str]
) -> bool:
    """Whether releases after *first* have changed a service that returns in *spec*, one that it
    depends on, or one that depends on it."""
    later = changed_services(state, first.spec, now.spec)
    return any(
        later.intersection(needed_by(returning, known))
        or returning.intersection(needed_by(later, known))
        for known in (diffs.by_name(now.spec), diffs.by_name(spec))
    )


def _is_replaceable(state: State, app: AppKey, spec: AppSpec, name: str) -> bool:
    """Whether the service exists now and in *spec*, and its versions leave nothing behind: it keeps
    no data, and is no work that ends, such as a migration."""
    service, then = state.services.get(ServiceKey(*app, name)), diffs.by_name(spec).get(name)
    if service is None or then is None:
        return False
    if service.is_stateful or data_of(service.spec.task) or data_of(then.task):
        return False
    is_work = service.spec.is_job or service.spec.restart.condition is RestartCondition.NONE
    return not is_work and name in without_finished(state, app, (name,))


def failed_before(state: State, rollback: Release) -> int:
    """The number of the release because of which the *rollback* was made."""
    failed = (
        number
        for number, each in state.releases[rollback.app].items()
        if each.status is ReleaseStatus.FAILED and each.status_since == rollback.at
    )
    return max(failed, default=rollback.number - 1)
