"""Keeps a release open for a while if no node can try the new version of a global service."""

from typing import Final

from controlplane.reconcilers.deadlines import allowed_ms
from controlplane.reconcilers.steps import size
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Service
from orb.ids import Millis
from orb.lifecycle import Availability

RETURNS_WITHIN_MS: Final = Millis(3 * 60_000)
"""How long a release waits for such a node: enough for a reboot, far below the timeout of
`apply`."""


def awaits_first_node(survey: Survey, service: Service) -> bool:
    """Whether no node of a global service takes tasks, and one may do so again by itself. A release
    that is done is not rolled back if its version fails there. Half of the deadline is left for the
    start."""
    if not service.spec.is_global:
        return False
    waited = survey.now - max(service.since, service.rollout.began_at)
    if waited >= min(RETURNS_WITHIN_MS, allowed_ms(service) // 2):
        return False
    if size(survey, service) or survey.serves_newest(service):
        return False
    return any(
        node.availability is Availability.ACTIVE and survey.belongs_on(service, node.name)
        for node in survey.state.nodes.values()
    )
