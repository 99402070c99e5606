"""Records where data is when a cluster leaves the rules of the first release.

Under those, a replica kept its home whichever volumes a release gave it, so an undo found the
former ones without a record. Now such a release changes the home, and only records lead back.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from math import inf
from typing import NamedTuple

from controlplane.state import homes, indexes, last_uses
from controlplane.state.record_limits import newest_left
from controlplane.state.records import Use
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, State
from controlplane.state.used_volumes import volume_of
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Mount, ServiceSpec, TaskSpec


class _Copy(NamedTuple):
    """A volume that a replica has or had at its home."""

    replica: ReplicaKey
    home: NodeName
    volume: str
    """The name under which nodes report it."""
    spec: TaskSpec
    """A spec with only this volume."""
    is_former: bool
    """Whether no replica of the app with that number has it now."""
    is_only_own: bool
    """Whether its service was removed, like another one whose home may be any of several nodes
    with the volume. That one must not be sent to this copy."""
    is_used: bool
    """Whether its service may have had it in a task. If not, the home has it for another one."""


def record(state: State) -> None:
    """Record where each volume was last used, those that only earlier releases have, and those of
    which replicas have their own copies on several nodes."""
    reported: dict[str, set[NodeName]] = {}
    for node in state.nodes.values():
        for volume in node.facts.volumes:
            reported.setdefault(volume, set()).add(node.name)
    copies = [one for app in sorted(state.apps) for one in _copies(state, app, reported)]
    _record_left(state, (one for one in copies if one.is_former and not one.is_only_own))
    _record_own(state, copies)
    _record_last(state, (one for one in copies if one.is_used and not one.is_only_own))
    last_uses.note_running(state, [state.services[key] for key in sorted(state.services)])


def _record_left(state: State, copies: Iterable[_Copy]) -> None:
    found: dict[str, NodeName] = {}
    for one in copies:
        number = one.replica.number
        for data in (f"{one.volume}/{number}", *homes.named_data(one.spec, number)):
            found[data] = one.home
    left: dict[NodeName, list[str]] = {}
    for data, home in found.items():
        left.setdefault(home, []).append(data)
    for home, there in left.items():
        node = state.nodes[home]
        indexes.put_node(state, replace(node, left=newest_left(state, (*node.left, *there))))


def _record_last(state: State, copies: Iterable[_Copy]) -> None:
    """A replica that has yet to start with a volume must find it, also if no task has it now."""
    found = {d.key: one.home for one in copies for d in last_uses.named(one.replica, one.spec)}
    uses: dict[NodeName, list[Use]] = {}
    for key, home in found.items():
        uses.setdefault(home, []).append(Use(key=key))
    for home, there in uses.items():
        last_uses.record(state, home, there)


def _record_own(state: State, copies: Iterable[_Copy]) -> None:
    """A service with a home did not move to a volume of another one: it made its own there.
    The replicas of one service keep theirs too if a later release shares the volume."""
    by_volume: dict[str, list[_Copy]] = {}
    for one in copies:
        by_volume.setdefault(one.volume, []).append(one)
    uses: dict[NodeName, list[Use]] = {}
    for same in by_volume.values():
        is_apart = len({one.home for one in same}) > 1
        for one in (one for one in same if is_apart or one.is_only_own):
            for data in last_uses.named(one.replica, one.spec):
                key = last_uses.own_key(data.key, one.replica.service)
                uses.setdefault(one.home, []).append(Use(key=key))
    for home, there in uses.items():
        last_uses.record(state, home, there)


def _copies(state: State, app: AppKey, reported: Mapping[str, set[NodeName]]) -> Iterator[_Copy]:
    """The newest comes last. A volume that only other nodes have *reported* is from before the
    replica got its home, as when its service was removed and added again. One that no node
    has reported may never have been created: its release may have ended before a task had it."""
    users = _users(state, app)
    former = dict(_former_homes(state, app, reported))
    unclear = {volume for (_, volume), nodes in former.items() if len(nodes) > 1}
    used = set(_used(state, app, reported))
    for spec, mount in _declared(state, app):
        key, volume = ServiceKey(*app, spec.name), f"{app.environment}.{app.app}.{mount.source}"
        task = replace(spec.task, container=replace(spec.task.container, mounts=(mount,)))
        nodes = former.get((key, volume), ())
        there = {ReplicaKey(*key, 1): (one, volume in unclear) for one in nodes if len(nodes) == 1}
        is_replicated = key in state.services and not state.services[key].spec.is_global
        is_used = (spec.name, mount.source) in used
        is_unreported = is_used and volume not in reported
        for replica in state.replicas_in(key)[: spec.replicas] if is_replicated else ():
            node = None if replica.home is None else state.nodes.get(replica.home)
            if node is not None and (volume in node.facts.volumes or is_unreported):
                there[replica.key] = (node.name, False)
        for one, (home, is_only_own) in there.items():
            is_former = one.number > users.get(volume_of(mount), 0)
            yield _Copy(one, home, volume, task, is_former, is_only_own, is_used)


def _users(state: State, app: AppKey) -> dict[tuple[str, str], float]:
    """The highest number of a replica that has each volume now; no limit for a global service."""
    found: dict[tuple[str, str], float] = {}
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        numbers = (one.key.number for one in state.replicas_in(service.key))
        highest = inf if service.spec.is_global else max(1, service.spec.replicas, *numbers)
        for volume in map(volume_of, service.spec.task.container.mounts):
            found[volume] = max(highest, found.get(volume, 0))
    return found


def _used(state: State, app: AppKey, reported: Collection[str]) -> Iterator[tuple[str, str]]:
    """Each service with the volumes that it has had in a finished release or in a placed task, or
    may have had in a task that is no longer known."""
    forgotten: dict[str, int] = {}
    for name in state.services_of_app.get(app, ()):
        for replica in state.replicas_in(ServiceKey(*app, name)):
            tasks = state.tasks_in(replica.key)
            for task in (one for one in tasks if one.node is not None):
                yield from ((name, volume) for volume in state.spec_of(task).local_volumes)
            ended = [task.created_at for task in tasks if task.ended]
            if len(ended) >= ENDED_TASKS_PER_REPLICA_MAX:
                forgotten[name] = max(ended[-ENDED_TASKS_PER_REPLICA_MAX], forgotten.get(name, 0))
    for release in state.releases[app].values():
        is_done = release.status is ReleaseStatus.DONE
        for spec in release.spec.services:
            if is_done or release.at <= forgotten.get(spec.name, -1):
                volumes = spec.task.local_volumes if is_done else _may_exist(app, spec, reported)
                yield from ((spec.name, volume) for volume in volumes)


def _may_exist(app: AppKey, spec: ServiceSpec, reported: Collection[str]) -> Iterator[str]:
    """Its local volumes that a node has *reported*, or that may be from before Orb used them."""
    for mount in spec.task.container.mounts:
        is_reported = f"{app.environment}.{app.app}.{mount.source}" in reported
        if mount.is_local and (is_reported or mount.own_name):
            yield mount.source


def _former_homes(
    state: State, app: AppKey, reported: Mapping[str, set[NodeName]]
) -> Iterator[tuple[tuple[ServiceKey, str], set[NodeName]]]:
    """Each removed service and volume, with the nodes that may have been the home of its first
    replica: those that have all its volumes."""
    for key, volumes in _removed(state, app):
        nodes = set.intersection(*(reported.get(volume, set()) for volume in volumes))
        for volume in sorted(volumes):
            yield (key, volume), nodes


def _removed(state: State, app: AppKey) -> Iterator[tuple[ServiceKey, set[str]]]:
    """The services that the kept releases have removed, oldest first, each with the volumes that
    it has had since it was added."""
    had: dict[ServiceKey, set[str]] = {}
    for _, release in sorted(state.releases[app].items()):
        specs = {ServiceKey(*app, one.name): one for one in release.spec.services}
        for key in [one for one in had if one not in specs]:
            yield key, had.pop(key)
        for key, spec in specs.items() if release.status is ReleaseStatus.DONE else ():
            runs = spec.replicas > 0 and not spec.is_global
            for data in last_uses.named(ReplicaKey(*key, 1), spec.task) if runs else ():
                had.setdefault(key, set()).add(data.reported)


def _declared(state: State, app: AppKey) -> Iterable[tuple[ServiceSpec, Mount]]:
    """The local volumes of the kept releases, each with its replicated service; of equal ones only
    the newest."""
    found: dict[tuple[str, int, tuple[str, str]], tuple[ServiceSpec, Mount]] = {}
    for _, release in sorted(state.releases[app].items(), reverse=True):
        for spec in reversed(release.spec.services):
            for mount in spec.task.container.mounts:
                if mount.is_local and not spec.is_global:
                    found.setdefault((spec.name, spec.replicas, volume_of(mount)), (spec, mount))
    return reversed(found.values())
