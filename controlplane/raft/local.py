"""A log with a single server, in memory: for tests, simulation, and development."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

from controlplane.raft.log import (
    ENTRY_BYTES_MAX,
    FIRST_RELEASE,
    PROPOSALS_MAX,
    LogStatus,
    Member,
    Role,
    Software,
    StateMachine,
)
from orb.errors import Conflict, TooLarge, Unavailable
from orb.ids import ServerName

ALONE: Final = ServerName("s1")
"""The default name of a server without others."""


class LocalLog:
    """`controlplane.raft.log.Log` with a single server: entries are committed at once.

    The first entry has index 2 and `barrier` returns at once, as with one real server.
    """

    def __init__(
        self,
        machine: StateMachine,
        name: ServerName = ALONE,
        software: Software = FIRST_RELEASE,
    ) -> None:
        self._machine = machine
        self._name = name
        self._software = software
        self._index = 1
        self._waiting = 0
        self._watchers: set[asyncio.Event] = set()

    async def run(self) -> None:
        """Do nothing until cancelled."""
        await asyncio.get_running_loop().create_future()

    async def propose(self, entry: bytes) -> bytes:
        """Apply *entry*. Raises TooLarge, or Unavailable when PROPOSALS_MAX wait."""
        if len(entry) > ENTRY_BYTES_MAX:
            raise TooLarge(
                f"a command of {len(entry)} bytes is over the limit of {ENTRY_BYTES_MAX}",
                remedy="split it into smaller ones",
            )
        if self._waiting >= PROPOSALS_MAX:
            raise Unavailable("too many commands are waiting", remedy="try again later")
        self._waiting += 1
        try:
            await asyncio.sleep(0)
        finally:
            self._waiting -= 1
        self._index += 1
        result = self._machine.apply(self._index, entry)
        for event in self._watchers:
            event.set()
        return result

    async def add_learner(self, name: ServerName, address: str, client: str = "") -> None:
        """Refuse: a log in memory has no other servers. Raises Conflict."""
        del address, client
        raise self._alone(name)

    async def promote(self, name: ServerName) -> None:
        """Refuse, like `add_learner`."""
        raise self._alone(name)

    async def remove(self, name: ServerName) -> None:
        """Refuse, like `add_learner`."""
        raise self._alone(name)

    async def hand_over(self, name: ServerName, *, to_leave: bool = False) -> None:
        """Refuse, like `add_learner`."""
        del to_leave
        raise self._alone(name)

    def take_over(self) -> None:
        """Do nothing: this server always leads."""

    def _alone(self, name: ServerName) -> Conflict:
        return Conflict(
            f"{name} cannot join: server {self._name} stores nothing on disk and stays alone",
            remedy="start it without `in-memory`",
        )

    async def barrier(self) -> None:
        """Return at once: the state has all acknowledged entries."""

    def unapplied(self) -> tuple[bytes, ...]:
        """None: each entry is applied at once."""
        return ()

    def status(self) -> LogStatus:
        """The status of a leader without followers."""
        member = Member(self._name, "local", Role.LEADER, healthy=True, software=self._software)
        return LogStatus(Role.LEADER, self._name, 1, self._index, self._index, True, [member])  # noqa: FBT003 - a record

    async def changes(self) -> AsyncIterator[LogStatus]:
        """Yield the status at once, and again after the state has changed (coalesced)."""
        event = asyncio.Event()
        self._watchers.add(event)
        try:
            while True:
                event.clear()
                yield self.status()
                await event.wait()
        finally:
            self._watchers.discard(event)
