"""Keeps data with a replica that has crashed while its new version waits.

If another service took the data in that moment, the replica could run neither version.
"""

from controlplane.reconcilers.data_moves import Services
from controlplane.reconcilers.replica_tasks import Place, is_over, next_try_at
from controlplane.reconcilers.survey import NO_NODE_MS, Survey
from controlplane.state.tables import Service
from orb.lifecycle import TaskState


def why_giver_returns(survey: Survey, service: Service, ring: Services) -> str | None:
    """The reason to wait if a service outside the exchange in *ring* is about to start again with
    data of this one. A service that is down does not wait for that."""
    givers = (key for key in survey.data_moves.former_users(service) if key not in ring)
    places = (place for key in givers for place in survey.kept.get(key, ()))
    found = next((place for place in places if _restarts(survey, place)), None)
    if found is None or _is_down(survey, service):
        return None
    return f"waits for {found.replica.key.name}, which starts again with its data"


def _restarts(survey: Survey, place: Place) -> bool:
    """Whether the replica is between two old tasks, and not for longer than a restart takes."""
    last = max((task for task in place.ended if task.node), key=lambda task: task.id, default=None)
    if last is None or last.successor or last.state is TaskState.LOST:
        return False
    if not survey.left_data(place.service, last.revision) or is_over(place, survey.now):
        return False
    return survey.now < max(next_try_at(place), last.since) + NO_NODE_MS


def _is_down(survey: Survey, service: Service) -> bool:
    state = survey.state
    tasks = [task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key)]
    return bool(tasks) and not any(task.wanted and task.ready for task in tasks)
