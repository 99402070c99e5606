"""Finds the dependencies that a stopped service waits for when it is started again.

Its revision is open already, so only this keeps the order of `depends_on` after a cold backup. It
counts only services that were stopped too, and has a limit: their health may need this service.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.cluster_members import is_member
from controlplane.reconcilers.survey import Survey
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Service
from orb.ids import AppKey, Millis, ServiceKey
from orb.spec import Condition, Dependency

WAITS_MS_MAX: Final = Millis(5 * 60_000)
"""After this time, or half of its deadline, the service starts without them."""


def needs_at_start(survey: Survey, service: Service) -> Iterator[Dependency]:
    """Its dependencies that were started again too, until it has got its first task. Members of a
    database cluster start together: none is healthy without a majority."""
    app = service.key.owner
    since = _switched_on(survey, app) if service.spec.depends_on else {}
    at, state = since.get(service.key.service), survey.state
    if at is None or survey.waited_ms(at) >= allowed_ms(service) // 2:
        return
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    if any(task.wanted or task.created_at >= at for task in tasks):
        return
    for need in _past_finished_work(survey, service, since):
        other = state.services.get(ServiceKey(*app, need.service))
        if other and not (is_member(survey, service) and is_member(survey, other)):
            yield need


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


def _switched_on(survey: Survey, app: AppKey) -> Mapping[str, Millis]:
    """The services that recent releases have started again, each with the time."""
    if app not in survey.switched_on:
        kept = survey.state.releases.get(app, {})
        found: dict[str, Millis] = {}
        for number in sorted(kept):
            if number - 1 in kept and survey.waited_ms(kept[number].at) < WAITS_MS_MAX:
                were_off = {one.name for one in kept[number - 1].spec.services if is_off(one)}
                are_on = {one.name for one in kept[number].spec.services if not is_off(one)}
                found |= dict.fromkeys(sorted(were_off), kept[number].at)
                found = {name: at for name, at in found.items() if name in are_on}
        survey.switched_on[app] = found
    return survey.switched_on[app]
