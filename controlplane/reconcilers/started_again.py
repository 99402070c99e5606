"""Ends a release that only starts stopped services again, as after a backup, if one of them fails.

It may only fail until its database answers, and a rollback would switch it off for good. Its
version has run before, so it is treated like one that crashes after a reboot. The release does not
stay open or failed: a later one would then be judged by this failure.
"""

from collections.abc import Sequence

from controlplane.reconcilers.allowed_failures import failed_replicas
from controlplane.reconcilers.failing import why_failed
from controlplane.reconcilers.replica_tasks import Place, has_failed
from controlplane.reconcilers.survey import Survey
from controlplane.state import counts
from controlplane.state.changed_work import is_server
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import data_of, is_off, last_done
from controlplane.state.last_tasks import is_periodic
from controlplane.state.tables import Release, Service, State
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, RestartCondition


def why_it_ends(survey: Survey, release: Release, services: Sequence[Service]) -> str:
    """The failure with which the release of these *services* is done; empty if it has none, or if
    it is judged like others."""
    failing = [(one, places[0]) for one in services if (places := _failed(survey, release, one))]
    good = last_done(survey.state, release.app, release.number) if failing else None
    if good is None or release.automatic or not counts.differ_only(good.spec, release.spec):
        return ""
    if min(counts.changes(good.spec, release.spec).values(), default=0) <= 0:
        return ""
    if not all(_is_proven(survey.state, release, one) for one in services):
        return ""
    had = by_name(good.spec)
    if not all(is_off(had[one.key.service]) and _keeps_trying(one) for one, _ in failing):
        return ""
    return f"{why_failed(release, failing[0][1]).why}; it has run before, and is tried again"


def has_stopped_some(state: State, release: Release) -> bool:
    """Whether later releases have stopped a service with data, or one that was off in these
    runs now. Failures since then may be due to that, and say nothing about the version of this
    *release*. A service that stays off may just have been replaced by the failing one."""
    later = [one for one in state.releases[release.app].values() if one.number > release.number]
    were_on = {one.name for one in release.spec.services if not is_off(one)}
    stopped = {one.name for each in later for one in each.spec.services if is_off(one)}
    services = (state.services[ServiceKey(*release.app, name)] for name in stopped)
    return any(
        not is_off(one.spec) or (one.key.service in were_on and data_of(one.spec.task))
        for one in services
    )


def _failed(survey: Survey, release: Release, service: Service) -> Sequence[Place]:
    """One failed run of a periodic task counts, because the next one is far away."""
    if not is_periodic(service.spec):
        return failed_replicas(survey, release, service)
    return [
        place
        for place in survey.unsettled.get(service.key, ())
        if not place.wanted and (last := place.last) and last.created_at >= release.at
        if has_failed(place, last)
    ]


def _is_proven(state: State, release: Release, service: Service) -> bool:
    """Whether it waits for nothing, and had this version when it last ran in a done release."""
    kept = state.releases[release.app]
    done = (kept[n] for n in sorted(kept, reverse=True) if kept[n].status is ReleaseStatus.DONE)
    specs = (by_name(one.spec).get(service.key.service) for one in done)
    last = next((one for one in specs if one is None or not is_off(one)), None)
    is_same = last is not None and last.task.runs_as(service.spec.task)
    return is_same and service.is_open


def _keeps_trying(service: Service) -> bool:
    """Whether it is restarted without a limit, and would be rolled back."""
    spec, policy = service.spec, service.spec.restart
    is_lasting = is_server(spec) or (policy.condition is RestartCondition.ANY and not spec.is_job)
    is_unlimited = policy.condition is not RestartCondition.NONE and not policy.attempts_max
    return is_lasting and is_unlimited and spec.update.failure_action is FailureAction.ROLLBACK
