"""Reading the counts of many workers does not hold up other work on the proxy."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest

from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.process import HaproxyProcess
from agent.network.proxy.socket import MasterSocket, Processes
from orb.clock import SystemClock


@pytest.mark.parametrize("what", ["progress", "sessions"])
def test_other_work_waits_for_one_worker_at_most(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, what: str
) -> None:
    asked: list[str] = []

    async def processes(_: MasterSocket) -> Processes:
        return Processes(1, 0, (2,), (3, 4))

    async def ask(_: MasterSocket, commands: Sequence[str]) -> list[str]:
        asked.append(commands[0].split()[0])
        await asyncio.sleep(0)
        return [""] * len(commands)

    monkeypatch.setattr(MasterSocket, "processes", processes)
    monkeypatch.setattr(MasterSocket, "ask", ask)
    monkeypatch.setattr(HaproxyProcess, "running", lambda _: 1)

    async def main() -> None:
        proxy = Haproxy(tmp_path, SystemClock())
        reading = proxy.progress(["web"]) if what == "progress" else proxy.sessions()
        await asyncio.gather(reading, proxy.avoid_reuse(["web"]))

    asyncio.run(main())
    assert asked == ["@!2", "@!2", "@!3", "@!4"]
