"""Remembers work that had completed when a release changed it, such as a tool that then restores
another dump. Going back to its former version would restore the former dump again."""

from collections.abc import Container, Iterable
from dataclasses import replace
from typing import Final

from controlplane.state import diffs, externals, indexes, release_tasks
from controlplane.state.former_revisions import is_off
from controlplane.state.last_tasks import has_completed_work
from controlplane.state.tables import Release, Service, State
from orb.colocation import joined_by
from orb.combined_specs import limited, needed_by
from orb.ids import ServiceKey
from orb.images import is_same_name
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


def note_scaled_away(state: State, old: Service | None) -> None:
    """Note whether the service, which was *old* before a release, is completed work without
    replicas now. The note outlasts a scaling back, which may be cancelled in time."""
    if old is None or state.rules < RUNS_ONCE_RULES:
        return
    now = state.services[old.key]
    each = (state.tasks_in(one.key) for one in state.replicas_in(old.key))
    ends = (has_completed_work(old.spec, tasks[-1]) for tasks in each if tasks)
    ran = not is_server(now.spec) and (old.ran_before or (is_off(now.spec) and any(ends)))
    if ran != now.ran_before:
        indexes.put_service(state, replace(now, ran_before=ran))


def left_out(state: State, then: Release, spec: AppSpec) -> AppSpec:
    """*spec*, which restores the release *then*, without such work that only finished work depends
    on. It has no services if there is nothing else."""
    known = diffs.by_name(spec)
    work = {name for name in known if would_repeat(state, then, known[name])}
    if not work:
        return spec
    finished = {name for name in known if _stays_finished(state, then, known[name])}
    waiting = {name for name in known.keys() - finished if _is_repeated(state, then, known[name])}
    needed = set(needed_by(known.keys() - work - waiting - finished, known))
    joined = (name for one in finished for name in joined_by(known[one].task.container))
    needed.update(needed_by(joined, known))
    work -= needed
    work |= {name for name in waiting - needed if work.intersection(needed_by([name], known))}
    services = [_without(work, one) for one in spec.services if one.name not in work]
    return replace(limited(spec, services), volumes=spec.volumes) if work else spec


def is_all_of(state: State, then: Release) -> bool:
    """Whether a return to the release would only repeat such work."""
    return bool(then.spec.services) and not left_out(state, then, then.spec).services


def _without(names: Container[str], service: ServiceSpec) -> ServiceSpec:
    needs = tuple(one for one in service.depends_on if one.service not in names)
    return replace(service, depends_on=needs)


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


def _unchanged(state: State, then: Release, old: ServiceSpec) -> Service | None:
    """The service, if it is no server and still has the version *old*."""
    service = state.services.get(ServiceKey(*then.app, old.name))
    if service is None or is_server(old):
        return None
    return service if _task(then, service.spec).runs_as(_task(then, old)) else None


def _stays_finished(state: State, then: Release, old: ServiceSpec) -> bool:
    service = _unchanged(state, then, old)
    return service is not None and release_tasks.has_completed(state, service)


def _is_repeated(state: State, then: Release, old: ServiceSpec) -> bool:
    """Whether it had completed, and a dependency has restarted it. Unless it has completed again,
    it would run as soon as that is gone."""
    if _unchanged(state, then, old) is None or not any(one.restart for one in old.depends_on):
        return False
    later = (one for one in state.releases[then.app].values() if one.number > then.number)
    return any(old.name in one.changed_work for one in later)


def first_notes(state: State, good: Release | None) -> set[int]:
    """For each completed work, the first release after the *good* one that has changed or removed
    it. Without that note, a rollback would run the work again."""
    if good is None:
        return set()
    kept = state.releases[good.app]
    later = (kept[number] for number in sorted(kept, reverse=True) if number > good.number)
    first = {name: one.number for one in later for name in (*one.changed_work, *one.removed_work)}
    return set(first.values())


def _had_completed(state: State, then: Release, old: ServiceSpec) -> bool:
    """Whether this version had completed when a later release first changed or removed it."""
    kept = state.releases[then.app]
    for later in (kept[number] for number in sorted(kept) if number > then.number):
        new = next((one for one in later.spec.services if one.name == old.name), None)
        if new is None or not _task(then, new).runs_as(_task(then, old)):
            return old.name in later.changed_work or old.name in later.removed_work
    return False


def _task(then: Release, spec: ServiceSpec) -> TaskSpec:
    """Stored secrets do not go back, and do not repeat work."""
    return externals.with_stored_of(then.spec, spec).task


def _is_other_build(old: ContainerSpec, new: ContainerSpec) -> bool:
    """Whether another image does the same work. It then belongs to a version of the app, as a
    migration does, or a step that copies the files of a site."""
    was, now = ((one.entrypoint, one.command, one.environment, one.mounts) for one in (old, new))
    pins = {one.image_digest.rpartition("@")[2] for one in (old, new)}
    return not (len(pins) == 1 and is_same_name(old.image, new.image)) and was == now
