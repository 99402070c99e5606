"""Excuses a service that fails while another one that it calls is still starting. Without
`condition: service_healthy`, many clients end and restart until their database is up."""

from collections.abc import Iterator
from typing import Final

from controlplane.reconcilers.replica_tasks import starts_within_ms
from controlplane.reconcilers.survey import Survey
from controlplane.routing.derive import names_of
from controlplane.state.tables import Service, State, Task
from orb.ids import Millis, ServiceKey
from orb.mentions import mentioned

START_MS: Final = Millis(2 * 60_000)
"""How long a start is an excuse, unless the health check allows a longer one."""


def started_at(survey: Survey, service: Service) -> Millis:
    """Since when the services that it calls have been ready; now if one is starting. A service that
    has failed itself is no excuse."""
    times = (_ready_since(survey, one) for one in _called(survey.state, service))
    return Millis(max(times, default=0))


def _called(state: State, service: Service) -> Iterator[Service]:
    """The services of its app that its manifest names, also through others."""
    app = service.key.owner
    services = [state.services[ServiceKey(*app, name)] for name in state.services_of_app[app]]
    known = {name: one for one in services for name in (*names_of(one), one.key.service.lower())}
    seen, waiting = {service.key}, [service]
    while waiting:
        for word in mentioned(waiting.pop().spec):
            other = known.get(word.lower())
            if other is not None and other.key not in seen:
                seen.add(other.key)
                waiting.append(other)
                yield other


def _ready_since(survey: Survey, service: Service) -> int:
    state = survey.state
    tasks = [task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key)]
    wanted = [task for task in tasks if task.wanted]
    if served := [task.served_since for task in wanted if task.served_since is not None]:
        return min(served)
    return survey.now if any(_is_starting(survey, service, task) for task in wanted) else 0


def _is_starting(survey: Survey, service: Service, task: Task) -> bool:
    """Whether it is the first attempt of this version, and not overdue."""
    has_failed = any(at >= service.since for at in survey.state.replicas[task.replica].failures)
    is_due = survey.now - task.created_at > max(START_MS, starts_within_ms(service))
    return task.node is not None and not has_failed and not is_due
