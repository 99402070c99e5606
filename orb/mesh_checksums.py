"""The checksums of the container network. All entries of a node are in the group of its name.

Each node sees only the networks that it shares with another. So every network of a node is an entry
of its own, and the leader can add up those of any receiver without a look at each node.
"""

from collections.abc import Mapping

from orb.checksums import Checksums, group_of, hash_of
from orb.v1 import agent_pb2 as pb

Entries = Mapping[str | None, int]
"""The hashes of a node by the names of its networks; None has that of the rest."""


def entries_of(node: pb.MeshNode) -> Entries:
    """The entries of a node. That of a network includes the addresses that its containers have on
    other networks, which are sent with it, as networks without subnets."""
    name, networks = node.name.encode(), node.part.networks
    rest = pb.MeshNode()
    rest.CopyFrom(node)
    if networks:
        rest.part.ClearField("networks")
    found: dict[str | None, int] = {None: hash_of(rest.SerializeToString())}
    addresses: dict[tuple[bytes, int], int] = {}
    for network in networks:
        for one in network.containers:
            hashed = hash_of(network.name.encode(), one.SerializeToString())
            addresses[_replica(one)] = addresses.get(_replica(one), 0) ^ hashed
    left_over = dict(addresses)  # only an agent has such, after it has forgotten subnets
    for network in networks:
        if network.subnets:
            replicas = [_replica(one) for one in network.containers]
            all_of_each = (addresses[replica].to_bytes(8) for replica in replicas)
            found[network.name] = hash_of(name, network.SerializeToString(), *all_of_each)
            for replica in replicas:
                left_over.pop(replica, None)
    for hashed in left_over.values():
        found[None] ^= hashed
    return found


def _replica(container: pb.MeshContainer) -> tuple[bytes, int]:
    return container.service.SerializeToString(), container.number


class TableChecksums:
    """Follows the nodes that an agent knows, and hashes only those that were replaced."""

    def __init__(self) -> None:
        self._sums = Checksums()
        self._counted: Mapping[str, pb.MeshNode] = {}

    def of(self, nodes: Mapping[str, pb.MeshNode]) -> Checksums:
        """The checksums of these nodes; valid until the next call."""
        for name in {**self._counted, **nodes}:
            old, new = self._counted.get(name), nodes.get(name)
            for node in () if old is new else (old, new):
                for hashed in () if node is None else entries_of(node).values():
                    self._sums.toggle(group_of(name), hashed)
        self._counted = dict(nodes)
        return self._sums
