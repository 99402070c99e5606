"""A `--timeout` that counts only the time in which orbctl has all answers and nothing to do."""

import asyncio
import selectors
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest

from cli.channels import Channels


class _Idle(selectors.PollSelector):
    def __init__(self) -> None:
        super().__init__()
        self.seconds = 0.0
        self._unanswered = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        began = time.monotonic()
        ready = super().select(timeout)
        if timeout and not self._unanswered:
            self.seconds += min(timeout, time.monotonic() - began)
        return ready

    @contextmanager
    def asking(self) -> Iterator[None]:
        self._unanswered += 1
        try:
            yield
        finally:
            self._unanswered -= 1


@contextmanager
def idle_time() -> Iterator[None]:
    """Stop the time of new loops while they work, or await an answer or the first of a watch."""
    idle, call, stream = _Idle(), Channels.call, Channels.stream

    class Loop(asyncio.SelectorEventLoop):
        def time(self) -> float:
            return idle.seconds

    async def counted_call(*given: Any, **named: Any) -> Any:
        with idle.asking():
            return await call(*given, **named)

    async def counted_stream(channels: Channels, method: str, *given: Any) -> AsyncIterator[Any]:
        with ExitStack() as first:
            if method == "Watch":
                first.enter_context(idle.asking())
            async for message in stream(channels, method, *given):
                first.close()
                yield message

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio.events, "new_event_loop", lambda: Loop(idle))
        patch.setattr(Channels, "call", counted_call)
        patch.setattr(Channels, "stream", counted_stream)
        yield
