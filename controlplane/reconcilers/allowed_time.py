"""How long a release waits for a service."""

from typing import Final

from controlplane.reconcilers.replica_tasks import starts_within_ms
from controlplane.reconcilers.updated import watch_ms
from controlplane.state.tables import Service
from orb.ids import Millis

DEADLINE_MS: Final = Millis(10 * 60_000)
"""How long a release may make no progress, unless its services specify another deadline."""


def allowed_ms(service: Service) -> int:
    """How long the service may make no progress. It includes the monitoring period, in which
    nothing else happens, and the start period of its health check."""
    rollout = service.spec.rollout
    deadline = rollout.deadline_ms if rollout is not None else 0
    patience = max(deadline or DEADLINE_MS, watch_ms(service), starts_within_ms(service))
    return patience + service.spec.update.delay_ms
