"""Tries a new version on a second node before its release fails: the first may be at fault."""

from controlplane.reconcilers.failing import FAILURES_OF_A_RELEASE_MAX
from controlplane.reconcilers.fitting import takes_all, would_fit
from controlplane.reconcilers.replica_tasks import Place, has_failed, next_try_at
from controlplane.reconcilers.survey import Survey
from controlplane.state import bound_paths, colocation
from controlplane.state.tables import Task
from orb.ids import NodeName
from orb.lifecycle import ReleaseStatus
from orb.spec import MountKind


def suspect_node(survey: Survey, place: Place) -> tuple[NodeName, ...]:
    """The only node on which the new version fails, if the next attempt can go to another one.

    That one may have to pull the image, which delays a rollback. So the service must still serve.
    """
    service, failed = place.service, _failed_starts(place)
    if len(failed) < FAILURES_OF_A_RELEASE_MAX - 1 or failed[-1] is not place.last:
        return ()
    if survey.status_for(service) is not ReleaseStatus.ROLLING or survey.now < next_try_at(place):
        return ()
    node = failed[-1].node
    if node is None or not _may_move(survey, place):
        return ()
    places = (place, *survey.kept.get(service.key, ()))
    if any(task.node != node for one in places for task in _failed_starts(one)):
        return ()
    state = survey.state
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    serves = any(task.ready and task.wanted for task in tasks)
    return (node,) if serves and _has_room_elsewhere(survey, place, node) else ()


def _failed_starts(place: Place) -> list[Task]:
    """The new tasks that have failed, unless the replica has a ready one by now."""
    revision = place.service.revision
    if place.stays_at or any(task.ready and task.revision == revision for task in place.wanted):
        return []
    return [task for task in place.ended if task.revision == revision and has_failed(place, task)]


def _may_move(survey: Survey, place: Place) -> bool:
    """Whether the replica leaves nothing behind: no data, sidecar, port or device of the node."""
    service, spec = place.service, place.service.spec.task
    return not (
        service.is_stateful
        or service.spec.is_global
        or bound_paths.host_ports(spec)
        or spec.container.networking.mode == "host"
        or spec.container.security.devices
        or any(mount.kind is MountKind.BIND for mount in spec.container.mounts)
        or colocation.group(survey.state, place.replica.key)
        or colocation.followers(survey.state, place.replica.key)  # also those that are removed
        or survey.data_home(place.replica.key)
    )


def _has_room_elsewhere(survey: Survey, place: Place, than: NodeName) -> bool:
    """Whether another node takes the task without displacing any."""
    return any(
        takes_all(survey, [place.replica.key], node)
        and would_fit(survey, place, place.service.revision, node, ())
        for node in survey.state.nodes.values()
        if node.schedulable and node.name != than
    )
