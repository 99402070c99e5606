"""Notices containers that end while their engine does not answer.

An engine without `live-restore` stops all containers when it ends. Only the engine knows how each
has ended, so their tasks wait for it, but they are no longer ready.
"""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final

from agent.runtime.base import Running

GONE: Final = "its program has ended; the engine does not answer, so it is not known how"


class MainProcesses:
    """The first processes of containers. Those of a remote engine are never seen, so never gone."""

    def __init__(self) -> None:
        self._seen: set[tuple[str, int]] = set()

    def note(self, listed: Iterable[Running]) -> None:
        """Remember which of the containers have had their process on this machine."""
        here = {(one.container_id, one.pid) for one in listed if one.pid}
        self._seen = {each for each in here if each in self._seen or _runs(*each)}

    def if_gone(self, last: Running | None) -> Running | None:
        """The *last* state of a container with a remark, if its process has ended since."""
        if last is None or last.is_gone or (last.container_id, last.pid) not in self._seen:
            return None
        is_gone = _runs(last.container_id, last.pid) is False
        return replace(last, is_gone=True, remark=GONE) if is_gone else None


def _runs(container: str, pid: int) -> bool | None:
    """Whether the process is in the control group of the container; None: unknown."""
    try:
        return container.encode() in Path(f"/proc/{pid}/cgroup").read_bytes()
    except FileNotFoundError, ProcessLookupError:
        return False
    except OSError:
        return None
