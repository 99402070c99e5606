"""Finds the runtime that an earlier agent used on this machine: its tasks must keep it."""

import contextlib
from pathlib import Path
from typing import Final

from agent.config import RuntimeKind
from agent.store import DiskStore
from orb.durable_files import write_durably
from orb.lifecycle import TERMINAL

FILE: Final = "runtime"
"""The file in the agent's folder that names the last runtime."""
PROCESS_MARK: Final = "pid-"
"""The prefix of a task's runtime ID if the task is a process; IDs of containers never have it."""


def previous_runtime(data: Path) -> RuntimeKind | None:
    """The runtime of an earlier agent if tasks of it may still run, else None.

    Containers count as running while the engine does not answer.
    """
    kept = [each.report for each in DiskStore(data).load() if each.report.state not in TERMINAL]
    known = [report.container_id for report in kept if report.container_id]
    if known:
        is_process = known[0].startswith(PROCESS_MARK)
        return RuntimeKind.PROCESS if is_process else RuntimeKind.DOCKER
    return RuntimeKind.DOCKER if remembered(data) == RuntimeKind.DOCKER.value else None


def remembered(data: Path) -> str:
    """The name of the last agent's runtime; empty: unknown."""
    with contextlib.suppress(OSError):
        return (data / FILE).read_text(errors="replace").strip()
    return ""


def remember(data: Path, runtime: str) -> None:
    """Remember the current runtime. If the disk is full, the tasks themselves show it."""
    path, text = data / FILE, f"{runtime}\n"
    with contextlib.suppress(OSError):
        if not path.exists() or path.read_text(errors="replace") != text:
            path.unlink(missing_ok=True)  # the former one must not stay if the write fails
            write_durably(path, text.encode())


runtime_left = previous_runtime
"""The former name."""
