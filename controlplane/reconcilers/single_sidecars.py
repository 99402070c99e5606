"""Finds replicas with a sidecar that cannot be copied.

Only one task of such a replica is complete. So a step does not keep the old task beside the new
one: it replaces it, like a rollout without steps. One replica stays old until the last step.
"""

from controlplane.reconcilers.replica_tasks import is_over, place_of, repeats_work, stops_first
from controlplane.state import colocation
from controlplane.state.shares import step_count
from controlplane.state.sidecars import sidecars_of
from controlplane.state.tables import Service, State
from orb.ids import Millis, ReplicaKey


def single_sidecar(state: State, key: ReplicaKey, now: Millis) -> ReplicaKey | None:
    """A sidecar of the replica, or of one of its sidecars, that can be beside one task only."""
    for each in sidecars_of(state, key):
        service = state.services[each.owner]
        place = place_of(state, service, each)
        if place is not None and not place.wanted and is_over(place, now):
            continue
        stops = service.stops_first if place is None else stops_first(state, place)
        if stops or repeats_work(service) or len(colocation.leaders(state, each)) > 1:
            return each
        if (further := single_sidecar(state, each, now)) is not None:
            return further
    return None


def why_no_canary(state: State, service: Service, now: Millis) -> str:
    """Why the steps before the last one send no requests to the new version; empty if they do."""
    if step_count(service) < 2 or service.stops_first:
        return ""
    if service.spec.is_global:
        numbers = [*state.replicas_of_service.get(service.key, ())]
    else:
        numbers = [1] if service.spec.replicas == 1 else []
    if len(numbers) != 1:
        return ""
    found = single_sidecar(state, ReplicaKey(*service.key, numbers[0]), now)
    return "" if found is None else f"it has one replica, and {found.service} cannot run twice"
