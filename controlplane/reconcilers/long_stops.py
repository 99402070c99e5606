"""Finds the slow stops that an update has to wait for. They do not use up its deadline."""

from collections.abc import Iterable, Iterator
from typing import Final

from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Service, State, Task
from orb.ids import Millis, ServiceKey
from orb.lifecycle import Desired, TaskState

LONG_STOP_MS: Final = Millis(60_000)
"""An old task that may take longer to stop does not use up the deadline of its successor."""


def long_stops(survey: Survey, service: Service, last: Millis) -> Iterator[Millis]:
    """Until when the update has waited for tasks that stop first, and these for their dependents.
    *last* is its last other progress."""
    first = list(_stopping_first(survey, service))
    yield from _ends(survey, first, last)
    if first:
        told = max(survey.now if one.state is TaskState.RUNNING else one.since for one in first)
        before = _told_dependents(survey.state, service.key)
        yield from (min(told, end) for end in _ends(survey, before, last))


def why_it_serves_on(state: State, key: ServiceKey) -> str:
    """For which dependent a task of the service waits before it gets its signal; empty if none."""
    tasks = [task for task in _tasks(state, key) if task.ready]
    if not tasks or any(task.wanted for task in tasks):
        return ""
    last = next((one for one in _told_dependents(state, key) if one.node and not one.ended), None)
    if last is None:
        return ""
    return (
        f"{tasks[0].replica.name} serves until its dependent {last.replica.name} has ended its old "
        f"task on {last.node}"
    )


def _ends(survey: Survey, tasks: Iterable[Task], last: Millis) -> Iterator[Millis]:
    """Until when the slow ones have been stopping, within their grace period. Before the signal,
    their requests have that period too, from about the *last* progress."""
    for task in tasks:
        most = survey.state.spec_of(task).container.stop_ms_max
        if most > LONG_STOP_MS:
            began = task.since if task.state is TaskState.STOPPING else last
            yield task.since if task.ended else Millis(min(survey.now, began + most))


def _stopping_first(survey: Survey, service: Service) -> Iterator[Task]:
    """The tasks that were told to make way: its old ones, and those of others with its data."""
    if service.stops_first:
        old = (one for one in _tasks(survey.state, service.key) if one.revision != service.revision)
        yield from (task for task in old if task.successor)
    if service.opened != service.revision:
        yield from (task for task in holders_of_data(survey, service) if not task.wanted)


def _told_dependents(state: State, key: ServiceKey) -> Iterator[Task]:
    """The tasks that are to stop, of services that depend on this one, also through others."""
    others = [ServiceKey(*key.owner, name) for name in state.services_of_app.get(key.owner, ())]
    found = [key]
    for needed in found:
        for other in others:
            needs = (one.service for one in state.services[other].spec.depends_on)
            if needed.service in needs and other not in found:
                found.append(other)
                yield from (task for task in _tasks(state, other) if task.desired is Desired.STOP)


def _tasks(state: State, key: ServiceKey) -> Iterator[Task]:
    for replica in state.replicas_in(key):
        yield from state.tasks_in(replica.key)
