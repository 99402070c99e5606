"""Marks the global services whose release is done although no node could try their version.

The release does not wait for ever. Instead, the service records the release to which it returns if
it fails on the first nodes that come back (controlplane.reconcilers.trials).
"""

from collections.abc import Iterator
from typing import Final

from controlplane.state import indexes
from controlplane.state.diffs import by_name
from controlplane.state.drafts import changed
from controlplane.state.former_revisions import data_of, last_done
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.tables import Release, Service, State
from orb.combined_specs import needed_by
from orb.ids import AppKey, ServiceKey
from orb.spec import FailureAction

TRIES_LATER_RULES: Final = 3
"""Since these rules, a version that is done untried can still be rolled back."""


def mark(state: State, done: Release) -> None:
    """Update the marks of an app's services when a release is *done*."""
    for service in _services(state, done.app) if state.rules >= TRIES_LATER_RULES else ():
        number = _way_back(state, done, service)
        if number != service.untried_after:
            indexes.put_service(state, changed(service, untried_after=number))


def ways_back(state: State, app: AppKey) -> set[int]:
    """The releases to which untried services of the app may return."""
    return {one.untried_after for one in _services(state, app) if one.untried_after}


def untried_with(state: State, service: Service) -> list[Service]:
    """The untried services of its app that return to the same release, including itself."""
    services = _services(state, service.key.owner)
    same = (one for one in services if one.untried_after == service.untried_after)
    return [one for one in same if one is service or is_harmless(state, one)]


def is_harmless(state: State, service: Service) -> bool:
    """Whether it can return while nobody watches. Not with data, which even a version that was
    never ready may have converted; nor if removed services would return, such as a job."""
    kept = state.releases[service.key.owner]
    had = by_name(kept[service.untried_after].spec) if service.untried_after in kept else {}
    old = had.get(service.key.service)
    if old is None or service.is_stateful or data_of(old.task) or data_of(service.spec.task):
        return False
    has = by_name(kept[state.apps[service.key.owner].release].spec)
    return all(name in has for name in needed_by([old.name], had))


def _services(state: State, app: AppKey) -> Iterator[Service]:
    return (state.services[ServiceKey(*app, name)] for name in state.services_of_app.get(app, ()))


def _way_back(state: State, done: Release, service: Service) -> int:
    """The release before its untried versions; 0 if it must not return. An undo or rollback starts
    no trial, so that two versions never replace each other in turns."""
    spec = service.spec
    if not spec.is_global or spec.is_job:
        return 0
    good = last_done(state, done.app, done.number)
    if good is None or spec.update.failure_action is not FailureAction.ROLLBACK:
        return 0
    if not _differs(good, service):
        return service.untried_after
    back = state.releases[done.app].get(service.untried_after, None if done.restores else good)
    if back is None or not _differs(back, service) or _was_tried(state, service):
        return 0
    return back.number if by_name(back.spec)[spec.name].mode is spec.mode else 0


def _differs(release: Release, service: Service) -> bool:
    """Whether the release had another version of the service."""
    then = by_name(release.spec).get(service.key.service)
    return then is not None and not then.task.runs_as(service.spec.task)


def _was_tried(state: State, service: Service) -> bool:
    """Whether a task of its newest revision has served or completed."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    new = (task for task in tasks if task.revision == service.revision)
    return any(task.served_since is not None or has_succeeded(task) for task in new)
