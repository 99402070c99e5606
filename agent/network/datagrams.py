"""Relays UDP datagrams to tasks, because the proxy supports connections only.

A client keeps its target as long as both exist. UDP has no end of a connection to wait for: when a
target leaves, its pending answers still reach the client, and the next datagram goes elsewhere.
"""

import asyncio
import contextlib
import errno
import socket
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from agent.network.addresses import Holders, why_not
from agent.network.layout import Machine, Place, Taken
from agent.network.proxy.neighbours import Neighbours
from agent.network.route_ports import Detours, Ports
from agent.network.route_table import Table
from orb.clock import Clock
from orb.ids import ServiceKey
from orb.open_files import limit

BYTES_MAX: Final = 65_535
DATAGRAMS_PER_TURN: Final = 64
"""Datagrams that are read from one socket before other work gets its turn."""
CONVERSATIONS_MAX: Final = 2_000
"""Clients of one service at the same time, each with its own socket; a new one replaces the one
that was silent longest."""
FULL_SERVICES_MAX: Final = 4
"""The same happens among the clients of all services when they are this many times as many. Each
takes one of the machine's ephemeral ports."""
PART_OF_FILES: Final = 4
"""Ports and clients may each use this fraction (1/n) of the agent's limit of open files: without
free descriptors the agent could reach neither its servers nor the engine."""
IDLE_SECONDS: Final = 120.0
"""A client without traffic in either direction for this long may get another target."""
SWEEP_SECONDS: Final = 5.0
_ONLY_LOST: Final = frozenset({errno.EAGAIN, errno.EMSGSIZE})
"""Errors that say nothing against a target: a buffer is full or empty, or a datagram was too large
for its way. If a router has said so, the kernel sends the next ones in fragments."""


@dataclass(frozen=True, slots=True)
class Way:
    """The targets for datagrams to one place."""

    service: ServiceKey
    port: int
    """The port in the containers."""
    targets: tuple[tuple[Place, int], ...]
    """The targets with their weights."""


Ways = Mapping[Place, Way]


def ways_of(table: Table, machine: Machine) -> Ways:
    """The places that should answer on this machine. If two services want one place, the first by
    name gets it."""
    taken = Taken(())
    ways: dict[Place, Way] = {}
    for service in sorted(table.routes):
        ports = Ports(table.routes[service], "udp")
        for port in ports:
            for detours, places in ports.by_detours(port, machine).items():
                way = Way(service, port, tuple(_targets(ports, port, detours, machine)))
                ways |= dict.fromkeys(taken.left_of(places), way)
    return ways


def _targets(
    ports: Ports, port: int, detours: Detours, machine: Machine
) -> Iterator[tuple[Place, int]]:
    for target, _, where in ports.bound(port, detours):
        if target.weight:
            yield machine.way_to(where), target.weight


class Datagrams:
    """Listens at the places of *ways*, which may change at any time."""

    def __init__(
        self,
        clock: Clock,
        ports_max: int = 0,
        neighbours: Neighbours | None = None,
        clients_max: int = CONVERSATIONS_MAX,
    ) -> None:
        """*ports_max*: the most places; 0 derives it from the limit of open files. *clients_max*:
        the most clients of one service."""
        self._clock = clock
        self._ports_max = ports_max or limit() // PART_OF_FILES
        self._clients_max = clients_max
        self._all_clients_max = min(FULL_SERVICES_MAX * clients_max, limit() // PART_OF_FILES)
        self._listeners: dict[Place, _Listener] = {}
        self._conversations: dict[_Conversation, None] = {}
        """Least recently active first."""
        self._by_service: dict[ServiceKey, dict[_Conversation, None]] = {}
        """The same for each service."""
        self._holders = Holders("udp")
        self._neighbours = neighbours or Neighbours(clock)

    def put(self, ways: Ways) -> Mapping[Place, str]:
        """Apply *ways*. Returns the places that are not available, with the reasons."""
        for place in [place for place in self._listeners if place not in ways]:
            self._listeners.pop(place).close()
        new = [place for place in ways if place not in self._listeners]
        refused = self._listen(new, ways)
        for place in refused.keys() & self._listeners.keys():
            self._listeners.pop(place).close()
        for place, listener in self._listeners.items():
            listener.service = ways[place].service
            listener.lead(ways[place].targets)
        return refused

    def _listen(self, new: Sequence[Place], ways: Ways) -> Mapping[Place, str]:
        """Listen at *new* places. Returns those to leave alone, with the reasons."""
        refused: dict[Place, str] = {}
        beyond: dict[Place, str] = {}
        for place in new:
            if len(self._listeners) >= self._ports_max:
                beyond[place] = f"the agent has {self._ports_max} such ports already"
                continue
            try:
                self._listeners[place] = _Listener(place, ways[place].service, self)
            except OSError as error:
                refused[place] = why_not(error)
        holders = self._holders.of(refused)
        return {**beyond, **self._neighbours.with_absent(refused, new, holders)}

    async def run(self) -> None:
        """Drop silent clients until cancelled; then stop relaying."""
        try:
            while True:
                await self._clock.sleep(SWEEP_SECONDS)
                self._sweep(self._clock.monotonic() - IDLE_SECONDS)
        finally:
            self.put({})
            self._sweep(self._clock.monotonic())

    def begun(self, conversation: _Conversation) -> None:
        """Count a new conversation."""
        own = self._by_service.get(conversation.service, {})
        if len(own) >= self._clients_max:
            self.ended(next(iter(own)))
        elif len(self._conversations) >= self._all_clients_max:
            self.ended(next(iter(self._conversations)))
        self.spoke(conversation)

    def spoke(self, conversation: _Conversation) -> None:
        """Note activity in a conversation."""
        conversation.last = self._clock.monotonic()
        for order in (self._conversations, self._by_service.setdefault(conversation.service, {})):
            order.pop(conversation, None)
            order[conversation] = None

    def ended(self, conversation: _Conversation) -> None:
        """Remove a conversation that has ended."""
        self._conversations.pop(conversation, None)
        own = self._by_service[conversation.service]
        del own[conversation]
        if not own:
            del self._by_service[conversation.service]
        conversation.close()

    def _sweep(self, before: float) -> None:
        for conversation in list(self._conversations):
            if conversation.last > before:
                return
            self.ended(conversation)


class _Listener:
    """Receives the datagrams of one place."""

    def __init__(self, place: Place, service: ServiceKey, all_of_them: Datagrams) -> None:
        self.service = service
        self._all = all_of_them
        self._targets: Sequence[tuple[Place, int]] = ()
        self._of: dict[tuple[str, int], _Conversation] = {}
        self._given: dict[Place, int] = {}
        """The number of clients that each target got since the last change of targets."""
        self._socket = _a_socket(place)
        try:
            self._socket.bind((place.address, place.port))
        except OSError:
            self._socket.close()
            raise
        asyncio.get_running_loop().add_reader(self._socket, self._read)

    def lead(self, targets: Sequence[tuple[Place, int]]) -> None:
        """Replace the targets."""
        if targets != self._targets:
            self._targets = targets
            self._given = {place: 0 for place, _ in targets}
            self._of = {
                client: one for client, one in self._of.items() if one.target in self._given
            }

    def close(self) -> None:
        """Stop listening; later answers are lost."""
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()

    def answer(self, data: bytes, client: tuple[str, int]) -> None:
        """Send a target's answer to its client."""
        with contextlib.suppress(OSError):  # a datagram may be lost
            self._socket.sendto(data, client)

    def forget(self, client: tuple[str, int], conversation: _Conversation) -> None:
        """Drop a client: its next datagram begins a new conversation."""
        if self._of.get(client) is conversation:
            del self._of[client]

    def _read(self) -> None:
        for _ in range(DATAGRAMS_PER_TURN):
            try:
                data, client = self._socket.recvfrom(BYTES_MAX)
            except OSError:
                return
            is_told = client in self._of and self._of[client].ask(data)
            if not is_told and (conversation := self._begin(client)) is not None:
                conversation.ask(data)

    def _begin(self, client: tuple[str, int]) -> _Conversation | None:
        """Start a conversation with the target that got the fewest clients for its weight."""
        if not self._targets:
            return None
        target, _ = min(self._targets, key=lambda each: (self._given[each[0]] + 1) / each[1])
        self._given[target] += 1
        try:
            conversation = _Conversation(self, client, target, self._all)
        except OSError:
            return None  # no free descriptor or no route: treat the datagram as lost
        self._all.begun(conversation)
        self._of[client] = conversation
        return conversation


class _Conversation:
    """A client and its target."""

    def __init__(
        self, listener: _Listener, client: tuple[str, int], target: Place, all_of_them: Datagrams
    ) -> None:
        self.target, self.service = target, listener.service
        self.last = 0.0
        """The time of the last datagram."""
        self._listener, self._client, self._all = listener, client, all_of_them
        self._socket = _a_socket(target)
        try:
            self._socket.connect((target.address, target.port))
        except OSError:
            self._socket.close()
            raise
        asyncio.get_running_loop().add_reader(self._socket, self._read)

    def ask(self, data: bytes) -> bool:
        """Forward a client's datagram; return whether the target listens."""
        try:
            self._socket.send(data)
        except OSError as error:
            if error.errno not in _ONLY_LOST:
                self._all.ended(self)
                return False
        self._all.spoke(self)
        return True

    def close(self) -> None:
        """Close the socket."""
        self._listener.forget(self._client, self)
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()

    def _read(self) -> None:
        for _ in range(DATAGRAMS_PER_TURN):
            try:
                data = self._socket.recv(BYTES_MAX)
            except OSError as error:
                if error.errno not in _ONLY_LOST:
                    self._all.ended(self)
                return
            self._all.spoke(self)
            self._listener.answer(data, self._client)


def _a_socket(place: Place) -> socket.socket:
    family = socket.AF_INET6 if ":" in place.address else socket.AF_INET
    made = socket.socket(family, socket.SOCK_DGRAM)
    made.settimeout(0)
    return made
