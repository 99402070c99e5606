"""An interrupted command leaves PostgreSQL no orphans, which would make it restart."""

import asyncio
import os
from pathlib import Path
from signal import SIGHUP, SIGKILL, SIGSTOP
from typing import Any, cast

import pytest

from agent.runtime.containers import shells, streams

PIPELINE = {10: ("dash", "11 12"), 11: ("gzip", ""), 12: ("psql", "")}
NESTED = {10: ("bash", "11"), 11: ("pg_restore", "12"), 12: ("pg_restore", "")}
INNER = {10: ("dash", "11"), 11: ("bash", "12"), 12: ("psql", "")}
SU = {10: ("bash", "11"), 11: ("su", "12", "job"), 12: ("psql", "")}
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
        ("postgres", False, PIPELINE, [*SUSPENDED, (11, SIGKILL), (12, SIGKILL)]),
        ("postgres", False, NESTED, [(10, SIGKILL)]),
        ("postgres", False, INNER, [*SUSPENDED, (12, SIGKILL)]),
        ("postgres", False, {**INNER, 11: ("bash", "12", "locks")}, [(10, SIGKILL)]),
        ("postgres", False, {**INNER, 12: ("psql", "", "nohup")}, [(10, SIGKILL)]),
        ("postgres", False, {**PIPELINE, 10: ("dash", "11 12", "locks")}, [(10, SIGKILL)]),
        ("postgres", False, {**PIPELINE, 11: ("pg_dump", "", "nohup")}, [(10, SIGKILL)]),
        ("postgres", True, {**PIPELINE, 12: ("psql", "", "suspended")}, [(10, SIGKILL)]),
        (
            "postgres",
            True,
            {**PIPELINE, 11: ("gzip", "", "job", "nohup")},
            [(10, SIGSTOP), (12, SIGHUP)],
        ),
        ("postgres", False, {**PIPELINE, 10: ("dash", "11 12", "limited")}, [(10, SIGKILL)]),
        ("postgres", True, SU, [(10, SIGSTOP), (12, SIGHUP)]),
        ("postgres", True, {**SU, 11: ("psql", "12", "job")}, [(10, SIGKILL)]),
        ("postgres", True, {**SU, 11: ("bash", "12", "job", "locks")}, [(10, SIGKILL)]),
        ("postgres", True, {10: ("bash", "")}, [(10, SIGKILL)]),
        ("postgres", False, {**PIPELINE, 10: ("python3", "11")}, [(10, SIGKILL)]),
        ("docker-init", False, PIPELINE, [(10, SIGKILL)]),
    ],
    ids=[
        "pipeline",
        "nested",
        "nested shell",
        "nested flock",
        "nested nohup",
        "flock",
        "nohup",
        "ctrl-z",
        "terminal",
        "pids_limit",
        "su",
        "escape",
        "inner flock",
        "prompt",
        "no shell",
        "init",
    ],
)
def test_a_shell_keeps_its_children_if_postgres_would_inherit_them(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    *,
    first: str,
    tty: bool,
    processes: dict[int, tuple[str, ...]],
    signals: list[tuple[int, int]],
) -> None:
    for pid, (program, children, *traits) in processes.items():
        state, group = "T" if "suspended" in traits else "S", pid if "job" in traits else 10
        ignored = traits.count("nohup")
        for name, text in {
            "root/proc/1/comm": f"{first}\n",
            f"task/{pid}/children": children,
            "stat": f"{pid} (a) b) {state} 1 {group} 10 34816 10 {'0 ' * 24}{ignored}",
            "root/sys/fs/cgroup/pids.max": "100\n" if "limited" in traits else "max\n",
            "root/sys/fs/cgroup/pids.current": "9\n",
            "fdinfo/9": "lock:\t1: FLOCK" if "locks" in traits else "pos:\t0",
        }.items():
            path = tmp_path / str(pid) / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        (tmp_path / f"{pid}/exe").symlink_to(f"/usr/bin/{program}")
    sent: list[tuple[int, int]] = []
    monkeypatch.setattr(shells, "PROC", tmp_path)
    monkeypatch.setattr(streams, "belongs", lambda *_: True)
    monkeypatch.setattr(os, "kill", lambda pid, number: sent.append((pid, number)))
    engine = cast("Any", Engine())
    asyncio.run(streams.Relayed(engine, "e", (engine, engine), tty=tty).close())
    assert sent == signals
