"""What the requests of a new revision say about its release."""

from controlplane.reconcilers.failing import is_watched
from controlplane.reconcilers.gate import judge_view
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unreachable import judge_reach
from controlplane.state.shares import is_in_steps, steps_of, weight_of, weights
from controlplane.state.tables import Release, Service
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction


def serves_worse(survey: Survey, release: Release, service: Service) -> str:
    """How the requests of the new revision show that it is worse; empty if they do not."""
    if service.spec.update.failure_action is FailureAction.CONTINUE and not is_in_steps(service):
        return ""
    if (why := judge_reach(survey, service).worse) and is_watched(survey.state, release, service):
        return why
    return judge_view(survey.view, service).worse if _is_measured(survey, release, service) else ""


def _is_measured(survey: Survey, release: Release, service: Service) -> bool:
    """Whether the new revision gets requests and an old one exists for comparison."""
    is_canary = is_in_steps(service) and weights(survey.state, service)  # needs no good release
    if not (service.spec.rollout and (is_canary or is_watched(survey.state, release, service))):
        return False
    has_failed = release.status is ReleaseStatus.FAILED  # it may serve alone before its first step
    return has_failed or not steps_of(service) or weight_of(service) > 0
