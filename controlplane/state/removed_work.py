"""Remembers completed or failed work that a release has removed, so that going back does not repeat
it: it may have been a task that empties a database or restores a dump. Going back also removes
`changed_work`."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import pairwise
from typing import Final

from controlplane.state import changed_work, counts, diffs, externals, release_tasks
from controlplane.state.changed_work import is_server
from controlplane.state.former_revisions import data_of, is_off
from controlplane.state.idle_work import has_run_and_is_idle, is_idle_work
from controlplane.state.last_uses import has_completed
from controlplane.state.tables import Release, Service, State
from orb.combined_specs import limited, needed_by
from orb.data_folders import runs_database
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import AppSpec, ServiceSpec

STAYS_REMOVED_RULES: Final = 3
"""Since these rules, an undo or rollback leaves out finished work that was removed since."""
NAMES_MAX: Final = 5
"""Services in the note of a rollback; the rest are counted."""

_Named = Mapping[str, Release]
"""The services that an undo names, each with the release to which it returns."""


def remember(state: State, number: int, service: Service) -> None:
    """Note in the release with that number if the service, which it removes, is work that has
    ended."""
    if state.rules < STAYS_REMOVED_RULES:
        return
    kept = state.releases[service.key.owner]
    then = kept.get(kept[number].restores)
    has_ended = release_tasks.has_completed(state, service) or has_run_and_is_idle(state, service)
    has_ended |= service.would_run_again
    if has_ended or (then is not None and _was_changed(state, then, service.key.service)):
        names = (*kept[number].removed_work, service.key.service)
        kept[number] = replace(kept[number], removed_work=names)


def _was_changed(state: State, then: Release, name: str) -> bool:
    """Whether it is work that had completed in the release *then*, and does something else now."""
    old = diffs.by_name(then.spec).get(name)
    return old is not None and changed_work.would_repeat(state, then, old)


def remember_earlier(state: State) -> None:
    """Note the jobs that were removed under earlier rules. A release that is done shows that its
    jobs have completed; whether other services have, nothing tells any more."""
    for kept in state.releases.values():
        done = sorted(number for number, one in kept.items() if one.status is ReleaseStatus.DONE)
        for before, number in pairwise(done):
            staying = diffs.by_name(kept[number].spec)
            jobs = (one.name for one in kept[before].spec.services if one.is_job and one.replicas)
            if names := tuple(name for name in jobs if name not in staying):
                kept[number] = replace(kept[number], removed_work=names)


def left_out(state: State, then: Release, spec: AppSpec, named: _Named | None = None) -> AppSpec:
    """*spec*, which restores the release *then*, without such work that no other service needs.
    If only *named* services return, these stay."""
    if not named and (rest := changed_work.left_out(state, then, spec)).services:
        spec = rest
    known = diffs.by_name(spec)
    work = set(_returning(state, then, spec, named or {}))
    work |= set(_idle_users(state, then.app, spec, work)).difference(named or ())
    staying = _required_by(known.keys() - work, spec)
    if not staying or len(staying) == len(known):
        return spec
    services = [one for one in spec.services if one.name in staying]
    return replace(limited(spec, services), volumes=spec.volumes)


def _idle_users(state: State, app: AppKey, spec: AppSpec, work: set[str]) -> Iterator[str]:
    """The idle work that is being removed, and would bring some of the other *work* back."""
    known = diffs.by_name(spec)
    for name in state.apps[app].outgoing if work else ():
        service = state.services.get(ServiceKey(*app, name))
        if name not in known or service is None or is_server(known[name]):
            continue
        if is_idle_work(state, service) and not work.isdisjoint(needed_by([name], known)):
            yield name


def _returning(state: State, then: Release, spec: AppSpec, named: _Named) -> list[str]:
    """Such work in *spec* that is not *named*. Each named service brings that of its own release:
    in another one, the name may mean something else."""
    removed = set() if named else _removed_since(state, then)
    for name, source in named.items():
        if work := _removed_since(state, source).difference(named):
            removed |= work.intersection(needed_by([name], diffs.by_name(source.spec)))
    gone = {name for name in removed if ServiceKey(*then.app, name) not in state.services}
    gone |= removed.intersection(_being_removed(state, then))
    return [one.name for one in spec.services if one.name in gone and not is_server(one)]


def _last_with(state: State, then: Release, name: str) -> Release:
    """The last release up to *then* with the service. Before, its name may have meant another."""
    kept = state.releases[then.app]
    earlier = (kept[number] for number in sorted(kept, reverse=True) if number <= then.number)
    return next((one for one in earlier if name in diffs.by_name(one.spec)), then)


def _required_by(names: Iterable[str], spec: AppSpec) -> frozenset[str]:
    """These services and those without which they do not start."""
    strict = {
        one.name: replace(one, depends_on=tuple(need for need in one.depends_on if need.required))
        for one in spec.services
    }
    return frozenset(needed_by(names, strict))


def would_repeat(state: State, then: Release, name: str) -> bool:
    """Whether more replicas of the service, as it was *then*, may repeat completed work."""
    spec, ends = diffs.by_name(then.spec)[name], _completions(state, then, name)
    return not is_server(spec) and (spec.is_job or not ends or any(ends))


def left_off(state: State, then: Release, now: Release, spec: AppSpec) -> AppSpec:
    """*spec*, which restores the release *then*, without replicas of completed work that has none
    *now* and that no other service needs."""
    if state.rules < STAYS_REMOVED_RULES:
        return spec
    keys = (ServiceKey(*now.app, name) for name in state.apps[now.app].outgoing)
    going = (state.services[key].spec for key in keys if key in state.services)
    has = replace(now.spec, services=(*now.spec.services, *going))
    known, off = diffs.by_name(spec), {one.name for one in has.services if is_off(one)}
    work = (one for one in spec.services if one.name in off and not is_server(one))
    done = {one.name for one in work if one.is_job or any(_completions(state, then, one.name))}
    return counts.taken_from(has, spec, done - _required_by(known.keys() - done, spec))


def _completions(state: State, then: Release, name: str) -> list[bool]:
    """For each replica with tasks, whether it has completed. Only the last task tells: a server
    may have ended once and been started again."""
    each = (state.tasks_in(one.key) for one in state.replicas_in(ServiceKey(*then.app, name)))
    return [has_completed(max(tasks, key=lambda task: task.since)) for tasks in each if tasks]


def _removed_since(state: State, then: Release) -> set[str]:
    later = (one for one in state.releases[then.app].values() if one.number > then.number)
    return {name for one in later for name in one.removed_work}.union(_being_removed(state, then))


def _being_removed(state: State, then: Release) -> Iterator[str]:
    """The work that has ended and that the current release removes, if it would run again with its
    spec of the release *then*."""
    before = diffs.by_name(then.spec)
    for name in state.apps[then.app].outgoing:
        service, old = state.services.get(ServiceKey(*then.app, name)), before.get(name)
        if service is None or old is None or not has_run_and_is_idle(state, service):
            continue
        is_same = externals.with_stored_of(then.spec, service.spec).task.runs_as(old.task)
        if not (is_same and release_tasks.has_completed(state, service)):
            yield name


def notes(state: State, then: Release, spec: AppSpec, named: _Named) -> Iterator[str]:
    """Messages about the work of *then* that *spec* leaves out, or repeats if not *named*."""
    known = diffs.by_name(spec)
    for name in _returning(state, then, spec, named):
        if not is_off(known[name]):
            risk = _risk(known[name], spec)
            yield f"{name} runs again, although it had ended before it was removed{risk}"
    yield from _warnings_of_named(state, spec, named)
    for name in sorted(known.keys() - named.keys()):
        service = state.services.get(ServiceKey(*then.app, name))
        if changed_work.would_repeat(state, then, known[name]):
            yield f"{name} runs again in its former version, although that had completed"
        elif service is not None and service.would_run_again and not is_off(known[name]):
            yield f"{name} runs again, although it had completed before it was scaled to 0"
    for name in _missing(then, spec):
        number = _last_with(state, then, name).number
        others = sorted(set(needed_by([name], diffs.by_name(then.spec))) - known.keys() - {name})
        too = f", and {', '.join(others)} too" if others else ""
        how = f"`orbctl undo {then.app.app} {name} {number}` runs it again{too}"
        how += _risk(diffs.by_name(then.spec)[name], spec)
        is_changed = name in diffs.by_name(
            state.releases[then.app][state.apps[then.app].release].spec
        )
        why = (
            "its former version has run already"
            if is_changed
            else "it had ended before it was removed"
        )
        yield f"{name} is left out: {why}; {how}"


def _warnings_of_named(state: State, spec: AppSpec, named: _Named) -> Iterator[str]:
    known = diffs.by_name(spec)
    for name, source in named.items():
        is_back = name in known and name in _removed_since(state, source)
        is_gone = ServiceKey(*source.app, name) not in state.services
        if is_back and is_gone and (risk := _risk(known[name], spec)):
            yield f"warning: {name} had ended before it was removed, and runs again{risk}"


def _risk(work: ServiceSpec, spec: AppSpec) -> str:
    """The end of a sentence, if the *work* writes to data of servers in *spec*; else empty."""
    container = work.task.container
    mounts = tuple(one for one in container.mounts if not one.read_only)
    written = set(data_of(replace(work.task, container=replace(container, mounts=mounts))))
    others = (one for one in spec.services if one.name != work.name)
    users = [
        one.name
        for one in others
        if is_server(one) or runs_database(one.task)
        if any(f"{data}/".startswith(f"{top}/") for data in data_of(one.task) for top in written)
    ]
    if not users or is_server(work) or is_off(work):
        return ""
    return f", which can overwrite newer data of {', '.join(users[:NAMES_MAX])}"


def note_of_rollback(state: State, then: Release, spec: AppSpec, option: str = "") -> str:
    """The same as the end of a message about a rollback; empty if no work is left out. The
    *option* selects the environment."""
    removed = _removed_since(state, then)
    names = [
        one for one in _missing(then, spec) if one in removed or _was_changed(state, then, one)
    ]
    if not names:
        return ""
    more = f" and {len(names) - NAMES_MAX} more" if names[NAMES_MAX:] else ""
    known = diffs.by_name(then.spec)
    first = min(names, key=lambda name: len(set(names).intersection(needed_by([name], known))))
    undo = f"orbctl undo {then.app.app} {first} {then.number}{option}"
    return (
        f"; the rollback leaves out finished work: {', '.join(names[:NAMES_MAX])}"
        f"{more} (`{undo}` runs {first} again{_risk(known[first], spec)})"
    )


def _missing(then: Release, spec: AppSpec) -> list[str]:
    return sorted(diffs.by_name(then.spec).keys() - diffs.by_name(spec).keys())
