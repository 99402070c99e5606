"""Ends containers that still run although their engine no longer lists them.

An engine with `live-restore` forgets its containers if it restarts with another image store or
storage driver. Their volumes stay, so the next task would write to them beside the former one.
"""

import asyncio
import os
import re
import signal
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.processes.plan import signal_number
from agent.task_record import TaskRecord
from orb.clock import Clock
from orb.lifecycle import TERMINAL

PROCESSES: Final = Path("/proc")
LOOK_SECONDS: Final = 0.5
KILL_SECONDS: Final = 10.0
"""How long killed processes may take to end; then the stop begins anew."""
HIDDEN: Final = "its container still runs, but the engine no longer lists it"
_ENGINES_ID: Final = re.compile("[0-9a-f]{64}")


async def end_hidden(record: TaskRecord, clock: Clock) -> None:
    """Stop what is left of a task whose container is not listed. Raises RuntimeFailure while it
    runs."""
    container, spec = record.report.container_id, record.assignment.spec.container
    if record.report.state in TERMINAL or not _ENGINES_ID.fullmatch(container):
        return
    if not (left := await _all_members(container)):
        return
    first = [pid for pid, parent in left.items() if parent not in left]
    kill = " ".join(("kill", *map(str, sorted(first))))
    why = f"{HIDDEN}; if the agent cannot stop it, run `{kill}` as root on its node"
    record.publish(replace(record.report, ready=False, message=why))
    with suppress(RuntimeFailure):  # an unknown signal
        _send(first, signal_number(spec.stop_signal))
        await _wait(container, left, spec.stop_grace_period_ms / 1000, clock)
    left = await _all_members(container)
    _send(left, signal.SIGKILL)
    await _wait(container, left, KILL_SECONDS, clock)
    if await _all_members(container):
        raise RuntimeFailure(why, temporary=True)


def _send(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        with suppress(OSError):  # it has ended, or belongs to another user
            os.kill(pid, number)


async def _wait(container: str, pids: Iterable[int], seconds: float, clock: Clock) -> None:
    until = clock.monotonic() + seconds
    while (pids := _members(container, pids)) and clock.monotonic() < until:
        await clock.sleep(LOOK_SECONDS)


async def _all_members(container: str) -> dict[int, int]:
    pids = [int(each.name) for each in PROCESSES.iterdir() if each.name.isdigit()]
    return await asyncio.to_thread(_members, container, pids)


def _members(container: str, pids: Iterable[int]) -> dict[int, int]:
    """Those of the processes that run in the container's control group, with their parents."""
    found = {}
    for pid in pids:
        with suppress(OSError, ValueError):
            if container.encode() in (PROCESSES / f"{pid}/cgroup").read_bytes():
                stat = (PROCESSES / f"{pid}/stat").read_bytes()
                state, parent, *_ = stat.rpartition(b")")[2].split()
                if state != b"Z":
                    found[pid] = int(parent)
    return found
