"""Recognises work that has completed and was then changed to do something else, such as a tool that
restores another dump. Going back to its former version would restore the former dump again."""

from collections.abc import Iterator
from typing import Final

from controlplane.state import diffs, externals
from controlplane.state.former_revisions import is_off
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.tables import Release, Service, State, Task
from orb.combined_specs import needed_by
from orb.ids import ServiceKey
from orb.spec import AppSpec, ContainerSpec, RestartCondition, ServiceSpec

RUNS_ONCE_RULES: Final = 3
"""Since these rules, going back leaves such work out."""


def among(state: State, then: Release, spec: AppSpec) -> set[str]:
    """Such work that *spec*, which restores the release *then*, would run again although no other
    service depends on it."""
    known = diffs.by_name(spec)
    services = (state.services.get(ServiceKey(*then.app, name)) for name in known)
    work = {
        one.key.service
        for one in services
        if one is not None and would_repeat(state, then, one, known[one.key.service])
    }
    return work and work.difference(needed_by(known.keys() - work, known))


def would_repeat(state: State, then: Release, service: Service, old: ServiceSpec) -> bool:
    """Whether it is such work, if it returns to its version *old* of the release *then*."""
    if state.rules < RUNS_ONCE_RULES or is_server(old) or is_off(old):
        return False
    now = externals.with_stored_of(then.spec, service.spec).task
    if now.runs_as(externals.with_stored_of(then.spec, old).task):
        return False
    if _is_other_build(old.task.container, now.container):
        return False
    tasks = sorted(_tasks(state, service), key=lambda task: task.id)
    if former := [task for task in tasks if task.revision <= then.number]:
        return has_succeeded(former[-1])
    return old.is_job or any(map(has_succeeded, tasks))


def is_server(spec: ServiceSpec) -> bool:
    """Whether this version is meant to keep running, even if it or a later one has ended."""
    restarts = spec.restart.condition is RestartCondition.ANY and not spec.may_finish
    serves = bool(spec.ingress) or any(port.published for port in spec.task.ports)
    return not spec.is_job and (restarts or serves)


def _is_other_build(old: ContainerSpec, new: ContainerSpec) -> bool:
    """Whether another image does the same work. It then belongs to a version of the app, as a
    migration does, or a step that copies the files of a site."""
    was, now = ((one.entrypoint, one.command, one.environment, one.mounts) for one in (old, new))
    return old.image != new.image and was == now


def _tasks(state: State, service: Service) -> Iterator[Task]:
    return (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
