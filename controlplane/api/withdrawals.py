"""Knows which certificates are withdrawn, also before this server has applied that.

A server starts with its snapshot, and applies its log only once it has a majority. A request that
arrives earlier is carried out afterwards, so its caller must be checked against the log too.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from controlplane.raft.log import Log
from controlplane.state.codec import decode_entry
from controlplane.state.commands import ForgetUser
from controlplane.state.forgotten import is_before, key_of
from controlplane.state.tables import State
from orb.errors import StorageDamaged
from orb.ids import Millis

_MARK: Final = ForgetUser.__name__.encode()
"""Each entry has the name of its command. Only those with this one are decoded."""


class Withdrawals:
    """The withdrawals in the state and in the rest of the log, committed or not."""

    def __init__(self, state: State, log: Log) -> None:
        self._state = state
        self._log = log
        self._read_at: object = None
        self._waiting: dict[str, Millis] = {}

    def refuses(self, user: str, certified_at: Callable[[], Millis | None]) -> bool:
        """Whether access was withdrawn after the certificate of the *user* had been created."""
        status = self._log.status()
        if (position := (status.applied, status.last)) != self._read_at:
            self._read_at, self._waiting = position, dict(self._unapplied())
        removed_at = self._waiting.get(user) or self._state.forgotten.get(key_of(user))
        return removed_at is not None and is_before(certified_at(), removed_at)

    def _unapplied(self) -> Iterator[tuple[str, Millis]]:
        for data in (one for one in self._log.unapplied() if _MARK in one):
            with suppress(StorageDamaged):  # the server stops when it must apply that one
                entry = decode_entry(data)
                if isinstance(entry.command, ForgetUser):
                    yield entry.command.user, max(entry.now, self._state.latest)
