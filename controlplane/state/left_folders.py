"""Records which copies of bound folders replicas had when scaling or `down` removed them.

Without that, a replica that returns would start on any node with such a folder, though that may be
the copy of another replica.
"""

from collections.abc import Iterable, Iterator, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace

from controlplane.state import bound_paths, indexes
from controlplane.state.left_data import (
    FOLDERS,
    WHOLE_SERVICE,
    folders_key,
    folders_left,
    nodes_with,
)
from controlplane.state.record_limits import newest_left
from controlplane.state.tables import Replica, Service, State
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.spec import TaskSpec


def remember(state: State, app: AppKey, services: Sequence[Service]) -> None:
    """Record the copies of an app that is deleted. Older records stay for the replicas of its
    services that have not returned since."""
    left: dict[NodeName, list[str]] = {}
    for name, record in _records(state, services):
        left.setdefault(name, []).append(record)
    prefix = f"{FOLDERS}{app.environment}.{app.app}."
    valid = tuple(_prefix(one.key) for one in services)
    present = {folders_key(each.key) for one in services for each in state.replicas_in(one.key)}
    present.update(record.partition(" ")[0] for records in left.values() for record in records)
    older = (word for word in state.left_on if word.startswith(prefix))
    _forget(state, {word for word in older if word in present or not word.startswith(valid)})
    for name in sorted(left):
        node = state.nodes[name]
        indexes.put_node(state, replace(node, left=newest_left(state, (*node.left, *left[name]))))


def _records(state: State, services: Sequence[Service]) -> Iterator[tuple[NodeName, str]]:
    for service in services:
        first = None
        for replica in state.replicas_in(service.key):
            for node, record in _of_replica(state, replica):
                yield node, record
                first = first or node
        if first is not None:
            yield from _of_service(service.key, first, bound_paths.created(service.spec.task))


def _of_replica(state: State, replica: Replica) -> Iterator[tuple[NodeName, str]]:
    word = folders_key(replica.key)
    return ((node, f"{word} {path}") for node, path in own_copies(state, replica))


def own_copies(state: State, replica: Replica) -> Iterator[tuple[NodeName, str]]:
    """Its own copies. The release that removes it may also take the bind away, and be undone."""
    node, service = bound_paths.node_with_copies(state, replica), state.services[replica.key.owner]
    node = replica.returns_to if replica.returns_to in state.nodes else node
    if node is not None and node in state.nodes:
        specs = (service.spec.task, *map(state.spec_of, state.tasks_in(replica.key)))
        paths = {path for spec in specs for path in bound_paths.own_paths(state, replica, spec)}
        yield from ((node, path) for path in sorted(paths))


def _of_service(
    service: ServiceKey, node: NodeName, paths: Iterable[str]
) -> Iterator[tuple[NodeName, str]]:
    word = folders_key(ReplicaKey(*service, WHOLE_SERVICE))
    return ((node, f"{word} {path}") for path in sorted(paths))


def remember_removed(state: State, replicas: Sequence[Replica]) -> None:
    """Record the copies of replicas that scaling removes. At the limit of a node, these records are
    dropped first: they must not push out those of volumes."""
    records: list[tuple[NodeName, str]] = []
    had: dict[ServiceKey, tuple[NodeName, Replica]] = {}
    for replica in replicas:
        if its := [*_of_replica(state, replica)]:
            records += its
            had[replica.key.owner] = its[0][0], replica
    for service, (name, replica) in had.items():
        records += _of_service(service, name, _folders_so_far(state, replica))
    whole = (ReplicaKey(*service, WHOLE_SERVICE) for service in had)
    _forget(state, {*map(folders_key, (*whole, *(one.key for one in replicas)))})
    store(state, records)


def store(state: State, records: Iterable[tuple[NodeName, str]]) -> None:
    """Add records to their nodes, as those that the limit drops first."""
    left: dict[NodeName, list[str]] = {}
    for name, record in records:
        left.setdefault(name, []).append(record)
    for name in sorted(left):
        node = state.nodes[name]
        indexes.put_node(state, replace(node, left=newest_left(state, (*left[name], *node.left))))


def begin_again(state: State, service: ServiceKey) -> None:
    """Let the replicas that were kept at 0 look for their folders as removed ones do: a person may
    have moved those meanwhile. Only where the other nodes lack them, and all can be asked."""
    spec = state.services[service].spec.task
    for one in state.replicas_in(service) if len(state.nodes) <= bound_paths.NODES_MAX else ():
        made = bound_paths.nodes_that_made(state, one.key)
        is_made = any(one.bound in made.get(path, ()) for path in one.local_paths)
        is_idle = not one.returns_to and all(task.ended for task in state.tasks_in(one.key))
        if is_made and is_idle and bound_paths.own_node(state, one.key, spec) == one.bound:
            remember_removed(state, [one])
            indexes.put_replica(state, restored(state, replace(one, bound=None)))


def _folders_so_far(state: State, replica: Replica) -> frozenset[str]:
    """The folders with which it has last served, and which those removed before it had too."""
    served = [state.spec_of(one) for one in state.tasks_in(replica.key) if one.served_since]
    paths = bound_paths.created((state.services[replica.key.owner].spec.task, *served)[-1])
    _, before = folders_left(state, ReplicaKey(*replica.key.owner, WHOLE_SERVICE))
    return paths.intersection(before) or paths


def forget_late(state: State, services: Iterable[ServiceKey]) -> None:
    """Drop the records of services that are added to an existing app: another service may have gone
    on with the data."""
    if prefixes := tuple(map(_prefix, services)):
        _forget(state, {word for word in state.left_on if word.startswith(prefixes)})


def words_on(state: State, service: ServiceKey, node: NodeName) -> set[str]:
    """The first words in the records of the copies that replicas have left on the node."""
    prefix, whole = _prefix(service), folders_key(ReplicaKey(*service, WHOLE_SERVICE))
    records = (one for one in state.nodes[node].left if one.startswith(prefix))
    return {one.partition(" ")[0] for one in records} - {whole}


def take_over(state: State, key: ReplicaKey, node: NodeName) -> None:
    """Give a replica the copy on the node to which it has moved. One that has left that copy must
    not return and write to it too."""
    _forget(state, words_on(state, key.owner, node))


def _prefix(service: ServiceKey) -> str:
    return f"{FOLDERS}{'.'.join(service)}/"


def _forget(state: State, words: AbstractSet[str]) -> None:
    """Drop the records with these first words."""
    for name in sorted({name for word in words for name in nodes_with(state, word)}):
        node = state.nodes[name]
        kept = tuple(one for one in node.left if one.partition(" ")[0] not in words)
        indexes.put_node(state, replace(node, left=kept))


def added(state: State, service: ServiceKey, spec: TaskSpec) -> frozenset[str]:
    """The folders of *spec* that the service did not bind when replicas left own copies of
    others. A search for them would take the replicas away from those."""
    _, before = folders_left(state, ReplicaKey(*service, WHOLE_SERVICE))
    paths = bound_paths.created(spec)
    return frozenset() if paths.isdisjoint(before) else paths.difference(before)


def restored(state: State, replica: Replica) -> Replica:
    """A new replica with the folders of which it has left its own copy."""
    _, paths = folders_left(state, replica.key)
    return replace(replica, local_paths=paths, written_paths=paths) if paths else replica
