"""Spreads the sessions that have something to send over several turns of the event loop.

Raft shares that loop. If thousands of sessions sent in one turn, the other servers would hear
nothing for a second, and elect a new leader.
"""

import asyncio
from collections import deque
from typing import Final

SENDERS_PER_TURN: Final = 40


class Turns:
    """A queue that lets a few senders pass in each turn, in order."""

    def __init__(self) -> None:
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._passed = 0

    async def take(self) -> None:
        """Return when the caller may send; at once, unless many others do."""
        loop = asyncio.get_running_loop()
        if not self._passed:
            loop.call_soon(self._next_turn)
        if self._passed < SENDERS_PER_TURN:
            self._passed += 1
            return
        turn: asyncio.Future[None] = loop.create_future()
        self._waiting.append(turn)
        await turn

    def _next_turn(self) -> None:
        self._passed = 0
        while self._waiting and self._passed < SENDERS_PER_TURN:
            if not (turn := self._waiting.popleft()).cancelled():
                turn.set_result(None)
                self._passed += 1
        if self._passed:
            asyncio.get_running_loop().call_soon(self._next_turn)
