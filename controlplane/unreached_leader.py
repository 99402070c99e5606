"""Lets a follower take over if agents reach it, but cannot connect to the leader.

A firewall or `listen` may close only the port for clients. That shows when the server is elected,
so often during a failure. It cannot tell this from nodes that are off, but its followers can.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Final

from controlplane.raft.log import LogStatus, Role
from controlplane.state.tables import Node, State
from orb.clock import Clock
from orb.ids import NodeName, ServerName
from orb.lifecycle import NodeStatus
from orb.logs import Logger

LOOK_EVERY_S: Final = 1.0
FAILS_FOR_S: Final = 5.0
"""An agent counts once it has reported failed connections for this long."""
FAILS_FOR_PER_NODE_S: Final = 0.05
"""Added for each node of the cluster: handshakes time out while all connect at once."""
FORGET_AFTER_S: Final = 60.0
"""An agent that has not called for this long no longer counts."""
PAUSE_FIRST_S: Final = 30.0
"""The pause after an attempt. It doubles, because there may be no server that all nodes reach."""
PAUSE_S_MAX: Final = 86_400.0

log = Logger("server")


@dataclass(slots=True)
class _Failures:
    """When an agent first and last said that it cannot connect to the leader of a term."""

    term: int
    first_s: float
    last_s: float


class UnreachedLeader:
    """What agents tell a follower about their connections to the leader."""

    def __init__(
        self,
        status: Callable[[], LogStatus],
        addresses: Callable[[LogStatus], Mapping[ServerName, str]],
        state: State,
        clock: Clock,
    ) -> None:
        """*addresses* are those to which this server sends agents."""
        self._status = status
        self._addresses = addresses
        self._state = state
        self._clock = clock
        self._failures: dict[NodeName, _Failures] = {}

    def note(self, node: NodeName, unreached: Collection[str]) -> None:
        """Record that an agent calls, and to which addresses it could not connect."""
        known = self._failures.pop(node, None)
        if not unreached or node not in self._state.nodes:
            return
        status, now = self._status(), self._clock.monotonic()
        if self._leader_address(status) in unreached:
            first_s = known.first_s if known and known.term == status.term else now
            self._failures[node] = _Failures(status.term, first_s, now)

    async def run(self, take_over: Callable[[], None]) -> None:
        """Call *take_over* whenever this server should lead, until cancelled."""
        pause_s = PAUSE_FIRST_S
        while True:
            await self._clock.sleep(LOOK_EVERY_S)
            if not self._failures:
                continue
            status, nodes = self._status(), self._state.nodes.values()
            ready = [node for node in nodes if node.status is NodeStatus.READY]
            outside = self._count_outside(status, counts_down=not ready)
            if self._outweighs(outside, len(ready)) and self._can_reconnect(ready):
                log.warning(
                    "nodes cannot connect to the leader: this server tries to take over",
                    leader=status.leader,
                    address=self._leader_address(status),
                    nodes=outside,
                    remedy="check the firewall, the option `listen` and the clock of that server",
                )
                take_over()
                await self._clock.sleep(pause_s)
                pause_s = min(2 * pause_s, PAUSE_S_MAX)

    def _outweighs(self, outside: int, ready: int) -> bool:
        """The ready nodes may not reach this server. With equal numbers, the servers would then
        take turns, and both halves lose their tasks, unless the brake keeps them."""
        return outside > ready or (outside == ready > 0 and self._state.brake_since is not None)

    def _can_reconnect(self, nodes: Collection[Node]) -> bool:
        """A session outlives the certificate of its node, but not a change of leader."""
        now = self._clock.now()
        return all(one.certificate_ends is None or one.certificate_ends > now for one in nodes)

    def _leader_address(self, status: LogStatus) -> str | None:
        """None unless this server follows a leader and may vote."""
        if status.role is not Role.FOLLOWER or status.leader is None or not status.quorum:
            return None
        return self._addresses(status).get(status.leader)

    def _count_outside(self, status: LogStatus, *, counts_down: bool) -> int:
        """The nodes that the leader misses, and whose agents keep failing to connect to it. Those
        that are down have lost their tasks already, while ready ones may not reach this server."""
        nodes, since_s = self._state.nodes, self._clock.monotonic() - FORGET_AFTER_S
        self._failures = {
            name: one
            for name, one in self._failures.items()
            if name in nodes and nodes[name].status is not NodeStatus.READY
            if one.term == status.term and one.last_s >= since_s
        }
        if self._leader_address(status) is None:
            return 0
        for_s = FAILS_FOR_S + FAILS_FOR_PER_NODE_S * len(nodes)
        return sum(
            one.last_s - one.first_s >= for_s
            for name, one in self._failures.items()
            if counts_down or nodes[name].status is not NodeStatus.DOWN
        )
