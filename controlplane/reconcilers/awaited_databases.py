"""Finds out how long a service has waited for a database that cannot hear that it must stop.

That time must not count for the deadline. A rollback could not bring the database back, and would
undo the request to start it again.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.survey import Survey
from controlplane.state.commands import RollBack, SetReleaseStatus
from controlplane.state.former_revisions import data_of, is_off
from controlplane.state.kept_databases import is_kept, may_be_kept, why_kept
from controlplane.state.rollouts import after_rollback
from controlplane.state.tables import Release, Service, State, Task
from orb.colocation import joined_by
from orb.data_folders import database_mounts
from orb.ids import Millis, ServiceKey
from orb.lifecycle import Desired, NodeStatus, ReleaseStatus
from orb.spec import ServiceSpec


def waited_until(survey: Survey, service: Service) -> Iterator[Millis]:
    """For each such database: now, or when its agent has returned. If its node has changed again
    since it ended, the time of that end."""
    for task in _told_to_stop(survey, service):
        node = survey.node_of(task)
        if _is_awaited(survey, task):
            yield survey.now
        elif task.ended:
            yield task.since if node is None else min(task.since, node.status_since)
        elif node is not None and node.status is NodeStatus.READY:
            yield node.status_since


def why_it_does_not_start(survey: Survey, service: Service) -> str:
    """The reason and the remedy if it waits for a kept database of its own; else empty."""
    own = (task for task in _holders(survey, service) if task.replica.owner == service.key)
    kept = (task for task in own if is_kept(survey.state, task, survey.now))
    return next((why_kept(task.replica.name, task.node) for task in kept), "")


def unless_it_loses_one(
    survey: Survey, release: Release, rollback: RollBack
) -> RollBack | SetReleaseStatus:
    """The *rollback*, unless it would take away an awaited database. Then a pause, which can be
    resumed; if that would leave a service down, a rollback that spares the database."""
    names = tuple(_lost_by(survey, release, rollback))
    if not names or not _returns_in_pause(survey.state, release, rollback):
        return replace(rollback, spares=names)
    lost = ", ".join(names)
    return SetReleaseStatus(
        app=release.app,
        number=release.number,
        status=ReleaseStatus.PAUSED,
        message=f"{rollback.cause}; a rollback would take away {lost}, which had to wait for a "
        "silent node",
        failed_replica=rollback.failed_replica,
    )


def _returns_in_pause(state: State, release: Release, rollback: RollBack) -> bool:
    """Whether a pause also brings back all old versions. It does not for a service that only serves
    badly, for one that is removed already, or for others than the one that has failed."""
    if not rollback.failed_replica:
        return False
    for old in after_rollback(state, release, rollback).services:
        service = state.services.get(ServiceKey(*release.app, old.name))
        if service is None:
            return False
        is_changed = not is_off(old) and not old.task.runs_as(service.spec.task)
        if is_changed and (old.name != rollback.service or _stays_new(state, service, old)):
            return False
    return True


def _stays_new(state: State, service: Service, old: ServiceSpec) -> bool:
    """Whether a new task has served, and still runs or has had data: a pause does not undo that."""
    has_data = service.is_stateful or data_of(service.spec.task) or data_of(old.task)
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    served = (task for task in tasks if task.revision == service.revision and task.served_since)
    return any(has_data or task.wanted for task in served)


def _lost_by(survey: Survey, release: Release, rollback: RollBack) -> list[str]:
    """The services that wait for such a database now, and that the *rollback* would remove or scale
    to 0. The failure may only be that of a client which lacks them."""
    state = survey.state
    services = (state.services[ServiceKey(*release.app, one.name)] for one in release.spec.services)
    waiting = [
        one.spec
        for one in services
        if not is_off(one.spec)
        and any(_is_awaited(survey, task) for task in _told_to_stop(survey, one))
    ]
    spec = after_rollback(state, release, rollback) if waiting else release.spec
    staying = [one for one in spec.services if not is_off(one)]
    return [one.name for one in waiting if not any(_is_same(one, other) for other in staying)]


def _is_same(one: ServiceSpec, other: ServiceSpec) -> bool:
    """Whether both are one database, perhaps under two names."""
    sources = {mount.source for mount in database_mounts(one.task)}
    is_renamed = any(mount.source in sources for mount in database_mounts(other.task))
    return one.name == other.name or is_renamed


def _is_awaited(survey: Survey, task: Task) -> bool:
    """Whether it is on a silent node and is not given up. A suspect node counts too: its agent may
    have returned only briefly."""
    node = survey.node_of(task)
    if task.ended or node is None or node.status is NodeStatus.READY:
        return False
    return survey.state.brake_since is not None or may_be_kept(survey.state, task)


def with_clients(state: State, waiting: Sequence[Service]) -> list[Service]:
    """The *waiting* services, and those that depend on them or are joined with them, also through
    others. The rest keep their deadlines: a broken version must not stay until an agent returns."""
    apps = {one.key.owner: None for one in waiting}
    keys = (ServiceKey(*app, name) for app in apps for name in state.services_of_app[app])
    left = {key: state.services[key] for key in keys}
    clients: dict[ServiceKey, list[ServiceKey]] = {}
    for client, needed in (pair for one in left.values() for pair in _needs(one)):
        clients.setdefault(needed, []).append(client)
    found = list(waiting)
    for each in found:  # it grows
        found += [left.pop(key) for key in clients.get(each.key, ()) if key in left]
    return found


def _needs(service: Service) -> Iterator[tuple[ServiceKey, ServiceKey]]:
    """Pairs of a service and one that it needs. Joined services need each other."""
    own, app = service.key, service.key.owner
    for one in service.spec.depends_on:
        yield own, ServiceKey(*app, one.service)
    for name in joined_by(service.spec.task.container):
        yield own, ServiceKey(*app, name)
        yield ServiceKey(*app, name), own


def _told_to_stop(survey: Survey, service: Service) -> Iterator[Task]:
    places = survey.kept.get(service.key, ())
    tasks = [task for place in places for task in (*place.stopping, *place.ended)]
    tasks += _holders(survey, service)
    told = (task for task in tasks if task.desired is Desired.STOP and task.node is not None)
    return (task for task in told if database_mounts(survey.state.spec_of(task)))


def _holders(survey: Survey, service: Service) -> Iterator[Task]:
    if service.opened != service.revision or starts_no_tasks(survey, service):
        yield from holders_of_data(survey, service)
