"""Finds the dependencies that a stopped service waits for when it is started again.

Its revision is open already, so only this keeps the order of `depends_on` after a cold backup. It
counts only services that were stopped too, and has a limit: their health may need this service.
The wait must cost neither its room nor a deadline, because the rollback would switch it off again.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.cluster_members import is_member
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.task_survey import SwitchedOn
from controlplane.state.former_revisions import is_off
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.records import Cause
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, Millis, NodeName, ServiceKey
from orb.resources import Resources
from orb.spec import Condition, Dependency

WAITS_MS_MAX: Final = Millis(5 * 60_000)
"""After this time, or half of the shortest deadline of its app, the service starts without them."""


def needs_at_start(survey: Survey, service: Service) -> Iterator[Dependency]:
    """Its dependencies that were started again too, until it has got its first task. Members of a
    database cluster start together: none is healthy without a majority."""
    app = service.key.owner
    since = _switched_on(survey, app).since if service.spec.depends_on else {}
    at, state = since.get(service.key.service), survey.state
    if at is None or any(task.wanted or task.created_at >= at for task in _tasks(state, service)):
        return
    if not _keeps_its_room(survey, service):
        return
    for need in _past_finished_work(survey, service, since):
        other = state.services.get(ServiceKey(*app, need.service))
        if other and not (is_member(survey, service) and is_member(survey, other)):
            yield need


def first_created(survey: Survey, service: Service) -> Iterator[Millis]:
    """When such a wait may have ended, which counts as progress of the release."""
    release = survey.release_of(service)
    if release is not None and service.spec.depends_on and not service.spec.is_global:
        new = (task for task in _tasks(survey.state, service) if task.cause is Cause.NEW)
        yield from sorted(task.created_at for task in new if task.created_at > release.at)[:1]


def _keeps_its_room(survey: Survey, service: Service) -> bool:
    """Whether it still fits if all other replicas that the app lacks come first: on any node, or on
    each that may have its data."""
    state, app = survey.state, service.key.owner
    needs = survey.switched_on[app].needs

    def has_room(name: NodeName) -> bool:
        return needs.fits(state.nodes[name].facts.capacity - state.reserved.get(name, Resources()))

    nodes = (one.name for one in state.nodes.values() if one.schedulable)
    suitable = (name for name in nodes if survey.belongs_on(service, name))
    is_tied = service.key.service in state.ties.get(app, ())
    if not (service.spec.task.container.mounts or service.is_stateful or is_tied):
        return any(map(has_room, suitable))
    homes = (one.home for one in state.replicas_in(service.key))
    known = {*homes, *(task.node for task in _tasks(state, service))}
    return all(map(has_room, [name for name in known if name and name in state.nodes] or suitable))


def _tasks(state: State, service: Service) -> Iterator[Task]:
    return (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))


def _past_finished_work(
    survey: Survey, service: Service, since: Mapping[str, Millis]
) -> Iterator[Dependency]:
    """Work that was not stopped does not run again, so its own dependencies take its place."""
    needs, passed = list(service.spec.depends_on), set()
    for need in needs:
        if need.service in since:
            yield need
        elif need.condition is Condition.COMPLETED and need.service not in passed:
            passed.add(need.service)
            work = survey.state.services.get(ServiceKey(*service.key.owner, need.service))
            its = work.spec.depends_on if work else ()
            needs += (replace(one, required=one.required and need.required) for one in its)


def _switched_on(survey: Survey, app: AppKey) -> SwitchedOn:
    if app not in survey.switched_on:
        state = survey.state
        services = [state.services[ServiceKey(*app, one)] for one in state.services_of_app[app]]
        most_ms = min(WAITS_MS_MAX, min(map(allowed_ms, services)) // 2)
        since = _started_again(survey, app, most_ms)
        lacking = (need for one in services if since for need in _lacking(state, one))
        survey.switched_on[app] = SwitchedOn(since, sum(lacking, Resources()))
    return survey.switched_on[app]


def _started_again(survey: Survey, app: AppKey, within_ms: int) -> dict[str, Millis]:
    kept = survey.state.releases.get(app, {})
    found: dict[str, Millis] = {}
    for number in sorted(kept):
        if number - 1 in kept and survey.waited_ms(kept[number].at) < within_ms:
            were_off = {one.name for one in kept[number - 1].spec.services if is_off(one)}
            are_on = {one.name for one in kept[number].spec.services if not is_off(one)}
            found |= dict.fromkeys(sorted(were_off), kept[number].at)
            found = {name: at for name, at in found.items() if name in are_on}
    return found


def _lacking(state: State, service: Service) -> list[Resources]:
    """What each of its replicas without a node reserves, unless it has completed."""
    served = {
        task.replica
        for task in _tasks(state, service)
        if (task.wanted and task.node) or has_succeeded(task)
    }
    count = 1 if service.spec.is_global else service.spec.replicas
    return [service.spec.task.reservations] * (count - len(served))
