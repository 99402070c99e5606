"""Finds the new tasks that a paused release gives up, so that the old version returns."""

from collections.abc import Iterator
from itertools import chain

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.returning import has_finished_with
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.updated import has_data, is_untried_with_secrets, keeps_new_version
from controlplane.state.former_revisions import left_by_rollback
from controlplane.state.new_secrets import is_left_with_new_secrets
from controlplane.state.tables import Service, Task
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction


def never_ready(survey: Survey) -> Iterator[Task]:
    """New tasks of a paused release that did not become ready in time, so that the old version
    returns. Only where the old task had to stop first or has crashed before a rollback; elsewhere
    it still serves. Also in services that the pause does not hold: they have no other deadline.
    But not in their updated replicas, whose data may no longer suit the old version. The same
    holds if the release has failed with new secrets, which no rollback takes back."""
    for key, places in survey.kept.items():
        service = survey.state.services[key]
        release = survey.release_of(service)
        is_paused = release is not None and release.status is ReleaseStatus.PAUSED
        if release is None or not (is_paused or is_left_with_new_secrets(survey.state, service)):
            continue
        is_held = survey.is_held(service)
        if service.spec.update.failure_action is FailureAction.CONTINUE and not is_held:
            continue
        returns = survey.returnable_revision(service) or survey.after_exchange(service)
        has_crashed = returns == left_by_rollback(survey.state, service)
        if returns is not None and (service.stops_first or has_crashed):
            due = (place for place in places if _may_return(survey, place, returns))
            new = {service.revision}
            if release.automatic and not release.paused_by and _may_leave(survey, service, returns):
                new.add(service.opened)  # the failed one, if the rollback waits for a dependency
            for task in chain.from_iterable(place.wanted for place in due):
                is_new = task.revision in new and task.served_since is None
                if is_new and survey.waited_ms(task.created_at) > allowed_ms(service):
                    yield task


def _may_leave(survey: Survey, service: Service, old: int) -> bool:
    """Whether the opened revision may make way for the *old* one: not after it has served data."""
    state = survey.state
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    has_served = any(task.served_since and task.revision == service.opened for task in tasks)
    return service.opened != old and not (has_served and has_data(state, service, old))


def _may_return(survey: Survey, place: Place, old: int) -> bool:
    """Whether a pause may give the replica the *old* revision. Where the new one serves and has not
    failed, a replica that was added has nothing to return to."""
    service = place.service
    if has_finished_with(survey.state, place, old, survey.now):
        return False  # the new one would only start from its beginning
    if is_left_with_new_secrets(survey.state, service):
        return is_untried_with_secrets(survey.state, service, place.ended)
    if survey.is_held(service):
        return not keeps_new_version(survey.state, place.replica.key, old)
    had_old = any(task.revision != service.revision for task in place.ended)
    # Without data, it does not matter that a release in between has served here.
    since = old if has_data(survey.state, service, old) else service.revision
    return not place.has_left(since) and (had_old or survey.retained_revision(service) is not None)
