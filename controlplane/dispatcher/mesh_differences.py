"""Finds the nodes that an agent must be told of, from the checksums of those that it knows."""

from collections.abc import Iterable, Iterator

from controlplane.dispatcher.mesh_nodes import Known, described
from orb.checksums import Checksums, group_of
from orb.ids import NodeName
from orb.mesh_checksums import Entries, entries_of


class Differences:
    """The checksums of all nodes, by network."""

    def __init__(self) -> None:
        self.version = 0
        """The version of the container network up to which all changes are counted."""
        self._entries: dict[NodeName, Entries] = {}
        self._sums: dict[str | None, Checksums] = {}
        self._groups: dict[int, dict[NodeName, None]] = {}

    def count(self, name: NodeName, known: Known | None) -> None:
        """Replace the entries of a node that has changed; None: it was removed."""
        group = group_of(name)
        self._toggle(group, self._entries.pop(name, {}))
        self._groups.setdefault(group, {}).pop(name, None)
        if known is not None:
            self._entries[name] = entries_of(described(name, known))
            self._toggle(group, self._entries[name])
            self._groups[group][name] = None

    def _toggle(self, group: int, entries: Entries) -> None:
        for network, hashed in entries.items():
            self._sums.setdefault(network, Checksums()).toggle(group, hashed)
            if not self._sums[network]:
                del self._sums[network]

    def differing(self, receiver: NodeName, networks: Iterable[str], packed: bytes) -> list[int]:
        """The groups in which the *packed* checksums of a node on these *networks* are outdated. It
        is not told of its own networks."""
        own, tables = Checksums(), [self._sums.get(None)]
        for network in networks:
            tables.append(self._sums.get(network))
            own.toggle(group_of(receiver), self._entries.get(receiver, {}).get(network, 0))
        return own.differing(packed, filter(None, tables))

    def nodes_in(self, groups: Iterable[int]) -> Iterator[NodeName]:
        """The nodes of these groups."""
        return (name for group in groups for name in self._groups.get(group, ()))
