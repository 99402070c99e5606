"""Finds the bound folders that a database must not get: those of its other replicas. Two servers
would destroy one, and no agent can tell whose files it has."""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from controlplane.state import bound_paths, colocation
from controlplane.state.tables import State
from orb.data_folders import database_folders
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.spec import TaskSpec

Copies = Callable[[ServiceKey, str], frozenset[NodeName]]
"""`nodes_with_copies`, cached for one pass."""


class Taken(NamedTuple):
    """The nodes with a copy of a folder; a replica may only use its own of these."""

    nodes: frozenset[NodeName]
    own: frozenset[NodeName]

    def excludes(self, node: NodeName) -> bool:
        """Whether the copy there is that of another replica."""
        return node in self.nodes and node not in self.own


def nodes_with_copies(state: State, service: ServiceKey, folder: str) -> frozenset[NodeName]:
    """The nodes where replicas of the service have their own copies of the folder."""
    having = (one for one in state.replicas_in(service) if folder in one.local_paths)
    pairs = ((one.returns_to, bound_paths.node_with_copies(state, one)) for one in having)
    return frozenset(node for pair in pairs for node in pair if node is not None)


def taken(state: State, first: ReplicaKey, task: TaskSpec, copies: Copies) -> Iterator[Taken]:
    """The folders of the replica and of its sidecars, if they have had their own ones. Not of the
    sidecars of a replica that scaling has removed: no node would suit all."""
    sidecars = colocation.all_followers(state, [first])
    for key in (first, *(one for one in sidecars if one.number == first.number)):
        replica = state.replicas.get(key)
        if replica is None or not (node := bound_paths.node_with_copies(state, replica)):
            continue
        own = frozenset((node, replica.returns_to or node))
        spec = task if key == first else state.services[key.owner].spec.task
        for folder in sorted(database_folders(spec).intersection(replica.local_paths)):
            is_one_path = ".Task." not in folder  # such a placeholder gives each another one
            if is_one_path and not (nodes := copies(key.owner, folder)) <= own:
                yield Taken(nodes, own)
