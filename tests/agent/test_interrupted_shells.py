"""An interrupted command leaves PostgreSQL no orphans, which would make it restart."""

import asyncio
import os
from pathlib import Path
from signal import SIGCONT, SIGHUP, SIGKILL, SIGSTOP
from typing import Any, cast

import pytest

from agent.runtime.containers import shells, streams

PIPELINE = {10: ("dash", "11 12"), 11: ("gzip", ""), 12: ("psql", "")}
NESTED = {10: ("bash", "11"), 11: ("pg_restore", "12"), 12: ("pg_restore", "")}
SUSPENDED = [(10, SIGSTOP), (11, SIGSTOP), (12, SIGSTOP)]


class Engine:
    """Runs the command as process 10, and is its stream too."""

    async def connect(self) -> Any:
        return self

    def exec_inspect(self, _: str) -> dict[str, object]:
        return {"Running": True, "Pid": 10, "ContainerID": "c"}

    async def read(self, question: Any, identity: str) -> object:
        return question(identity)

    def close(self) -> None:
        pass

    async def wait_closed(self) -> None:
        pass


@pytest.mark.parametrize(
    ("first", "tty", "processes", "signals"),
    [
        ("postgres", False, PIPELINE, [*SUSPENDED, (12, SIGKILL), (11, SIGKILL)]),
        ("postgres", False, NESTED, [*SUSPENDED, (12, SIGKILL), (11, SIGCONT)]),
        ("postgres", True, PIPELINE, [(10, SIGSTOP), (-11, SIGHUP)]),
        ("postgres", True, {10: ("bash", "")}, [(10, SIGKILL)]),
        ("postgres", False, {**PIPELINE, 10: ("python3", "11")}, [(10, SIGKILL)]),
        ("docker-init", False, PIPELINE, [(10, SIGKILL)]),
    ],
    ids=["pipeline", "nested", "terminal", "prompt", "no shell", "init"],
)
def test_a_shell_keeps_its_children_if_postgres_would_inherit_them(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    first: str,
    tty: bool,
    processes: dict[int, tuple[str, str]],
    signals: list[tuple[int, int]],
) -> None:
    for pid, (program, children) in processes.items():
        for name, text in {
            "root/proc/1/comm": f"{first}\n",
            f"task/{pid}/children": children,
            "stat": f"{pid} (a) b) S 1 {pid} 10 34816 11 0",
        }.items():
            path = tmp_path / str(pid) / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        (tmp_path / f"{pid}/exe").symlink_to(f"/usr/bin/{program}")
    sent: list[tuple[int, int]] = []
    monkeypatch.setattr(shells, "PROC", tmp_path)
    monkeypatch.setattr(streams, "_belongs", lambda *_: True)
    monkeypatch.setattr(os, "kill", lambda pid, number: sent.append((pid, number)))
    engine = cast("Any", Engine())
    asyncio.run(streams.Relayed(engine, "e", (engine, engine), tty=tty).close())
    assert sent == signals
