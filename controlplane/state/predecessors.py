"""Removed services that serve until the one that takes over their data or ports can start.

That may take long: it may wait for a migration, which a pause holds or which fails.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from controlplane.state import claims, diffs
from controlplane.state.changed_work import would_repeat
from controlplane.state.exclusive import successors
from controlplane.state.former_revisions import data_of, last_done, outgoing
from controlplane.state.idle_work import is_idle_work
from controlplane.state.tables import Service, State
from orb.colocation import joined_by
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, ServiceSpec

WAITS_FOR_SUCCESSOR_RULES: Final = 3
"""Since these rules, they stay. Before, their release removed them at once."""


def still_serving(
    state: State, app: AppKey, number: int, spec: AppSpec
) -> tuple[Mapping[str, ServiceSpec], Mapping[str, str]]:
    """The removed services that stay when release *number* begins, each with the spec to run; and
    the value of `App.successors`."""
    found = list(_predecessors(state, app, number, spec))
    going = {**outgoing(state, app, number, spec), **{old.name: old for old, _ in found}}
    services = [state.services[ServiceKey(*app, name)] for name in going]
    good = last_done(state, app, number)
    going |= {
        one.spec.name: one.spec
        for one in services
        if is_idle_work(state, one) or (good and would_repeat(state, good, going[one.spec.name]))
    }
    return claims.staying(state, app, spec, going), {old.name: new.name for old, new in found}


def _predecessors(
    state: State, app: AppKey, number: int, spec: AppSpec
) -> Iterator[tuple[ServiceSpec, ServiceSpec]]:
    """The services of the last good release that release *number* removes only later, each with its
    successor: a new service that has dependencies and has not started."""
    good = last_done(state, app, number)
    if good is None or state.rules < WAITS_FOR_SUCCESSOR_RULES:
        return
    before, wanted = diffs.by_name(good.spec), diffs.by_name(spec)
    for name in (each for each in before if each not in wanted):
        old = state.services.get(ServiceKey(*app, name))
        if old is None or not _runs_only(state, old, before[name]):
            continue
        heirs = list(successors(state, old.spec, before, spec))
        if len(heirs) != 1 or heirs[0].name in before or not heirs[0].depends_on:
            continue
        new = state.services.get(ServiceKey(*app, heirs[0].name))
        if (new is None or not new.opened) and _are_alone(old.spec, heirs[0], spec):
            yield before[name], heirs[0]


def awaited_by(state: State, service: Service) -> list[str]:
    """The outgoing services that must be removed before a new service opens."""
    app = None if service.opened else state.apps.get(service.key.owner)
    pairs = () if app is None else app.successors.items()
    return [old for old, new in pairs if new == service.key.service]


def _runs_only(state: State, service: Service, good: ServiceSpec) -> bool:
    """Whether the service has no other version than the *good* one, and so no other data."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    is_same = service.opened == service.revision and service.spec.task.runs_as(good.task)
    return is_same and all(task.ended or task.revision == service.revision for task in tasks)


def _are_alone(old: ServiceSpec, new: ServiceSpec, spec: AppSpec) -> bool:
    """Whether no other service must be on their nodes. It would be placed before these are known
    from the data that *old* leaves."""
    if any(one.is_global or joined_by(one.task.container) for one in (old, new)):
        return False
    data = {*data_of(old.task), *data_of(new.task)}
    return all(
        data.isdisjoint(data_of(one.task)) and new.name not in joined_by(one.task.container)
        for one in spec.services
        if one.name != new.name
    )
