"""Remembers the addresses that this machine had when the agent of another one fell silent.

The containers, firewall, routes and proxy there run on with these addresses. So no other network
may get one of the subnets, and answers to newer blocks do not find their way back.
"""

from dataclasses import replace
from ipaddress import IPv4Network
from typing import Final

from agent.mesh.plan import Peer, Plan
from agent.mesh.state import MeshState
from agent.network.mesh_plan import MeshTable
from agent.network.store import KnownAddresses, MeshStore, OwnAddresses
from agent.runtime.blocks import Blocks
from orb.clock import Clock

NOTICED_SECONDS: Final = 150.0
"""Even an overloaded leader names a silent agent within this time. That agent may have missed
removals meanwhile."""


class SilentPeers:
    """Tells *blocks* which subnets to hold back, and the plan which blocks its peers lack."""

    def __init__(
        self, table: MeshTable, blocks: Blocks, clock: Clock, store: MeshStore | None
    ) -> None:
        self._table = table
        self._blocks = blocks
        self._clock = clock
        self._store = store
        self._missed_at: dict[IPv4Network, float] = {}
        """When each removed subnet was first missing from a noted plan."""
        self._known: KnownAddresses = store.load_addresses() if store else {}

    def follow(self, plan: Plan, state: MeshState, *, is_told: bool) -> Plan:
        """Note the newest plan, and return it with the blocks that each peer does not know.
        *is_told*: the table is from this session, so it shows which agents are silent."""
        if is_told and self._table.version:  # the greeting of a leader has none
            self._note(plan)
        # Machines that are off may never return, and would use up the container network.
        off = {peer.name for peer in state.peers if peer.answers is False and not peer.is_blocked}
        running = {name: one for name, one in self._known.items() if name and name not in off}
        self._blocks.held = frozenset().union(*(one.subnets for one in running.values()))
        peers = (_with_unknown(peer, plan, running.get(peer.name)) for peer in plan.peers)
        return replace(plan, peers=tuple(peers)) if running else plan

    def _silent(self, plan: Plan) -> set[str]:
        """The peers on which no agent answers. Older servers name only lost nodes."""
        heard = {name for name, node in self._table.nodes.items() if not (node.silent or node.lost)}
        return {peer.name for peer in plan.peers}.difference(self._table.beside(heard))

    def _note(self, plan: Plan) -> None:
        """A peer that has just fallen silent knows the addresses of the plan before."""
        now = OwnAddresses(frozenset(plan.blocks), self._recent_subnets())
        before = self._known.get("", now)
        known = {"": now} | {name: self._known.get(name, before) for name in self._silent(plan)}
        if self._store:
            self._store.keep_addresses(known)
        self._known = known

    def _recent_subnets(self) -> frozenset[IPv4Network]:
        """The present subnets, and those that were just removed. The plan before may be old, as
        after a time without a leader, or that of the previous agent."""
        now, zones = self._clock.monotonic(), self._blocks.zones.here
        present = frozenset(IPv4Network(one) for zone in zones for one in zone.subnets)
        before = self._known[""].subnets if "" in self._known else present
        self._missed_at = {one: self._missed_at.get(one, now) for one in before - present}
        return present | {one for one, at in self._missed_at.items() if now - at < NOTICED_SECONDS}


def _with_unknown(peer: Peer, plan: Plan, known: OwnAddresses | None) -> Peer:
    if known is None:
        return peer
    newer = (block for block in plan.blocks if block not in known.blocks)
    return replace(peer, unknown_blocks=tuple(newer))
