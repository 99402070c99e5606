"""How long an agent waits for the first answer of a server.

A server works through new sessions in order. An agent that gives up goes to the end of that queue,
and the server still pays for the abandoned call. So if agents give up before their turn, none gets
a session.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

FIRST_ANSWER_SECONDS: Final = 5.0
"""A server that has not answered after this time is replaced by the next one."""
DOUBLINGS_MAX: Final = 5
"""How often that time doubles. gRPC itself gives up after 20 s if it cannot connect."""


class Patience:
    """The time doubles with each timeout if no other server answers either. It doubles twice if
    another server says that the silent one leads: then that one is alive."""

    def __init__(self) -> None:
        self.silences = 0
        """Consecutive servers that did not answer at all."""
        self.factor = 1
        """The multiple of the time for a leader that the last one has asked for. Other servers do
        not get it: one that hangs would hold the agent until its node is down."""
        self.only_server: tuple[str, ...] = ()
        """The addresses of the last session's server, if there is no other to name the leader."""
        self._leader = ""
        """The server that was last named as leader since the last session."""
        self._timeouts: Counter[str] = Counter()
        """Those of each server since the last session."""

    def seconds_for(self, address: str) -> float:
        """The time limit for the next attempt at this server."""
        return self._seconds(address, max(1, self.factor) if self.is_leader(address) else 1)

    def is_leader(self, address: str) -> bool:
        """Whether this server was named as leader, or is the only one."""
        return address == self._leader or address in self.only_server

    @asynccontextmanager
    async def limit(self, address: str, is_connected: Callable[[], bool]) -> AsyncIterator[None]:
        """Raise TimeoutError if an attempt takes too long. The factor applies only once it is
        connected: before, it has no place in the queue to lose, and its handshake may hang."""
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(self.seconds_for(address)) as timeout:

            def check() -> None:
                if not (timeout.expired() or is_connected()):
                    timeout.reschedule(loop.time())

            timer = loop.call_later(self._seconds(address, 1), check)
            try:
                yield
            finally:
                timer.cancel()

    def _seconds(self, address: str, factor: int) -> float:
        as_leader = 2 * self._timeouts[address] if address == self._leader else 0
        doublings = min(max(self.silences, as_leader), DOUBLINGS_MAX)
        return FIRST_ANSWER_SECONDS * min(factor << doublings, 1 << DOUBLINGS_MAX)

    def timed_out(self, address: str) -> None:
        """The server has not answered in time."""
        self.silences += 1
        self._timeouts[address] += 1
        self._leader = ""  # it may have failed since it was named

    def failed(self, leader: str = "") -> None:
        """An attempt has ended in another way; the server may have named the *leader*."""
        self.silences = 0
        self._leader = leader or self._leader

    def succeeded(self) -> None:
        """A session has begun."""
        self.silences = 0
        self._leader = ""
        self._timeouts.clear()
