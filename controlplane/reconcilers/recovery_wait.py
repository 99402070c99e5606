"""What updates and autoscaling put off while data waits after `orb-server recover`."""

from dataclasses import replace
from typing import Final

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.shared_data import writes_shared_data
from controlplane.state import last_uses
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import data_home
from controlplane.state.scaling import scaled_sidecars
from controlplane.state.tables import Service, State, Task
from orb.ids import ReplicaKey, ServiceKey

MAY_START_EMPTY: Final = (
    "that replica can start empty if the node with its data is cordoned or missing"
)


def why_recovery_holds(survey: Survey, place: Place, revision: int) -> str:
    """Why the update of a placed task to *revision* could not start yet; empty if it could."""
    why = survey.view.why_data_waits
    for task in place.wanted if why else ():
        is_updated = task.node is not None and task.revision != revision
        if is_updated and would_wait(survey, task, revision):
            return f"the old {place.replica.key.name} stays: after the recovery, the new one {why}"
    return ""


def would_wait(survey: Survey, task: Task, revision: int) -> bool:
    """Whether the wait applies to a task of *revision* in the place of this one."""
    return writes_shared_data(survey.state, replace(task, revision=revision))


def most_after_recovery(state: State, service: Service) -> int | None:
    """The number up to which autoscaling may add replicas meanwhile; None for any. A further one
    may have run since the copy, and would start empty before the node with its data is back."""
    sidecars = [one for one in scaled_sidecars(state, service) if one.keeps]
    users = [service, *sidecars] if _may_have_local_data(service) else sidecars
    if not users or _has_one_node(state, service):
        return None
    most = service.spec.replicas
    while any(_has_known_node(state, one, most + 1) for one in users):
        most += 1
    return most


def _may_have_local_data(service: Service) -> bool:
    may_be_local = any(m.is_local or m.is_of_plugin for m in service.spec.task.container.mounts)
    return bool(may_be_local or service.keeps or service.gets_data or service.borrows)


def _has_known_node(state: State, service: Service, number: int) -> bool:
    key = ReplicaKey(*service.key, number)
    return bool(data_home(state, key) or last_uses.node_of(state, key, service.spec.task))


def _has_one_node(state: State, service: Service) -> bool:
    """Whether all new replicas go to the data of a service that always has a single one."""
    app = service.key.owner
    names = state.ties[app].shares.get(service.key.service, ()) if app in state.ties else ()
    return any(
        one.spec.replicas == 1
        and one.spec.autoscale is None
        and one.key.service not in state.ties[app].follows
        and not is_outgoing(state, one.key)
        and data_home(state, ReplicaKey(*one.key, 1)) is not None
        for one in (state.services[ServiceKey(*app, name)] for name in names)
    )
