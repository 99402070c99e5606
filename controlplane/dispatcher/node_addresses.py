"""Tells the IP addresses of all nodes to the agents that close the ports of their tasks."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from controlplane.state.tables import State
from orb.address_blocks import is_ip
from orb.checksums import checksum_of
from orb.clock import Clock
from orb.v1 import agent_pb2 as pb

READ_EVERY_S: Final = 0.5
"""The shortest time between two readings of all nodes, in seconds."""
MESSAGES_MAX: Final = 16
"""Cached messages. Most sessions need the same one."""


@dataclass(slots=True)
class AddressesTold:
    """What an agent has."""

    checksum: int | None = None
    """None: it wants no addresses."""
    addresses: frozenset[str] | None = None
    """None: this session has had no message yet."""


class NodeAddresses:
    """The addresses of the nodes in the state. Those that are down count too: their proxies may
    run, and they must be able to return."""

    def __init__(self, state: State, clock: Clock) -> None:
        self._state, self._clock = state, clock
        self._read_at = -math.inf
        self._words = self._addresses = frozenset[str]()
        self._checksum = checksum_of(())
        self._made: dict[int | None, bytes] = {}

    def are_due(self, told: AddressesTold) -> bool:
        """Whether the agent must be told."""
        if told.checksum is None:
            return False
        self._read()
        return told.addresses is None or told.checksum != self._checksum

    def messages(self, told: AddressesTold) -> Iterator[bytes]:
        """The serialized message for an agent, if one is due; it counts as sent. Each session gets
        one, so that the agent can tell these servers from older ones."""
        if not self.are_due(told):
            return
        had = self._addresses if told.checksum == self._checksum else told.addresses
        key = None if had is None else told.checksum
        if key not in self._made:
            if len(self._made) >= MESSAGES_MAX:
                self._made.clear()
            self._made[key] = _message(had, self._addresses)
        told.checksum, told.addresses = self._checksum, self._addresses
        yield self._made[key]

    def _read(self) -> None:
        now = self._clock.monotonic()
        if now - self._read_at < READ_EVERY_S:
            return
        self._read_at = now
        facts = (node.facts for node in self._state.nodes.values())
        words = frozenset(word for one in facts for word in one.ips or (one.address,))
        if words != self._words:
            new = filter(is_ip, words - self._words)  # older agents may name only a host
            self._words, self._addresses = words, (self._addresses & words).union(new)
            self._checksum, self._made = checksum_of(self._addresses), {}


def _message(had: frozenset[str] | None, now: frozenset[str]) -> bytes:
    before = had or frozenset()
    news = pb.NodeAddresses(full=had is None, add=sorted(now - before), remove=sorted(before - now))
    return pb.ServerMessage(node_addresses=news).SerializeToString()
