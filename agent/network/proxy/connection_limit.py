"""The limit of connections to a server whose backlog was full. Pure.

Connections on which the server has answered do not count. It has accepted them and may keep them
for days, such as WebSockets or a pool: they would shut out all further clients.
"""

from dataclasses import dataclass
from typing import Final

CALM_LOOKS: Final = 5
"""Consecutive checks below the limit after which it ends: no request waits for room then."""


@dataclass(slots=True)
class Limit:
    """The limit of one server."""

    value: int = 0
    """For all its connections; 0: there is none."""
    unanswered: int = 0
    """For those without an answer; 0: there is none."""
    _calm: int = 0

    def looked(self, sessions: int, answered: int, *, is_full: bool) -> None:
        """Record a check: the server's connections, those with an answer, and whether its backlog
        is full."""
        answered = min(answered, sessions)
        if is_full and sessions > 1 and not self.unanswered:
            self.unanswered = max(1, (sessions - answered) // 2)
        self._calm = self._calm + 1 if sessions < self.value and not is_full else 0
        if self._calm >= CALM_LOOKS:
            self.unanswered = 0
        self.value = self.unanswered and self.unanswered + answered
