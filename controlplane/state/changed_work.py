"""Remembers work that had completed when a release changed it, such as a tool that then restores
another dump. Going back to its former version would restore the former dump again."""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from controlplane.state import diffs, externals, release_tasks
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Release, Service, State
from orb.combined_specs import needed_by
from orb.ids import ServiceKey
from orb.spec import AppSpec, ContainerSpec, RestartCondition, ServiceSpec, TaskSpec

RUNS_ONCE_RULES: Final = 3
"""Since these rules, going back leaves such work out."""


def completed(state: State, services: Iterable[Service]) -> list[Service]:
    """Those that have completed, before a release takes effect."""
    if state.rules < RUNS_ONCE_RULES:
        return []
    work = (one for one in services if not is_server(one.spec))
    return [one for one in work if release_tasks.has_completed(state, one)]


def remember(state: State, made: Release, before: Iterable[Service]) -> None:
    """Note in the release which of the `completed` services it has given a new revision."""
    now = ((one, state.services.get(one.key)) for one in before)
    names = tuple(old.key.service for old, new in now if new and new.revision != old.revision)
    if names:
        kept = state.releases[made.app]
        kept[made.number] = replace(kept[made.number], changed_work=names)


def among(state: State, then: Release, spec: AppSpec) -> set[str]:
    """Such work that *spec*, which restores the release *then*, would run again although nothing
    that runs needs it; with the finished work that depends on it."""
    known = diffs.by_name(spec)
    work = {name for name in known if would_repeat(state, then, known[name])}
    if not work:
        return work
    finished = {name for name in known if _stays_finished(state, then, known[name])}
    needed = set(needed_by(known.keys() - work - finished, known))
    work -= needed
    return work | {
        name for name in finished - needed if work.intersection(needed_by([name], known))
    }


def would_repeat(state: State, then: Release, old: ServiceSpec) -> bool:
    """Whether a service is such work, if it returns to its version *old* of the release *then*."""
    service = state.services.get(ServiceKey(*then.app, old.name))
    if service is None or is_server(old) or is_off(old):
        return False
    was, now = _task(then, old), _task(then, service.spec)
    if now.runs_as(was) or _is_other_build(was.container, now.container):
        return False
    return _had_completed(state, then, old)


def is_server(spec: ServiceSpec) -> bool:
    """Whether this version is meant to keep running, even if it or a later one has ended."""
    restarts = spec.restart.condition is RestartCondition.ANY and not spec.may_finish
    serves = bool(spec.ingress) or any(port.published for port in spec.task.ports)
    return not spec.is_job and (restarts or serves)


def _stays_finished(state: State, then: Release, old: ServiceSpec) -> bool:
    """Whether it is work that has completed as *old*, and no release has changed since."""
    service = state.services.get(ServiceKey(*then.app, old.name))
    if service is None or is_server(old) or not _task(then, service.spec).runs_as(_task(then, old)):
        return False
    return release_tasks.has_completed(state, service) or _had_completed(state, then, old)


def _had_completed(state: State, then: Release, old: ServiceSpec) -> bool:
    """Whether a later release has found this version completed, before any has changed it."""
    kept = state.releases[then.app]
    for later in (kept[number] for number in sorted(kept) if number > then.number):
        if old.name in later.changed_work or old.name in later.removed_work:
            return True
        new = next((one for one in later.spec.services if one.name == old.name), None)
        if new is None or not _task(then, new).runs_as(_task(then, old)):
            break
    return False


def _task(then: Release, spec: ServiceSpec) -> TaskSpec:
    """Stored secrets do not go back, and do not repeat work."""
    return externals.with_stored_of(then.spec, spec).task


def _is_other_build(old: ContainerSpec, new: ContainerSpec) -> bool:
    """Whether another image does the same work. It then belongs to a version of the app, as a
    migration does, or a step that copies the files of a site."""
    was, now = ((one.entrypoint, one.command, one.environment, one.mounts) for one in (old, new))
    return (old.image, old.image_digest) != (new.image, new.image_digest) and was == now
