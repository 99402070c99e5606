"""The unnamed volumes that a version may have before it runs: only then is its image known."""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from controlplane.state.former_folders import (
    UNNAMED_VOLUMES_STAY_RULES,
    contents_of,
    image_of,
    not_replaced,
)
from controlplane.state.former_revisions import is_off
from controlplane.state.tables import Service, State
from orb.ids import ReplicaKey
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import ServiceSpec, TaskSpec


def with_good_folders(state: State, old: Service, new: Service) -> Service:
    """The *new* version with the folders of the last good one too. Versions in between may have
    lacked them, but were never done or had no replicas."""
    spec, rules = new.spec.task, state.rules
    if not old.kept or rules < UNNAMED_VOLUMES_STAY_RULES:
        return new
    contents = contents_of(spec, rules)
    good = not_replaced(state, spec, [*dict.fromkeys(_good_folders(state, old))])
    folders = [folder for folder in good if folder not in new.keeps]
    if not folders or contents == contents_of(old.spec.task, rules):
        return new
    if any(
        contents_of(one.task, rules) == contents for one in _done(state, old) if not is_off(one)
    ):
        return new  # it has run, so its own folders are known
    for other in _has_run_as(state, old, spec):
        lacked = {*not_replaced(state, other, folders)} - {*_folders_of(state, old, other)}
        folders = [folder for folder in folders if folder not in lacked]
    return replace(new, keeps=(*new.keeps, *folders))


def _good_folders(state: State, service: Service) -> Iterator[str]:
    """The folders of the last good version that had replicas, and of the good ones since; some may
    repeat."""
    for one in _good_versions(state, service):
        yield from _folders_of(state, service, one.task)


def good_contents(state: State, service: Service) -> list[str]:
    """The images and mounts of these versions, whose folders the service must not forget. The one
    that had replicas is the last."""
    if not service.kept or state.rules < UNNAMED_VOLUMES_STAY_RULES:
        return []
    return [contents_of(one.task, state.rules) for one in _good_versions(state, service)]


def _good_versions(state: State, service: Service) -> Iterator[ServiceSpec]:
    for one in _done(state, service):
        yield one
        if not is_off(one):
            return


def expected(state: State, key: ReplicaKey, spec: TaskSpec) -> list[str]:
    """The folders that a version inherits, unless the replica has already run it. Not those that
    the last good one lacked: another replica may have reported them, and its own data is old."""
    service = state.services[key.owner]
    folders = _folders_of(state, service, spec)
    if not folders or has_run(state, key, spec):
        return []
    if not any(_done(state, service)):
        return folders
    return [folder for folder in folders if folder in _good_folders(state, service)]


def has_run(state: State, key: ReplicaKey, spec: TaskSpec) -> bool:
    """Whether a known task of the replica has run with the image and the mounts of *spec*."""
    contents = contents_of(spec, state.rules)
    return any(contents_of(one, state.rules) == contents for one in _started(state, key))


def _started(state: State, key: ReplicaKey) -> Iterator[TaskSpec]:
    """The specs of the known tasks of a replica that have run."""
    for task in state.tasks_in(key):
        if task.state is TaskState.RUNNING or task.served_since or task.started_at:
            yield state.spec_of(task)


def _has_run_as(state: State, service: Service, spec: TaskSpec) -> Iterable[TaskSpec]:
    """The versions with the image of *spec* that have run, and so tell which volumes it lacks."""
    specs = (one for each in state.replicas_in(service.key) for one in _started(state, each.key))
    same = (one for one in specs if image_of(one) == image_of(spec))
    return {contents_of(one, state.rules): one for one in same}.values()


def _done(state: State, service: Service) -> Iterator[ServiceSpec]:
    """The service in the releases that were done since it was added, the newest first."""
    for _, release in sorted(state.releases[service.key.owner].items(), reverse=True):
        if release.status is ReleaseStatus.DONE:
            specs = (one for one in release.spec.services if one.name == service.key.service)
            if (spec := next(specs, None)) is None:
                return
            yield spec


def _folders_of(state: State, service: Service, spec: TaskSpec) -> list[str]:
    """The folders with unnamed volumes that the service has, or last had, under *spec*."""
    if not (service.keeps or service.kept):
        return []
    contents = contents_of(spec, state.rules)
    is_present = contents == contents_of(service.spec.task, state.rules)
    folders = service.keeps if is_present else service.kept.get(contents, ())
    return not_replaced(state, spec, folders)
