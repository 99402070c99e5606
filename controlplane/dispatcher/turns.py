"""Lets the sessions send only as fast as the leader can also read.

Raft and requests share the event loop, so each of its turns must be short. gRPC has one queue for
finished writes, heartbeats and new calls. If it grew, nodes would seem silent, and none could
connect. So senders wait while writes are unfinished.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from typing import Final

SENDERS_PER_TURN: Final = 10
WRITES_MAX: Final = 20
"""No sender passes while so many writes are unfinished."""
WRITE_COUNTS_S: Final = 2.0
"""A write counts for at most this long, in seconds: its agent may be slow or gone."""
WRITE_COUNTS_PER_NODE_S: Final = 0.0004
"""That time for each node of a smaller cluster. Its leader reads soon, so the agent is to blame."""
URGENT_PER_OTHER: Final = 9
"""So many urgent senders pass before one of the others does."""


class Turns:
    """Two queues of senders, each in order. News for all nodes can take a minute in a large
    cluster, and the tasks of one node must not wait for that."""

    def __init__(self) -> None:
        self._urgent = OrderedDict[Hashable, asyncio.Future[None]]()
        self._others = OrderedDict[Hashable, asyncio.Future[None]]()
        self._passed = self._overtaken = 0
        self._is_planned = False
        self._writes: set[object] = set()

    async def take(self, sender: Hashable = None, *, is_urgent: bool = False) -> None:
        """Return when the caller may send; at once, unless many others do."""
        self._plan()
        if self._has_room() and not (self._urgent or self._others):
            self._passed += 1
            return
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        (self._urgent if is_urgent else self._others)[turn if sender is None else sender] = turn
        await turn

    def hurry(self, sender: Hashable) -> None:
        """Make a sender urgent, if it waits."""
        if sender in self._others:
            self._urgent[sender] = self._others.pop(sender)

    @contextmanager
    def writing(self, nodes: int) -> Iterator[None]:
        """Count a write as unfinished, in a cluster of so many nodes."""
        self._writes.add(write := object())
        counts_s = min(WRITE_COUNTS_PER_NODE_S * nodes, WRITE_COUNTS_S)
        timer = asyncio.get_running_loop().call_later(counts_s, self._finish, write)
        try:
            yield
        finally:
            timer.cancel()
            self._finish(write)

    def _finish(self, write: object) -> None:
        self._writes.discard(write)
        if self._urgent or self._others:
            self._plan()

    def _has_room(self) -> bool:
        return self._passed < SENDERS_PER_TURN and len(self._writes) < WRITES_MAX

    def _plan(self) -> None:
        if not self._is_planned:
            self._is_planned = True
            asyncio.get_running_loop().call_soon(self._next_turn)

    def _next_turn(self) -> None:
        self._passed, self._is_planned = 0, False
        while (self._urgent or self._others) and self._has_room():
            if not (turn := self._next_sender()).cancelled():
                turn.set_result(None)
                self._passed += 1
        if self._passed:
            self._plan()

    def _next_sender(self) -> asyncio.Future[None]:
        if self._urgent and (not self._others or self._overtaken < URGENT_PER_OTHER):
            self._overtaken += bool(self._others)
            return self._urgent.popitem(last=False)[1]
        self._overtaken = 0
        return self._others.popitem(last=False)[1]
