"""Replicas that have their own copy of a volume that another service shares.

Replicas that share a volume with a single one start on its node. Those that already had data on
other nodes stay there. Nodes record that, so that they also return there after they have lost their
homes: by a release that gives them other volumes, or by a deletion.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.state import last_uses
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.records import Use
from controlplane.state.tables import Release, Service, State
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.spec import AppSpec, TaskSpec

_OF: Final = " of "


def note(state: State, services: Sequence[Service]) -> None:
    """Record the own copies of these services, also of replicas that were scaled away."""
    for service in services if state.used_on else ():
        replicas = state.replicas_in(service.key)
        for other in _sharers(state, service) if len(replicas) > 1 else ():
            theirs = {one.home for one in state.replicas_in(other.key) if one.home is not None}
            for replica in replicas if theirs else ():
                if replica.home in state.nodes and replica.home not in theirs:
                    _note_replica(state, replica.key, replica.home, other)


def _note_replica(state: State, key: ReplicaKey, home: NodeName, other: Service) -> None:
    for data in last_uses.named(key, state.services[key.owner].spec.task):
        is_shared = data.name in other.spec.task.local_volumes
        if is_shared and last_uses.node_with(state, data.key) == home:
            last_uses.record(state, home, [Use(key=_key(data.key, key.service))])


def pass_on(state: State, app: AppKey, before: Sequence[Service]) -> None:
    """Give the own copies of the services that a release removes to those that it adds with the
    same volumes, as in a rename. *before* are the services of the app as they were."""
    names = {old.key.service for old in before}
    gone = {
        old.key.service
        for old in before
        if old.key not in state.services or is_outgoing(state, old.key)
    }
    heirs: dict[str, list[str]] = {}
    for name in state.services_of_app.get(app, ()) if gone else ():
        task = state.services[ServiceKey(*app, name)].spec.task
        for volume in () if name in names else task.local_volumes:
            heirs.setdefault(f"{app.environment}.{app.app}.{volume}", []).append(name)
    for key in sorted(state.used_on) if heirs else ():
        data, of, owner = key.rpartition(_OF)
        if of and owner in gone and (node := last_uses.node_with(state, key)) is not None:
            uses = [Use(key=_key(data, name)) for name in heirs.get(data.partition("/")[0], ())]
            last_uses.record(state, node, uses)


def volumes_at(state: State, key: ReplicaKey, spec: TaskSpec, node: NodeName) -> Iterator[str]:
    """The volumes of *spec* of which the replica has its own copy on the node."""
    for data in last_uses.named(key, spec):
        is_recorded = last_uses.node_with(state, _key(data.key, key.service)) == node
        if is_recorded and last_uses.has_copy(state, key, data, node):
            yield data.name


def node_of(state: State, key: ReplicaKey, spec: TaskSpec) -> NodeName | None:
    """The node with an own copy of a volume of *spec*, unless a replica of that number has used the
    volume elsewhere since."""
    for data in last_uses.named(key, spec):
        node = last_uses.node_with(state, _key(data.key, key.service))
        if node is not None and node in last_uses.nodes_of_volume(state, key, spec, data.name):
            return node
    return None


def warnings(state: State, release: Release, earlier: AppSpec | None) -> Iterator[str]:
    """Warnings about volumes that services begin to share, though the replicas of one have their
    data on more nodes than the other one can be on."""
    had = {one.name: one for one in earlier.services} if earlier else {}
    for declared in release.spec.services if state.rules >= last_uses.LAST_USES_RULES else ():
        service, old = (
            state.services[ServiceKey(*release.app, declared.name)],
            had.get(declared.name),
        )
        replicas = (one for one in state.replicas_in(service.key) if one.home in state.nodes)
        count = len({one.home for one in replicas if one.key.number <= service.spec.replicas})
        for other in _sharers(state, service) if count > 1 else ():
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


def _sharers(state: State, service: Service) -> list[Service]:
    ties = state.ties.get(service.key.owner)
    names = () if ties is None else ties.shares.get(service.key.service, ())
    return [state.services[ServiceKey(*service.key.owner, name)] for name in names]


def _key(data: str, service: str) -> str:
    return f"{data}{_OF}{service}"
