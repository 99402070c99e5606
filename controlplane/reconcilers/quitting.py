"""Recognises a server whose new version ends with exit code 0, such as one that goes into the
background. `restart: on-failure` does not start it again, but it has not completed any work."""

from dataclasses import replace
from typing import Final

from controlplane.reconcilers.replaced_servers import replaces_server
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.reconcilers.updated import watch_ms
from controlplane.state.former_revisions import has_been_good, last_done
from controlplane.state.last_tasks import ended_by_itself, has_succeeded, runs_once
from controlplane.state.lost_work import is_awaited, serves_without_port
from controlplane.state.tables import Service, State, Task
from orb.ids import Millis
from orb.lifecycle import TaskState
from orb.spec import RestartCondition

SERVED_MS: Final = 60_000
"""How long a former version must have been healthy to show that a service without a port serves."""


def ends_unlike_before(state: State, place: Place) -> bool:
    """Whether the newest revision of a server has ended with 0 within its monitoring period, where
    a good one has served without such an end. Not if others wait for it to complete."""
    service, last = place.service, place.last
    if service.spec.restart.condition is not RestartCondition.ON_FAILURE:
        return False
    if last is None or last.revision != service.revision or place.count(service.revision):
        return False
    served_ms = last.since - (last.served_since or last.since)
    if not has_succeeded(last) or served_ms > max(watch_ms(service), PROVE_MS):
        return False
    is_server = not runs_once(service.spec) or (
        serves_without_port(state, service) and _has_served_before(place, last)
    )
    if not is_server or is_awaited(state, service):
        return False
    return _kept_running(state, place) or replaces_server(state, service)


def last_long_served(state: State, place: Place, now: Millis) -> Task | None:
    """The newest task that shows a service without a port to be a server. Retries of a failed
    release must not displace it from the history."""
    service = place.service
    if service.spec.restart.condition is not RestartCondition.ON_FAILURE:
        return None
    if not (runs_once(service.spec) and serves_without_port(state, service)):
        return None
    tasks = (*place.wanted, *place.stopping, *place.ended)
    proven = (task for task in tasks if _ready_ms(task, now) >= SERVED_MS)
    return max(proven, key=lambda task: task.id, default=None)


def _has_served_before(place: Place, last: Task) -> bool:
    """Whether another revision was ready for long. Work may just have been interrupted."""
    tasks = (*place.wanted, *place.stopping, *place.ended)
    others = (task for task in tasks if task.revision != last.revision)
    return any(_ready_ms(task, last.since) >= SERVED_MS for task in others)


def _ready_ms(task: Task, now: Millis) -> int:
    """The longest time for which it was ready. A lost task has no record of its last time."""
    if task.state is TaskState.LOST and task.served_since and not task.unready_since:
        return task.since - task.served_since
    return max(task.was_ready_ms, now - (task.ready_since or now))


def _kept_running(state: State, place: Place) -> bool:
    """Whether a good version has served here without ending. Before an untried one, it is enough
    that it has completed nowhere: of a drained node, only completed tasks are kept."""
    service = place.service
    tasks = (*place.wanted, *place.stopping, *place.ended)
    old = [task for task in tasks if _is_of_good_version(state, service, task)]
    if old or not service.untried_after:
        has_served = any(task.served_since and not ended_by_itself(task) for task in old)
        return has_served and not any(map(has_succeeded, old))
    if min(state.revisions_of_service[service.key]) > service.untried_after:
        return True  # spares a pass over all nodes for each node
    others = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return not any(has_succeeded(one) and one.revision <= service.untried_after for one in others)


def _is_of_good_version(state: State, service: Service, task: Task) -> bool:
    """Whether the task has another revision, with which a release was done. A restart since the
    last such release has the same spec, but has proven nothing."""
    app = state.apps[service.key.owner]
    good = last_done(state, app.key, app.release + 1)
    if task.revision == service.revision or good is None or task.revision > good.number:
        return False
    return has_been_good(state, service.key, replace(service.spec, task=state.spec_of(task)))
