"""Volumes that are the same in all environments: external ones, and those of file servers."""

from collections.abc import Collection, Iterator, Sequence
from posixpath import normpath
from typing import NamedTuple

from controlplane.api.overlaps.sides import Overlap, Side, named
from controlplane.state.former_revisions import is_off, last_done
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State
from controlplane.state.written_volumes import may_run, may_share_node
from orb.data_folders import has_database
from orb.ids import AppKey, ServiceKey
from orb.same_storage import place_of_volume
from orb.spec import TaskSpec, VolumeSpec
from orb.volumes import is_on_one_node


class _Use(NamedTuple):
    """A volume to which a version of a service writes."""

    place: tuple[str, str]
    """The name of the volume or the address of the share, and the folder in it."""
    volume: VolumeSpec
    task: TaskSpec
    is_database: bool


def shared_volumes(state: State, nodes: Suitability, then: Side) -> Iterator[Overlap]:
    """The volumes that a service begins to share with a service of its name in another app. Apps of
    one environment share them on purpose, or hand them over: only a running database counts."""
    writers = {one.name: one for one in then.services if not is_off(one) and any(_uses(one.task))}
    for key, theirs in sorted(_of_others(state, then.key, writers).items()):
        is_apart = key.environment != then.key.environment
        own = state.services.get(ServiceKey(*then.key, key.service))
        before = [*_held(state, own)] if own and (is_apart or not is_off(own.spec)) else []
        had = {(use.place, is_refused) for use, is_refused in _meeting(nodes, before, theirs)}
        for use, is_refused in _meeting(nodes, [*_uses(writers[key.service].task)], theirs):
            is_new = had.isdisjoint({(use.place, is_refused), (use.place, True)})
            if is_new and (is_apart or is_refused):
                yield _overlap(key.service, use.volume, key.owner, is_refused=is_refused)


def _of_others(state: State, app: AppKey, names: Collection[str]) -> dict[ServiceKey, list[_Use]]:
    """What the services of these *names* hold in other apps. A task holds its volumes until it has
    ended, which can be long after the release that removes its service."""
    if not names:
        return {}
    found = {
        key: [*_held(state, service)]
        for key, service in state.services.items()
        if key.service in names and key.owner != app
        if key.environment != app.environment or _may_start(state, service)
    }
    for task in state.tasks.values():
        is_stopping = (
            task.replica.service in names and task.node and not (task.wanted or task.ended)
        )
        if is_stopping and (key := task.replica.owner).owner != app:
            found.setdefault(key, []).extend(_uses(state.spec_of(task)))
    return found


def _meeting(
    nodes: Suitability, mine: Sequence[_Use], theirs: Sequence[_Use]
) -> Iterator[tuple[_Use, bool]]:
    """Those of *mine* that have the same data, and whether that is refused. It is for a database,
    unless only one side calls the volume `external`: that declares it as shared."""
    for use in mine:
        volume = use.volume
        for same in (one for one in theirs if one.place == use.place):
            if _is_plain(volume) and _is_plain(same.volume):
                continue
            is_local = is_on_one_node(volume.driver, volume.driver_opts)
            if not is_local or may_share_node(nodes, use.task, same.task):
                yield use, use.is_database and volume.external == same.volume.external


def _may_start(state: State, service: Service) -> bool:
    """Whether it has replicas, or a rollback may still give it some."""
    app = state.apps[service.key.owner]
    good = last_done(state, app.key, app.release + 1)
    former = () if good is None else good.spec.services
    versions = (service.spec, *(one for one in former if one.name == service.spec.name))
    return not all(map(is_off, versions))


def _held(state: State, service: Service) -> Iterator[_Use]:
    """Those of all versions that run or may return. Without replicas, it keeps those that it
    declares and has had on a node."""
    key = service.key
    if is_off(service.spec):
        tasks = (task for one in state.replicas_in(key) for task in state.tasks_in(one.key))
        had = {use.place for task in tasks if task.node for use in _uses(state.spec_of(task))}
        yield from (use for use in _uses(service.spec.task) if use.place in had)
        return
    for revision in state.revisions_of_service.get(key, ()):
        if revision == service.revision or may_run(state, service, revision):
            yield from _uses(state.specs[key, revision])


def _is_plain(volume: VolumeSpec) -> bool:
    """Whether `controlplane.state.written_volumes` checks it."""
    return not (volume.external or volume.driver or volume.driver_opts)


def _overlap(service: str, volume: VolumeSpec, other: AppKey, *, is_refused: bool) -> Overlap:
    remedy = f"give it another `{'device' if _share(volume) else 'name'}` here"
    if is_refused:
        remedy = (
            f"two databases on one volume destroy it: {remedy}. To take the data over, first "
            f"remove {named(other, service)}, and wait until it has stopped: the volume stays"
        )
    what = f"{service} shares the volume {volume.name} with {named(other, service)}"
    return Overlap(what, remedy, is_refused)


def _uses(task: TaskSpec) -> Iterator[_Use]:
    """A value with placeholders may be another one in each environment."""
    for mount in task.container.mounts:
        if (volume := mount.volume) is None or mount.read_only:
            continue
        name = _share(volume) or volume.outside_name or (volume.name if volume.external else "")
        if name and "{{" not in name + mount.subpath:
            is_database = has_database(task, mount.source, mount.target)
            yield _Use((name, normpath(mount.subpath)), volume, task, is_database)


def _share(volume: VolumeSpec) -> str:
    """The server and the path of a volume on a file server; empty for others."""
    is_shared = not (volume.external or is_on_one_node("", volume.driver_opts))
    return place_of_volume(volume) if is_shared else ""
