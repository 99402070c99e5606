"""Finds out how long a service has waited for a database that cannot hear that it must stop.

That time must not count for the deadline. A rollback could not bring the database back, and would
undo the request to start it again.
"""

from collections.abc import Iterator, Sequence

from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.survey import Survey
from controlplane.state.kept_databases import may_be_kept
from controlplane.state.tables import Service, State, Task
from orb.colocation import joined_by
from orb.data_folders import database_mounts
from orb.ids import Millis, ServiceKey
from orb.lifecycle import Desired, NodeStatus


def waited_until(survey: Survey, service: Service) -> Iterator[Millis]:
    """For each such database: now, or when its agent has returned."""
    for task in _told_to_stop(survey, service):
        node = survey.node_of(task)
        if node is None or not database_mounts(survey.state.spec_of(task)):
            continue
        if node.status is NodeStatus.READY:
            if not task.ended or task.since >= node.status_since:
                yield node.status_since
        elif not task.ended and may_be_kept(survey.state, task):
            yield survey.now  # also on a suspect node: its agent may have returned only briefly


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
    if service.opened != service.revision or starts_no_tasks(survey, service):
        tasks += holders_of_data(survey, service)
    return (task for task in tasks if task.desired is Desired.STOP)
