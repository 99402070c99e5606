"""Finds the dependencies that completed work passes on to the services that wait for it.

Work that a release leaves unchanged does not run again, so it does not wait for a new version of
the migration before it. The services behind it must do that.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter

from controlplane.reconcilers.awaited_replicas import was_complete
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Service, State
from orb.combined_specs import needed_by
from orb.ids import AppKey, ServiceKey
from orb.spec import Condition, Dependency

_ByWork = Mapping[str, Sequence[Dependency]]


def inherited_needs(survey: Survey, service: Service) -> list[Dependency]:
    """The dependencies that the service awaits in place of the work before it."""
    if not any(link.condition is Condition.COMPLETED for link in service.spec.depends_on):
        return []
    app = service.key.owner
    if app not in survey.passed_on:
        survey.passed_on[app] = _passed_on(survey.state, app)
    found = dict.fromkeys(_inherited(service, survey.passed_on[app]))
    return [need for need in found if need not in service.spec.depends_on]


def _inherited(service: Service, passed_on: _ByWork) -> Iterator[Dependency]:
    for link in service.spec.depends_on:
        if link.condition is Condition.COMPLETED:
            for need in passed_on.get(link.service, ()):
                yield need if link.required else replace(need, required=False)


def _passed_on(state: State, app: AppKey) -> _ByWork:
    """For each open service, the changed dependencies that it has not waited for. Empty if the
    services depend on each other in a cycle."""
    services = {name: state.services[ServiceKey(*app, name)] for name in state.services_of_app[app]}
    changed = {name: one for name, one in services.items() if not was_complete(state, one)}
    links = {name: [on.service for on in one.spec.depends_on] for name, one in services.items()}
    try:
        order = list(TopologicalSorter(links).static_order())
    except CycleError:
        return {}
    found: dict[str, list[Dependency]] = {}
    rewired = _with_later_needs(state, app, changed)
    for name in order:
        if (work := services.get(name)) and work.is_open:
            found[name] = [
                need
                for need in dict.fromkeys((*work.spec.depends_on, *_inherited(work, found)))
                if need.service in changed
                and (name in rewired or not _has_waited(work, changed[need.service]))
            ]
    return found


def _with_later_needs(state: State, app: AppKey, services: Mapping[str, Service]) -> set[str]:
    """The *services* whose chain has got a dependency since their revision. That does not repeat
    work, so they may have begun without it."""
    kept, found = state.releases[app], set[str]()
    now = {one.name: one for one in kept[state.apps[app].release].spec.services}
    for number in kept.keys() & {one.revision for one in services.values()}:
        then = (one for one in kept[number].spec.services if one.name in now)
        if grown := {one.name for one in then if {*now[one.name].depends_on} - {*one.depends_on}}:
            names = (name for name, one in services.items() if one.revision == number)
            found.update(name for name in names if not grown.isdisjoint(needed_by([name], now)))
    return found


def _has_waited(work: Service, other: Service) -> bool:
    """Whether the *work* began when the *other* had its newest revision. Revisions alone do not
    tell: a new stored secret gives completed work a higher one."""
    is_later = work.revision >= other.revision and work.since >= other.since
    return is_later and work.opened == work.revision
