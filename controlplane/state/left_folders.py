"""Records which copies of bound folders the replicas of a deleted app had.

Without that, a replica of the app that returns would start on any node with such a folder, though
that may be the empty one of a former replica.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from controlplane.state import bound_paths, indexes
from controlplane.state.homes import LEFT_MAX
from controlplane.state.left_data import FOLDERS, WHOLE_SERVICE, folders_key, folders_left
from controlplane.state.tables import Replica, Service, State
from orb.ids import AppKey, NodeName, ReplicaKey, ServiceKey
from orb.spec import TaskSpec


def remember(state: State, app: AppKey, services: Sequence[Service]) -> None:
    """Replace the records of an app that is deleted. Older ones may name an outdated copy, except
    those of a service that has returned with the app and has not started since."""
    left: dict[NodeName, list[str]] = {}
    for name, record in _records(state, services):
        left.setdefault(name, []).append(record)
    prefix = f"{FOLDERS}{app.environment}.{app.app}."
    since = state.apps[app].created_at
    closed = (one for one in services if not one.opened and one.created_at == since)
    waiting = (one for one in closed if not state.replicas_in(one.key))  # not one that was off
    valid = tuple(f"{prefix}{one.key.service}/" for one in waiting)
    older = (node for key in state.left_on if key.startswith(prefix) for node in state.left_on[key])
    for name in sorted({*older, *left}):
        node = state.nodes[name]
        kept = (one for one in node.left if not one.startswith(prefix) or one.startswith(valid))
        indexes.put_node(state, replace(node, left=(*kept, *left.get(name, ()))[-LEFT_MAX:]))


def _records(state: State, services: Sequence[Service]) -> Iterator[tuple[NodeName, str]]:
    for service in (one for one in services if not one.spec.is_global):
        first = None
        for replica in state.replicas_in(service.key):
            node = bound_paths.node_with_copies(state, replica)
            if node is not None and node in state.nodes:
                paths = sorted(bound_paths.own_paths(state, replica, service.spec.task))
                yield from ((node, f"{folders_key(replica.key)} {path}") for path in paths)
                first = first or (node if paths else None)
        if first is not None:
            word = folders_key(ReplicaKey(*service.key, WHOLE_SERVICE))
            bound = sorted(bound_paths.created(service.spec.task))
            yield from ((first, f"{word} {path}") for path in bound)


def added(state: State, service: ServiceKey, spec: TaskSpec) -> frozenset[str]:
    """The folders of *spec* that the service did not bind when it was deleted, if it had own copies
    of others. A search for them would take its replicas away from those."""
    _, before = folders_left(state, ReplicaKey(*service, WHOLE_SERVICE))
    paths = bound_paths.created(spec)
    return frozenset() if paths.isdisjoint(before) else paths.difference(before)


def restored(state: State, replica: Replica) -> Replica:
    """A new replica with the folders of which it has left its own copy."""
    _, paths = folders_left(state, replica.key)
    return replace(replica, local_paths=paths, written_paths=paths) if paths else replica
