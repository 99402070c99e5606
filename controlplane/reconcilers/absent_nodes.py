"""Keeps a release open for a while if no node can try the new version of a global service."""

from typing import Final

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.survey import Survey
from controlplane.state.cordons import stays_on
from controlplane.state.tables import Node, Service
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability, NodeStatus

RETURNS_WITHIN_MS: Final = Millis(3 * 60_000)
"""How long a release waits for such a node: enough for a reboot, far below the timeout of
`apply`."""
OFF_AFTER_MS: Final = Millis(30 * 60_000)
"""A node that has been silent for this long is not rebooting, and delays no release."""


def awaited_until(service: Service) -> Millis:
    """When the release stops waiting. Half of the deadline is left for the start."""
    began = max(service.since, service.rollout.began_at)
    return Millis(began + min(RETURNS_WITHIN_MS, allowed_ms(service) // 2))


def awaited_nodes(survey: Survey, service: Service) -> list[NodeName]:
    """If no node of a global service takes tasks: those that may soon do so again by themselves. A
    release that is done is not rolled back if its version fails there."""
    if not service.spec.is_global or survey.now >= awaited_until(service):
        return []
    state = survey.state
    kept = (one for one in state.replicas_in(service.key) if survey.keeps(service, one))
    if any(survey.may_start(service, one) for one in kept) or survey.serves_newest(service):
        return []
    homes = {stays_on(state, replica.key) for replica in state.replicas_in(service.key)}
    return [
        node.name
        for node in state.nodes.values()
        if _may_return(survey, node, has_replica=node.name in homes)
        and survey.belongs_on(service, node.name)
    ]


def _may_return(survey: Survey, node: Node, *, has_replica: bool) -> bool:
    """Whether it is silent or lacks its engine, and would take a task otherwise. A cordoned node
    updates the replica that it has."""
    if node.availability is not Availability.ACTIVE and not (
        node.availability is Availability.CORDONED and has_replica
    ):
        return False
    if node.status is NodeStatus.READY:
        return bool(node.facts.trouble)
    return survey.now - node.status_since < OFF_AFTER_MS
