"""Replicas that have their own copy of a volume that another service shares.

Replicas that share a volume with a single one start on its node. Those that already had data on
other nodes stay there. Nodes record that, so that they also return there after they have lost their
homes: by a release that gives them other volumes, or by a deletion.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from controlplane.state import indexes, last_uses
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_uses import OF, Data, own_key
from controlplane.state.left_data import node_with_external
from controlplane.state.records import Use
from controlplane.state.tables import Release, Service, State, Task
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey, TaskId
from orb.spec import AppSpec, TaskSpec

NODES_NAMED_MAX: Final = 5
"""Nodes that a warning names; it counts the others."""


def note(state: State, services: Sequence[Service]) -> None:
    """Record which copy each of several replicas has of a volume that is or was on several nodes,
    also if it was scaled away. A later release may add the service that shares it."""
    copies = [
        (replica.key, data, replica.home)
        for service in (services if state.rules >= last_uses.LAST_USES_RULES else ())
        if service.spec.task.local_volumes and not service.spec.is_global
        for replica in state.replicas_in(service.key)
        if replica.home is not None and replica.home in state.nodes
        for data in _used_at(state, replica.key, replica.home)
    ]
    last = {data.name: home for _, data, home in copies}
    apart = {data.name for _, data, home in copies if home != last[data.name]}
    several = {one.key for one in services if copies and len(state.replicas_in(one.key)) > 1}
    copies = [one for one in copies if one[0].owner in several]
    owned = {key.rpartition(OF)[0] for key in state.used_on if OF in key} if copies else ()
    uses: dict[NodeName, list[Use]] = {}
    for key, data, home in copies:
        if data.name in apart or data.key in owned:
            uses.setdefault(home, []).append(Use(key=own_key(data.key, key.service)))
    for home, there in uses.items():
        last_uses.record(state, home, there)


def _used_at(state: State, key: ReplicaKey, home: NodeName) -> Iterator[Data]:
    """The volumes that the replica has used at its home. The last use by its number may be that of
    another service."""
    served = (t for t in state.tasks_in(key) if t.node == home and t.served_since is not None)
    had = {data for task in served for data in last_uses.named(key, state.spec_of(task))}
    for data in last_uses.named(key, state.services[key.owner].spec.task):
        if data in had or last_uses.node_with(state, data.key) == home:
            yield data


class _Held(NamedTuple):
    """Where the new name of a renamed replica has data."""

    has_own_copies: bool
    volumes: Sequence[tuple[str, NodeName]]

    def may_draw_away(self, had: Sequence[str], node: NodeName) -> bool:
        """Whether it has own copies, or gets a volume with data on another node."""
        added = (there for one, there in self.volumes if one not in had)
        return self.has_own_copies or any(there != node for there in added)


def pass_on(state: State, app: AppKey, before: Sequence[Service]) -> None:
    """Give the own copies of the services that a release removes to those that it adds with the
    same volumes, as in a rename. Only volumes that were shared count, and those of which the new
    name has an older copy; `taken_over` finds the others. *before* are the services as they were.
    """
    users = Counter(one for old in before for one in dict.fromkeys(old.spec.task.local_volumes))
    names = {old.key.service for old in before}
    gone = {
        old.key.service
        for old in before
        if old.key not in state.services or is_outgoing(state, old.key)
    }
    heirs: dict[str, list[tuple[str, bool]]] = {}
    for name in state.services_of_app.get(app, ()) if gone else ():
        task = state.services[ServiceKey(*app, name)].spec.task
        for volume in () if name in names else task.local_volumes:
            if users[volume]:
                heir = (name, users[volume] > 1)
                heirs.setdefault(f"{app.environment}.{app.app}.{volume}", []).append(heir)
    known: dict[ReplicaKey, _Held] = {}
    for old in (old for old in before if old.key.service in gone and not old.spec.is_global):
        _pass_on_last_uses(state, old, heirs, known)
    for key in sorted(state.used_on) if heirs else ():
        data, of, owner = key.rpartition(OF)
        if of and owner in gone and (node := last_uses.node_with(state, key)) is not None:
            uses = [
                Use(key=own_key(data, name))
                for name, was_shared in heirs.get(data.partition("/")[0], ())
                if was_shared or own_key(data, name) in state.used_on
            ]
            last_uses.record(state, node, uses)


def _pass_on_last_uses(
    state: State,
    old: Service,
    heirs: Mapping[str, Sequence[tuple[str, bool]]],
    known: dict[ReplicaKey, _Held],
) -> None:
    """Put the data of each replica before the older copies of its new name, also those of other
    volumes, and before the data of volumes that it gets with that name. `note` records no own
    copies for a service with a single replica. *known* is a cache: hundreds may share a volume."""
    for number in range(1, max(1, old.spec.replicas) + 1):
        for data in last_uses.named(ReplicaKey(*old.key, number), old.spec.task):
            node = last_uses.node_with(state, data.key)
            is_own = last_uses.node_with(state, own_key(data.key, old.key.service)) == node
            had = (data.name,) if is_own else old.spec.task.local_volumes  # it may wait for others
            for name, _ in heirs.get(data.reported, ()):
                key = ReplicaKey(*old.key.owner, name, number)
                own = Use(key=own_key(data.key, name))
                if node is None or state.used_on.get(own.key) == (node, own):
                    continue
                if key not in known:
                    known[key] = _held(state, key)
                if known[key].may_draw_away(had, node):
                    last_uses.record(state, node, [own])
                    del known[key]


def _held(state: State, key: ReplicaKey) -> _Held:
    spec = state.services[key.owner].spec.task
    volumes = [
        (one, node)
        for one in spec.local_volumes
        for node in last_uses.nodes_of_volume(state, key, spec, one)
    ]
    return _Held(node_of(state, key, spec) is not None, volumes)


def move_waiting(state: State, before: Sequence[Service]) -> None:
    """Move replicas that do not run, and that a release leaves no data at their homes: to their own
    copies, else to what they share with fewer replicas of another service. *before* are the
    services of the app as they were."""
    for old in before if state.used_on else ():
        service = state.services.get(old.key)
        if service is None or service.spec.is_global or service.revision == old.revision:
            continue
        for replica in state.replicas_in(service.key):
            key, spec, home = replica.key, service.spec.task, replica.home
            runs = any(task.node and not task.ended for task in state.tasks_in(key))
            if runs or home is None or home not in state.nodes:  # its records are set aside
                continue
            found = node_of(state, key, spec) or _node_of_shared(state, key, spec)
            if found in {None, home}:
                continue
            external = not _has_only_waited(state, key, spec)
            if not last_uses.may_have_data(state, key, home, external=external):
                indexes.put_replica(state, replace(replica, home=found, home_since=TaskId(0)))


def _has_only_waited(state: State, key: ReplicaKey, spec: TaskSpec) -> bool:
    """Whether the replica has had no node since it was deleted, and left its external volumes
    beside its own copies. Its home is then only that of a service which shares those volumes."""
    own = node_of(state, key, spec)
    is_new = all(task.node is None for task in state.tasks_in(key))
    return is_new and own is not None and node_with_external(state, key) == own


def _node_of_shared(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    counts = (one.spec.replicas for one in _sharers(state, state.services[key.owner]))
    count = min((one for one in counts if 0 < one < key.number), default=0)
    first = ReplicaKey(*key.owner, (key.number - 1) % count + 1) if count else None
    return None if first is None else last_uses.node_of(state, first, spec)


def left_behind(
    state: State, key: ReplicaKey, spec: TaskSpec, home: NodeName
) -> Iterator[tuple[Data, NodeName]]:
    """Its own copies on other nodes than *home*, each with its node. It may have gone on with the
    volume at *home* while its service was global, which is not recorded."""
    for data, node in of_replica(state, key, spec):
        if node != home and not last_uses.was_placed_with(state, key, data, home):
            yield data, node


def volumes_at(state: State, key: ReplicaKey, spec: TaskSpec, node: NodeName) -> Iterator[str]:
    """The volumes of *spec* of which the replica has its own copy on the node."""
    return (data.name for data, there in of_replica(state, key, spec) if there == node)


def node_of(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    """The node with an own copy of a volume of *spec*."""
    return next((node for _, node in of_replica(state, key, spec)), None)


def node_of_older(state: State, task: Task) -> NodeName | None:
    """The same for a task of an older version, unless its replica has had one of its external
    volumes at its home: nothing records which copy of that is the newer one."""
    key, spec = task.replica, state.spec_of(task)
    external = {m.source for m in spec.container.mounts if m.volume and m.volume.external}
    home = state.replicas[key].home
    there = (state.spec_of(one) for one in state.tasks_in(key) if home and one.node == home)
    has_moved = any(external.intersection(one.local_volumes) for one in there)
    return None if has_moved else node_of(state, key, spec)


def of_replica(state: State, key: ReplicaKey, spec: TaskSpec) -> Iterator[tuple[Data, NodeName]]:
    """Its own copies of the volumes of *spec*, each with its node."""
    for data in () if state.services[key.owner].spec.is_global else last_uses.named(key, spec):
        node = last_uses.node_with(state, own_key(data.key, key.service))
        if node is not None and last_uses.may_still_have(state, key, data, node):
            yield data, node


def warnings(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """Warnings about volumes that services begin to share, though the replicas of one have their
    data on more nodes than the other one can be on."""
    had = {one.name: one for one in earlier.services} if earlier else {}
    for declared in release.spec.services if state.rules >= last_uses.LAST_USES_RULES else ():
        service, old = (
            state.services[ServiceKey(*release.app, declared.name)],
            had.get(declared.name),
        )
        sharers = _sharers(state, service)
        count = len({*_homes(state, service)}) if sharers else 0
        for other in sharers if count > 1 else ():
            name = other.key.service
            new = {*declared.task.local_volumes}.intersection(other.spec.task.local_volumes)
            if old is not None and name in had and old.replicas >= declared.replicas:
                new -= {*old.task.local_volumes}.intersection(had[name].task.local_volumes)
            if new and 0 < other.spec.replicas < count and not is_outgoing(state, other.key):
                yield (
                    f"warning: the replicas of {declared.name} stay with their data on {count} "
                    f"nodes, so only those beside {name} share {', '.join(sorted(new))} with it: "
                    "the others have their own. Use a volume that all nodes reach, such as NFS"
                )


def of_unused(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """Warnings about volumes that return from another service, and are on more nodes than replicas
    will use. The first release made such copies, and recorded nothing that tells which is meant."""
    had = {one.name: one.task.local_volumes for one in earlier.services} if earlier else {}
    new = [
        (one, data)
        for one in (release.spec.services if state.rules >= last_uses.LAST_USES_RULES else ())
        for data in dict.fromkeys(last_uses.named(ReplicaKey(*release.app, one.name, 1), one.task))
        if data.name not in had.get(one.name, ())
    ]
    former = _former_users(state, release) if new else {}
    for declared, data in new:
        if {declared.name} < former.get(data.name, set()):
            users = [one.spec for one in _users(state, release, data)]
            nodes = sorted(n.name for n in state.nodes.values() if data.reported in n.facts.volumes)
            is_global = any(one.is_global for one in users)
            if not is_global and 0 < max(one.replicas for one in users) < len(nodes):
                named, more = ", ".join(nodes[:NODES_NAMED_MAX]), len(nodes) - NODES_NAMED_MAX
                named += f" and {more} more" if more > 0 else ""
                yield (
                    f"warning: {declared.name} gets {data.words} back, which has other data on "
                    f"each of {named}. It cannot use all: check with `orbctl describe "
                    f"{release.app.app}.{declared.name}` that it runs where the data that you need "
                    "is"
                )


def _former_users(state: State, release: Release) -> dict[str, set[str]]:
    """The services that have had each volume in the kept releases before this one."""
    found: dict[str, set[str]] = {}
    for one in state.releases[release.app].values():
        for spec in one.spec.services if one.number < release.number else ():
            for volume in spec.task.local_volumes:
                found.setdefault(volume, set()).add(spec.name)
    return found


def _users(state: State, release: Release, data: Data) -> Iterator[Service]:
    for one in release.spec.services:
        if data.name in one.task.local_volumes:
            yield state.services[ServiceKey(*release.app, one.name)]


def _homes(state: State, service: Service) -> Iterator[NodeName]:
    """The nodes with the data of its replicas, also of those that are yet to return."""
    for number in range(1, service.spec.replicas + 1):
        key = ReplicaKey(*service.key, number)
        replica = state.replicas.get(key)
        home = node_of(state, key, service.spec.task) if replica is None else replica.home
        if home is not None and home in state.nodes:
            yield home


def _sharers(state: State, service: Service) -> list[Service]:
    ties = state.ties.get(service.key.owner)
    names = () if ties is None else ties.shares.get(service.key.service, ())
    return [state.services[ServiceKey(*service.key.owner, name)] for name in names]
