"""Compares the failed replicas of a service with the number that its `update_config` allows."""

from controlplane.reconcilers.failing import has_failed_with_newest, was_added
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.requests_of_release import serves_worse
from controlplane.reconcilers.steps import proven, size
from controlplane.reconcilers.survey import Survey
from controlplane.state.former_revisions import last_done
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Release, Service
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction


def failed_replicas(survey: Survey, release: Release, service: Service) -> list[Place]:
    """The replicas whose failure is the release's fault. In a first release, replicas added by
    autoscaling are excluded."""
    is_first = last_done(survey.state, release.app, release.number) is None
    places = survey.unsettled.get(service.key, ())
    return [
        place
        for place in places
        if has_failed_with_newest(survey, release, place)
        and not (is_first and was_added(release, place))
    ]


def may_fail(survey: Survey, service: Service) -> float:
    """How many replicas may fail; none in a step without any ready replica."""
    if is_in_steps(service) and not proven(survey, service):
        return 0
    return service.spec.update.max_failure_ratio * size(survey, service)


def ends_release(survey: Survey, service: Service) -> bool:
    """Whether this pass pauses the release or lets it fail, by failed replicas or requests."""
    release = survey.release_of(service)
    if release is None or release.status is not ReleaseStatus.ROLLING:
        return False
    if service.spec.update.failure_action is FailureAction.CONTINUE:
        return False
    are_too_many = len(failed_replicas(survey, release, service)) > may_fail(survey, service)
    return are_too_many or bool(serves_worse(survey, release, service))
