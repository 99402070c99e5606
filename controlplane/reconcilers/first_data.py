"""Keeps a sidecar that gets its first data with the container that serves.

That data is created on the node to which an update moves the container (`node_of_successor`). If
the sidecar went there at once, a version that never gets ready would take it from the good one.
"""

from collections.abc import Collection, Iterator, Sequence

from controlplane.reconcilers.failing import has_failed_with_newest
from controlplane.reconcilers.replica_tasks import Place, place_of
from controlplane.reconcilers.replicas import FINDS_ROOM_MS
from controlplane.reconcilers.stuck_sidecars import holding_sidecars
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.data_nodes import data_node
from controlplane.state import colocation
from controlplane.state.homes import has_local_data
from controlplane.state.tables import Service
from orb.ids import ReplicaKey, ServiceKey


def without_early_sidecars(survey: Survey, chosen: Sequence[Place]) -> list[Place]:
    """The replicas that are *chosen* for an update, without the sidecars that must wait."""
    updated = {place.replica.key for place in chosen}
    return [place for place in chosen if not any(_awaited(survey, place, updated))]


def awaited_services(survey: Survey, service: Service) -> list[ServiceKey]:
    """The services for whose new tasks the update of a sidecar, or of what it joins, waits."""
    places = survey.kept.get(service.key, ())
    leaders = [leader.owner for place in places for leader in _awaited(survey, place, ())]
    return leaders + holding_sidecars(survey, service.key)


def _awaited(survey: Survey, place: Place, updated: Collection[ReplicaKey]) -> Iterator[ReplicaKey]:
    state, key = survey.state, place.replica.key
    leaders = colocation.all_leaders(state, key)
    is_first = leaders and has_local_data(state, place.service) and data_node(state, key) is None
    if is_first and any(task.ready for task in place.wanted):
        yield from (leader for leader in leaders if _may_move(survey, leader, updated))


def _may_move(survey: Survey, key: ReplicaKey, updated: Collection[ReplicaKey]) -> bool:
    """Whether an old task serves while the new one, which has not served yet, may be elsewhere. Not
    if the release has given up on that replica: it may go on without it."""
    service, tasks = survey.state.services[key.owner], survey.state.tasks_in(key)
    serving = [t.node for t in tasks if t.wanted and t.ready and t.revision != service.revision]
    place, release = place_of(survey.state, service, key), survey.release_of(service)
    if not serving or service.stops_first or place is None or release is None:
        return False
    if key in updated:
        return True
    new = next((task for task in reversed(tasks) if task.revision == service.revision), None)
    if new is None or new.served_since is not None or new.node in serving:
        return False
    if new.node is None:
        return survey.now - new.created_at <= FINDS_ROOM_MS
    return not has_failed_with_newest(survey, release, place)
