"""How long an agent waits for the first answer of a server.

A server works through new sessions in order. An agent that gives up goes to the end of that queue,
and the server still pays for the abandoned call. So if agents give up before their turn, none gets
a session.
"""

from typing import Final

FIRST_ANSWER_SECONDS: Final = 5.0
"""A server that has not answered after this time is replaced by the next one."""
DOUBLINGS_MAX: Final = 5
"""How often that time doubles. gRPC itself gives up after 20 s if it cannot connect."""


class Patience:
    """The time doubles with each timeout if no other server answers either, or if another one says
    that the silent server leads."""

    def __init__(self) -> None:
        self.silences = 0
        """Consecutive servers that did not answer at all."""
        self._leader = ""
        self._timeouts = 0
        """Those of the leader that was last named, since the last session."""

    def seconds_for(self, address: str) -> float:
        """The time limit for the next attempt at this server."""
        doublings = max(self.silences, self._timeouts if address == self._leader else 0)
        return FIRST_ANSWER_SECONDS * (1 << min(doublings, DOUBLINGS_MAX))

    def timed_out(self, address: str) -> None:
        """The server has not answered in time."""
        self.silences += 1
        self._timeouts += address == self._leader

    def failed(self, leader: str = "") -> None:
        """An attempt has ended in another way; the server may have named the *leader*."""
        self.silences = 0
        if leader and leader != self._leader:
            self._leader, self._timeouts = leader, 0

    def succeeded(self) -> None:
        """A session has begun."""
        self.silences = self._timeouts = 0
