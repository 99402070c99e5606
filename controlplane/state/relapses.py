"""Finds the way back for a service that fails after releases of other services have followed its
own. These were done, so all that they have changed must stay."""

from typing import Final

from controlplane.state import counts, externals
from controlplane.state.former_revisions import last_done
from controlplane.state.restored import changed_services, without_failed
from controlplane.state.tables import Release, State
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec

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
    known, or if it would take back a change of a later release or remove a service, which these may
    use without saying so."""
    good = last_done(state, now.app, first.number)
    kept = state.releases[now.app]
    if good is None or any(number not in kept for number in range(good.number, first.number)):
        return None
    then = counts.with_changes(counts.kept(state, good, now), first.spec, now.spec)
    spec = without_failed(state, good, now, then, name)
    spec = externals.as_stored(state, now.app.environment, spec)
    spec = externals.with_unchanged(spec, good.spec, now.spec)
    returning = changed_services(state, now.spec, spec)
    later = changed_services(state, first.spec, now.spec)
    is_alone = name in returning and returning.isdisjoint(later)
    return spec if is_alone and returning <= {one.name for one in spec.services} else None


def failed_before(state: State, rollback: Release) -> int:
    """The number of the release because of which the *rollback* was made."""
    failed = (
        number
        for number, each in state.releases[rollback.app].items()
        if each.status is ReleaseStatus.FAILED and each.status_since == rollback.at
    )
    return max(failed, default=rollback.number - 1)
