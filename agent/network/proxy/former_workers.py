"""Limits the former workers of HAProxy, each of which keeps its connections until they end and uses
memory meanwhile.

A reload for one app does not end the connections of others. The number of reloads has no limit:
only if there are too many former workers, or they use too much memory, the oldest are ended.
"""

import contextlib
import os
import signal
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from orb.logs import Logger

FORMER_MAX: Final = 64
"""The most former workers. The agent tells each of them about every new task."""
FORMER_MIN: Final = 5
"""The youngest former workers, which are never ended: their requests have only just begun, and a
busy worker needs much memory for them."""
MEMORY_SHARE: Final = 16
"""They may use this fraction (1/n) of the machine's memory."""

log = Logger("proxy")


class Former(NamedTuple):
    """A former worker."""

    began: int
    """Larger for younger processes."""
    pid: int
    memory: int
    """Its private memory, in bytes."""


def surplus_among(workers: Iterable[int]) -> Sequence[Former]:
    """Those of these *workers* that this machine has no room for as former ones."""
    room = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // MEMORY_SHARE
    return surplus([found for pid in workers if (found := _look_at(pid))], room)


def end_surplus(workers: Iterable[int]) -> None:
    """End the oldest of these *workers* if there are too many."""
    for one in surplus_among(workers):
        log.warning("a former worker of HAProxy ends with its connections", pid=one.pid)
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(one.pid, signal.SIGTERM)


def surplus(workers: Iterable[Former], room: int) -> Sequence[Former]:
    """The workers to end so that the others, which are younger, fit into *room* bytes. The youngest
    always stay."""
    youngest_first = sorted(workers, reverse=True)
    kept = memory = 0
    for one in youngest_first[:FORMER_MAX]:
        memory += one.memory
        if memory > room and kept >= FORMER_MIN:
            break
        kept += 1
    return youngest_first[kept:]


def _look_at(pid: int) -> Former | None:
    """A worker's figures from the kernel; None: it has ended."""
    folder = Path(f"/proc/{pid}")
    try:
        began = int((folder / "stat").read_text().rpartition(")")[2].split()[19])
        status = (folder / "status").read_text()
    except OSError:
        return None
    own = next((line.split()[1] for line in status.splitlines() if "RssAnon" in line), "0")
    return Former(began, pid, int(own) * 1_024)
