"""Sidecars that keep their names while the service that they join is renamed.

The removed service has the requests until all replicas of its successor are ready, and gets them
back if the release fails. So it must not lose its sidecars replica by replica.
"""

from controlplane.reconcilers.survey import NO_NODE_MS, Survey
from controlplane.state.colocation import followers
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import Task
from orb.colocation import VOLUMES_FROM, joined_by
from orb.ids import AppKey
from orb.lifecycle import Availability


def stays_behind(survey: Survey, task: Task) -> bool:
    """Whether an old task runs next to its successor until the release is done, or until
    those that leave its container have been replaced."""
    holds = _is_being_left(survey, task) or holds_only_left(survey, task)
    return (holds or is_in_removed(survey, task)) and _may_stay(survey, task)


def _may_stay(survey: Survey, task: Task) -> bool:
    """Not with data that its service gives up: others may wait for that."""
    service = survey.state.services[task.replica.owner]
    return not service.stops_first and not survey.left_data(service, task.revision)


def holds_only_left(survey: Survey, task: Task) -> bool:
    """Whether each chain of sidecars of an old task leads to one that stays for a service that
    leaves it. That can last for all steps of that service, so no update waits for it."""
    state = survey.state
    if not survey.former_joiners or task.revision == state.services[task.replica.owner].revision:
        return False
    found = [task]
    for one in found:
        others = (each for key in followers(state, one.replica) for each in state.tasks_in(key))
        inside = [each for each in others if each.wanted and each.node and one.id in each.beside]
        if not inside and not (_is_being_left(survey, one) and _may_stay(survey, one)):
            return False
        found += [each for each in inside if each not in found]
    return len(found) > 1


def _is_being_left(survey: Survey, task: Task) -> bool:
    """Whether an old task still holds a ready one of a service that no longer joins it. One that
    stops first does not count: its update may wait for the room or the ports of this task."""
    state, name = survey.state, task.replica.service
    if task.revision == state.services[task.replica.owner].revision:
        return False
    return any(
        joined_by(state.spec_of(other).container).get(name, VOLUMES_FROM) != VOLUMES_FROM
        for other in survey.former_joiners.get(task.id, ())
        if not state.services[other.replica.owner].stops_first
    ) and not (_makes_room(survey, task) or _holds_left_data(survey, task))


def _makes_room(survey: Survey, task: Task) -> bool:
    """Whether its app lacks room. That of a drained node only helps replicas with data there."""
    state, node = survey.state, survey.node_of(task)
    if not lacks_room(survey, task.replica.owner.owner):
        return False
    if node is None or node.availability is not Availability.DRAINING:
        return True
    return any(survey.data_home(state.tasks[one].replica) == node.name for one in state.unplaced)


def _holds_left_data(survey: Survey, task: Task) -> bool:
    """Whether it, or a container that it keeps from stopping, has data that others may wait for."""
    state, found = survey.state, [task]
    for one in found:
        service = state.services.get(one.replica.owner)
        if service is not None and survey.left_data(service, one.revision):
            return True
        joined = filter(None, map(state.tasks.get, one.beside))
        found += [each for each in joined if each.wanted and each not in found]
    return False


def is_in_removed(survey: Survey, task: Task) -> bool:
    """Whether an old task is the sidecar of a ready one that the release removes, and nothing needs
    its room."""
    state, service = survey.state, survey.state.services[task.replica.owner]
    if not task.beside or task.revision == service.revision or is_outgoing(state, service.key):
        return False
    joined = joined_by(state.spec_of(task).container)
    return any(
        other.wanted
        and other.ready
        and is_outgoing(state, other.replica.owner)
        and joined.get(other.replica.service, VOLUMES_FROM) != VOLUMES_FROM
        for other in filter(None, map(state.tasks.get, task.beside))
    ) and not lacks_room(survey, service.key.owner)


def lacks_room(survey: Survey, app: AppKey) -> bool:
    """Whether a task of the app has found no node for a while. Removed services only get room that
    is left."""
    state = survey.state
    return any(
        task.replica.owner.owner == app
        and survey.now - task.since > NO_NODE_MS
        and not is_outgoing(state, task.replica.owner)
        for task in map(state.tasks.__getitem__, state.unplaced)
    )
