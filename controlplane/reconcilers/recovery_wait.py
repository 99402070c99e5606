"""What updates and autoscaling put off while data waits after `orb-server recover`."""

from dataclasses import replace

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.shared_data import writes_shared_data
from controlplane.state import last_uses
from controlplane.state.homes import data_home
from controlplane.state.tables import Service, State, Task
from orb.ids import ReplicaKey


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
    may_be_local = any(m.is_local or m.is_of_plugin for m in service.spec.task.container.mounts)
    if not (may_be_local or service.keeps or service.gets_data or service.borrows):
        return None
    key = ReplicaKey(*service.key, service.spec.replicas + 1)
    while data_home(state, key) or last_uses.node_of(state, key, service.spec.task):
        key = key._replace(number=key.number + 1)
    return key.number - 1
