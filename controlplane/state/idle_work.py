"""Jobs and one-time tasks that a release removes while they do not run.

A removed server returns to its last good version and serves until the release is done. Such work
must stay as it is instead: another run may empty a database.
"""

from typing import Final

from controlplane.state import release_tasks
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.one_time_tasks import may_listen
from controlplane.state.tables import Service, State
from orb.ids import ServiceKey
from orb.one_time_work import looks_like_work

STAYS_IDLE_RULES: Final = 3
"""Since these rules, such work keeps its spec and gets no task."""


def is_idle_work(state: State, service: Service) -> bool:
    """Whether it is work that has completed, has failed, or waits for its dependencies."""
    each = [state.tasks_in(one.key) for one in state.replicas_in(service.key)]
    tasks = [task for some in each for task in some]
    if state.rules < STAYS_IDLE_RULES or any(task.wanted for task in tasks):
        return False
    if service.spec.is_job or release_tasks.has_completed(state, service):
        return True
    if any(map(may_listen, tasks)) or not all(ended_by_itself(some[-1]) for some in each if some):
        return False
    app = service.key.owner
    specs = (state.services[ServiceKey(*app, name)].spec for name in state.services_of_app[app])
    return looks_like_work(specs, service.spec)


def has_run_and_is_idle(state: State, service: Service) -> bool:
    """Whether it is such work, and has had a task."""
    has_run = any(state.tasks_in(one.key) for one in state.replicas_in(service.key))
    return has_run and is_idle_work(state, service)


def stays_idle(state: State, service: Service) -> bool:
    """Whether it is such work, and the current release removes it."""
    return is_outgoing(state, service.key) and is_idle_work(state, service)
