"""Jobs and one-time tasks that a release removes while they do not run.

A removed server returns to its last good version and serves until the release is done. Such work
must stay as it is instead: another run may empty a database.
"""

from typing import Final

from controlplane.state import release_tasks
from controlplane.state.finishing import WORKER_AFTER_MS
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import ended_by_itself, has_succeeded
from controlplane.state.one_time_tasks import is_tied, may_listen
from controlplane.state.tables import Service, State, Task
from orb.ids import ServiceKey
from orb.lifecycle import Desired
from orb.one_time_work import looks_like_work

STAYS_IDLE_RULES: Final = 3
"""Since these rules, such work keeps its spec and gets no task."""


def is_idle_work(state: State, service: Service) -> bool:
    """Whether it is work that has completed, has failed, or waits for its dependencies."""
    each = [state.tasks_in(one.key) for one in state.replicas_in(service.key)]
    tasks = [task for some in each for task in some]
    if state.rules < STAYS_IDLE_RULES or any(task.wanted for task in tasks):
        return False
    last = [some[-1] for some in each if some]
    has_completed = release_tasks.has_completed(state, service)
    if service.spec.is_job or (has_completed and all(map(has_succeeded, last))):
        return True
    if any(map(_ran_until_stopped, tasks)) or not all(map(ended_by_itself, last)):
        return False
    app = service.key.owner
    specs = [state.services[ServiceKey(*app, name)].spec for name in state.services_of_app[app]]
    is_known_to_end = any(map(has_succeeded, tasks))  # whatever ports its image exposes
    if not is_known_to_end and (any(map(may_listen, tasks)) or is_tied(specs, service.spec)):
        return False
    return looks_like_work(specs, service.spec)


def _ran_until_stopped(task: Task) -> bool:
    """Whether it ran for long, and until it was told to stop."""
    ran_ms = task.since - (task.served_since or task.since)
    return task.desired is not Desired.RUN and ran_ms >= WORKER_AFTER_MS


def has_run_and_is_idle(state: State, service: Service) -> bool:
    """Whether it is such work, and has had a task."""
    has_run = any(state.tasks_in(one.key) for one in state.replicas_in(service.key))
    return has_run and is_idle_work(state, service)


def stays_idle(state: State, service: Service) -> bool:
    """Whether it is such work, and the current release removes it."""
    return is_outgoing(state, service.key) and is_idle_work(state, service)
