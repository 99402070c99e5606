"""Containers for which the engine hangs, as when commands cannot start in them because their file
server is away."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from threading import Event
from typing import Any

import pytest

from agent.runtime.containers import short_calls
from agent.runtime.containers.engine import READS_AT_ONCE_MAX, Engine
from agent.runtime.containers.health import ask
from agent.runtime.containers.hooks import send
from agent.runtime.containers.observed import network_of
from agent.runtime.containers.short_calls import ShortCalls
from orb.ids import Millis

COUNT = 2 * READS_AT_ONCE_MAX + 1
PATIENCE_S = 20.0


class Hanging(Engine):
    """An engine that answers no call about a container until the file server is back."""

    def __init__(self) -> None:
        super().__init__("unix:///nowhere")
        self.is_back = Event()
        self.asked: asyncio.Queue[str] = asyncio.Queue()
        self._loop = asyncio.get_running_loop()

    async def connect(self) -> Any:
        return self

    def inspect_container(self, identity: str, *_: object, **__: object) -> Mapping[str, Any]:
        self._loop.call_soon_threadsafe(self.asked.put_nowait, identity)
        self.is_back.wait()
        return {}

    kill = exec_create = inspect_container


@pytest.mark.parametrize(
    "call",
    [
        pytest.param(network_of, id="inspection"),
        pytest.param(lambda engine, one: ask(engine, one, ("CMD", "ls"), Millis(1)), id="check"),
        pytest.param(lambda engine, one: send(engine, one, "SIGTERM"), id="signal"),
    ],
)
def test_they_do_not_keep_the_agent_from_other_containers(
    call: Callable[[Engine, str], Awaitable[object]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(short_calls, "STUCK_SECONDS", 0.0)

    async def main() -> None:
        engine = Hanging()
        calls = [asyncio.ensure_future(call(engine, f"c{number}")) for number in range(COUNT)]
        try:
            async with asyncio.timeout(PATIENCE_S):
                for _ in calls:
                    await engine.asked.get()
                assert await engine.change(lambda: "started") == "started"
                assert await engine.read(lambda: "seen") == "seen"
        finally:
            for each in calls:
                each.cancel()
            engine.is_back.set()
            await asyncio.gather(*calls, return_exceptions=True)
            await engine.close()

    asyncio.run(main())


def test_a_busy_engine_gets_a_further_call_only_when_one_has_ended(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(short_calls, "STUCK_SECONDS", 10 * PATIENCE_S)

    async def main() -> None:
        calls, loop, may_end = ShortCalls(1, "test"), asyncio.get_running_loop(), Event()
        steps: list[str] = []

        def first() -> None:
            may_end.wait()
            steps.append("first")

        both = asyncio.gather(calls.run(first), calls.run(lambda: steps.append("second")))
        await asyncio.sleep(0)
        await loop.run_in_executor(calls.threads, steps.append, "between")
        may_end.set()
        await both
        calls.threads.shutdown()
        assert steps == ["between", "first", "second"]

    asyncio.run(main())
