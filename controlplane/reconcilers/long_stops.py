"""Finds the slow stops that an update has to wait for. They do not use up its deadline."""

from collections.abc import Iterable, Iterator
from typing import Final

from controlplane.reconcilers.awaited_databases import why_it_does_not_start
from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus, TaskState

LONG_STOP_MS: Final = Millis(60_000)
"""An old task that may take longer to stop does not use up the deadline of its successor."""


def long_stops(survey: Survey, service: Service, last: Millis) -> Iterator[Millis]:
    """Until when the update has waited for tasks that stop first, and these for their dependents.
    *last* is its last other progress."""
    first = list(_stopping_first(survey, service))
    yield from _ends(survey, first, last)
    if first:
        told = max(survey.now if one.state is TaskState.RUNNING else one.since for one in first)
        before = _told_dependents(survey, service.key)
        yield from (min(told, end) for end in _ends(survey, before, last))


def last_awaited(survey: Survey, app: AppKey) -> Iterator[Task]:
    """For each update of a rolling release, the slow dependent that has ended last. Only that task
    shows how long the update has waited, so it must not be reaped yet."""
    state = survey.state
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        if survey.status_for(service) is not ReleaseStatus.ROLLING:
            continue
        if any(_stopping_first(survey, service)):
            ended = (one for one in _told_dependents(survey, service.key) if one.ended)
            slow = (one for one in ended if one.since > service.since and _is_slow(state, one))
            yield from sorted(slow, key=lambda task: task.since)[-1:]


def why_it_serves_on(survey: Survey, key: ServiceKey) -> str:
    """For which agent or dependent an old task waits before it gets its signal; empty if none."""
    if why := why_it_does_not_start(survey, survey.state.services[key]):
        return why
    tasks = [task for task in _tasks(survey.state, key) if task.ready]
    if not tasks or any(task.wanted for task in tasks):
        return ""
    last = next((one for one in _told_dependents(survey, key) if one.node and not one.ended), None)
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
        if _is_slow(survey.state, task):
            most = survey.state.spec_of(task).container.stop_ms_max
            began = task.since if task.state is TaskState.STOPPING else last
            end = survey.view.jumps.shifted(began) + most
            yield task.since if task.ended else Millis(min(survey.now, end))


def _is_slow(state: State, task: Task) -> bool:
    return state.spec_of(task).container.stop_ms_max > LONG_STOP_MS


def _stopping_first(survey: Survey, service: Service) -> Iterator[Task]:
    """The tasks that were told to make way: its old ones, and those of others with its data."""
    if service.stops_first:
        old = (one for one in _tasks(survey.state, service.key) if one.revision != service.revision)
        yield from (task for task in old if task.successor)
    if service.opened != service.revision:
        yield from (task for task in holders_of_data(survey, service) if not task.wanted)


def _told_dependents(survey: Survey, key: ServiceKey) -> Iterator[Task]:
    """The tasks that are to stop, of services that depend on this one, also through others. Those
    of removed services count too."""
    state, app = survey.state, key.owner
    needs = {
        name: [one.service for one in state.services[ServiceKey(*app, name)].spec.depends_on]
        for name in state.services_of_app.get(app, ())
    }
    removed: dict[str, list[Task]] = {}
    for task in survey.swept.orphans:
        if task.replica.owner.owner == app and task.replica.owner not in state.services:
            removed.setdefault(task.replica.service, []).append(task)
            needs.setdefault(task.replica.service, []).extend(task.needs)
    found = [key.service]
    for needed in found:
        for name, used in needs.items():
            if needed in used and name not in found:
                found.append(name)
                tasks = removed.get(name) or _tasks(state, ServiceKey(*app, name))
                yield from (task for task in tasks if task.desired is Desired.STOP)


def _tasks(state: State, key: ServiceKey) -> Iterator[Task]:
    for replica in state.replicas_in(key):
        yield from state.tasks_in(replica.key)
