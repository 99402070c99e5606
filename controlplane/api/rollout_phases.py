"""Says how far the rollout of a service has come, and what it waits for."""

from typing import Final

from controlplane.api.look import Look, option_for
from controlplane.api.nodes import listed, natural
from controlplane.api.services import Count
from controlplane.api.shares import remarks, routed_share
from controlplane.reconcilers.absent_nodes import awaited_nodes, awaited_until
from controlplane.reconcilers.deadlines import result_awaited_until
from controlplane.reconcilers.dependencies import awaited, awaited_at_start
from controlplane.reconcilers.failing import is_watched
from controlplane.reconcilers.steps import baked_at, watched_until
from controlplane.reconcilers.survey import Survey
from controlplane.state.former_revisions import status_for
from controlplane.state.shares import is_in_steps, step_count
from controlplane.state.tables import Release, Service
from orb.lifecycle import ReleaseStatus

ALL_UPDATED: Final = "all updated"


def phase_of(look: Look, survey: Survey, service: Service, release: Release, count: Count) -> str:
    """The phase of the service in the rollout; empty if it is up to date."""
    status = status_for(look.state, service, release)
    if status is ReleaseStatus.PAUSED:
        return f"paused, {how_far(look, service, count)}{remarks(look.state, service, look.now)}"
    if status is not ReleaseStatus.ROLLING:
        return status.name.lower()
    if service.opened != service.revision:
        what = awaited(survey, service)
        return f"waits for {what}" if what else "begins"
    if what := awaited_at_start(survey, service):
        return f"waits for {what}"
    waits = awaits_node(survey, service, release, count)
    return waits or _while_updated(look, survey, service, release, count)


def _while_updated(
    look: Look, survey: Survey, service: Service, release: Release, count: Count
) -> str:
    """The phase of a service whose newest revision has begun; empty if it is up to date."""
    if service.spec.is_job:
        done = count.completed >= count.desired
        return "" if done else how_far(look, service, count)
    if is_in_steps(service):
        return _at_step(look, survey, service, count)
    if count.updated < count.desired:
        return f"{count.updated} of {count.desired} updated"
    if not is_watched(look.state, release, service):
        return ""
    return _while_watched(survey, service, watched_ms(look, survey, service, release, count))


def awaits_node(survey: Survey, service: Service, release: Release, count: Count) -> str:
    """The phase of a global service whose version no node can try now; else empty."""
    if count.updated or release.status is not ReleaseStatus.ROLLING or not service.spec.is_global:
        return ""
    nodes = awaited_nodes(survey, service) if is_watched(survey.state, release, service) else []
    if not nodes:
        return ""
    left = -(-(awaited_until(service) - survey.now) // 1000)
    return f"waits up to {left} s for {listed(sorted(nodes, key=natural))} to try this version"


def _while_watched(survey: Survey, service: Service, left: int) -> str:
    """The phase of an updated service that is observed for *left* more milliseconds."""
    if survey.now < result_awaited_until(survey, service):
        return "all updated, watched until it completes"
    return f"all updated, watched for another {-(-left // 1000)} s" if left > 0 else ALL_UPDATED


def watched_ms(look: Look, survey: Survey, service: Service, release: Release, count: Count) -> int:
    """For how long the updated tasks must still be observed, in milliseconds; 0 if not at all."""
    is_rolling = release.status is ReleaseStatus.ROLLING and service.opened == service.revision
    is_updated = not service.spec.is_job and count.updated >= count.desired
    if not is_rolling or not is_updated or is_in_steps(service):
        return 0
    if not is_watched(look.state, release, service):
        return 0
    until = max(watched_until(survey, service), result_awaited_until(survey, service))
    return max(0, until - look.now)


def completed(service: Service, count: Count) -> int:
    """How many replicas of a job have completed; none until its newest revision has begun."""
    return count.completed if service.opened == service.revision else 0


def how_far(look: Look, service: Service, count: Count) -> str:
    """The progress in replicas or steps."""
    if service.spec.is_job:
        return f"{completed(service, count)} of {count.desired} completed"
    if not is_in_steps(service):
        return f"{count.updated} of {count.desired} updated"
    share = routed_share(look.state, service)
    return f"step {service.rollout.step + 1} of {step_count(service)}, {share} % of the requests"


def _at_step(look: Look, survey: Survey, service: Service, count: Count) -> str:
    rollout, spec = service.rollout, service.spec.rollout
    share = how_far(look, service, count)
    note = remarks(look.state, service, look.now)
    if rollout.reached_at is None or spec is None:
        return f"{share} so far{note}: new tasks start"
    share += note
    if spec.approve:
        name = service.key.app + option_for(look.state, service.key.environment)
        return f"{share}: waits for `orbctl rollout promote {name}`"
    left = baked_at(survey, spec, rollout.reached_at) - look.now
    if left <= 0:
        return f"{share}: watched longer because the numbers are not conclusive"
    return f"{share}: watched for another {-(-left // 1000)} s"
