"""Finds the containers of a service for DNS, without a search through all nodes for each query."""

from collections.abc import Mapping, Sequence

from agent.mesh.state import PeerState
from agent.network.mesh_part import machine
from agent.network.mesh_plan import Everywhere, MeshTable
from agent.runtime.zones import Zone


class ReachedMembers:
    """Remembers the last result until one of its inputs changes."""

    def __init__(self, table: MeshTable) -> None:
        self._table = table
        self._nodes: Mapping[str, object] | None = None
        self._basis: object = None
        self._found: Everywhere = {}

    def of(self, here: Sequence[Zone], peers: Sequence[PeerState], *, is_alone: bool) -> Everywhere:
        """The containers on the networks of this machine, without those on live nodes that are not
        directly reachable."""
        table, basis = self._table, (here, peers, is_alone)
        if table.nodes is not self._nodes or basis != self._basis:  # each message replaces `nodes`
            own, silent = machine(), {peer.name for peer in peers if peer.answers is False}
            out = {*table.beside(silent), *table.apart(own, is_alone=is_alone)}
            live = {name for name in out if not table.nodes[name].lost}
            self._found = table.everywhere(table.on_machine(here, own), live)
        self._nodes, self._basis = table.nodes, basis
        return self._found
