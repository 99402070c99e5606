"""The sidecars of a replica: those that join its network, processes or memory."""

from collections.abc import Iterator

from controlplane.state import colocation
from controlplane.state.former_revisions import earlier_spec, is_outgoing
from controlplane.state.records import Cause
from controlplane.state.tables import Service, State, Task
from orb.colocation import VOLUMES_FROM, joined_by
from orb.data_folders import database_mounts, may_be_shared
from orb.ids import Millis, ReplicaKey, ServiceKey
from orb.lifecycle import Desired
from orb.sidecars import scaled_with, why_own_number
from orb.spec import TaskSpec


def sidecars_of(state: State, key: ReplicaKey) -> Iterator[ReplicaKey]:
    """The sidecars that each task of the replica gets: no jobs, and none that a release removes."""
    return (each for each in colocation.followers(state, key) if _is_sidecar(state, each, key))


def _is_sidecar(state: State, follower: ReplicaKey, key: ReplicaKey) -> bool:
    spec = state.services[follower.owner].spec
    return _is_inside(spec.task, key) and not spec.is_job and not is_outgoing(state, follower.owner)


def missing_sidecar(state: State, task: Task) -> ReplicaKey | None:
    """A sidecar that has worked in the replica, and has not arrived beside this task or is leaving
    it. Nothing waits for a sidecar that has ended by itself."""
    if _has_all_global_ones(state, task):
        return None
    for key in sidecars_of(state, task.replica):
        tasks = [t for t in state.tasks_in(key) if _is_inside(state.spec_of(t), task.replica)]
        here = [t for t in tasks if task.id in t.beside and t.desired is Desired.RUN]
        if any(t.served_since is not None or t.ended for t in here):
            continue
        there = [t for t in tasks if t.node is not None and t not in here and not _was_cut_short(t)]
        if any(map(_has_worked, [t for t in there if t.wanted] or there[-1:])):
            service = state.services[key.owner]
            if not is_forbidden_copy(state, service, service.opened, key.number):
                return key
    return None


def awaits_first_sidecar(state: State, task: Task) -> bool:
    """Whether the task is of a new replica of an autoscaling service, and a sidecar that follows
    that service has not served in it yet. Nothing waits for one that fails, or that had no task
    when the replica became ready: such a replica has requests already."""
    if state.services[task.replica.owner].spec.autoscale is None:
        return False
    since = _first_served(state, task.replica)
    if since is None:
        return False
    for key in sidecars_of(state, task.replica):
        sidecar, replica = state.services[key.owner], state.replicas.get(key)
        tasks = state.tasks_in(key)
        coming = (t for t in tasks if t.wanted or (_was_cut_short(t) and t.successor))
        is_in_time = any(t.created_at <= since for t in coming)
        if not is_in_time or (replica is not None and replica.failures):
            continue
        has_tried = any(
            t.served_since is not None or (t.ended and t.desired is Desired.RUN) for t in tasks
        )
        if not has_tried and _follows_autoscaling(state, sidecar):
            return True
    return False


def _follows_autoscaling(state: State, sidecar: Service) -> bool:
    app = sidecar.key.owner
    ties = state.ties.get(app)
    if ties is None or sidecar.key.service not in ties.follows:
        return False
    specs = (state.services[ServiceKey(*app, name)].spec for name in state.services_of_app[app])
    return scaled_with(sidecar.spec, {one.name: one for one in specs}) is not None


def is_forbidden_copy(state: State, service: Service, revision: int, number: int) -> bool:
    """Whether a sidecar has this replica only because its newest revision follows autoscaling,
    while copies of the older *revision* would share data or repeat work; or whether it would be a
    second server on the files of a database."""
    if revision == service.revision or number == 1:
        return False
    if _was_single_database(state, service, revision):
        return True
    if not _follows_autoscaling(state, service):
        return False
    old = earlier_spec(state, service, revision)
    if old is None or not why_own_number(old):
        return False
    return number > (old.replicas if old.autoscale is None else old.autoscale.most)


def _was_single_database(state: State, service: Service, revision: int) -> bool:
    """Whether the older *revision* had one replica, with a database on files that further ones
    could reach too. Nobody has asked for that if the newest revision does not mount them."""
    task = state.specs.get((service.key, revision))
    if task is None:
        return False
    left = (one for one in database_mounts(task) if one not in service.spec.task.container.mounts)
    old = earlier_spec(state, service, revision) if any(map(may_be_shared, left)) else None
    return old is not None and old.replicas <= 1 and not (old.is_global or old.autoscale)


def _first_served(state: State, key: ReplicaKey) -> Millis | None:
    """When the replica was first ready since it was added; None if its tasks do not show that."""
    tasks = state.tasks_in(key)
    added = max((task.id for task in tasks if task.cause is Cause.NEW), default=None)
    times = (task.served_since for task in tasks if added is not None and task.id >= added)
    return min((at for at in times if at is not None), default=None)


def surplus_around(state: State, task: Task) -> Iterator[Task]:
    """The tasks of which this one is a sidecar, if scaling removes its replica and theirs."""
    if task.beside and _is_scaled_away(state, task):
        for other in filter(None, map(state.tasks.get, task.beside)):
            if _is_scaled_away(state, other) and _is_inside(state.spec_of(task), other.replica):
                yield other


def _is_scaled_away(state: State, task: Task) -> bool:
    service = state.services.get(task.replica.owner)
    if service is None or service.spec.is_global:
        return False
    return task.replica.number > service.spec.replicas


def _has_all_global_ones(state: State, task: Task) -> bool:
    """Whether each sidecar of a global task has worked beside it. Only its node is searched:
    finding the replicas of its sidecars takes a look at all of them."""
    key = task.replica.owner
    ties = state.ties.get(key.owner)
    if ties is None or task.node is None or not state.services[key].spec.is_global:
        return False
    beside = (t for t in state.tasks_at(task.node) if task.id in t.beside and t.wanted)
    there = {t.replica.service for t in beside if t.served_since is not None}
    return there.issuperset(ties.followers.get(key.service, ()))


def arrivals(state: State, task: Task) -> Iterator[Millis]:
    """When sidecars became ready beside the task; not those that fail, and may do so for ever."""
    for key in _sidecars_at(state, task):
        if key in state.replicas and not state.replicas[key].failures:
            beside = [t for t in state.tasks_in(key) if task.id in t.beside]
            if not any(t.ended and t.desired is Desired.RUN for t in beside):  # of any revision
                yield from (t.served_since for t in beside if t.served_since is not None)


def _sidecars_at(state: State, task: Task) -> Iterator[ReplicaKey]:
    """The sidecars of the task's replica. For a global service only those that are beside the task,
    which spares a look at all nodes."""
    if task.node is None or not state.services[task.replica.owner].spec.is_global:
        return sidecars_of(state, task.replica)
    beside = (t.replica for t in state.tasks_at(task.node) if task.id in t.beside)
    known = (key for key in beside if key.owner in state.services)
    return (key for key in known if _is_sidecar(state, key, task.replica))


def _has_worked(task: Task) -> bool:
    return task.served_since is not None and (task.wanted or task.desired is Desired.STOP)


def _was_cut_short(task: Task) -> bool:
    """Whether it was stopped before it was ready: that does not show whether the sidecar works."""
    return task.served_since is None and task.desired is Desired.STOP


def _is_inside(spec: TaskSpec, leader: ReplicaKey) -> bool:
    return joined_by(spec.container).get(leader.service, VOLUMES_FROM) != VOLUMES_FROM
