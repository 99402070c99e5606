"""Tells the sockets of a container from those of other programs in the same network."""

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from time import monotonic
from typing import Final, NamedTuple

AGAIN_SECONDS: Final = 10.0
"""How long a port counts as that of another program: a search misses a process that just forks."""


class _Search(NamedTuple):
    """The result of a search among *sockets*."""

    at: float
    sockets: Mapping[int, int]
    own: frozenset[int]


class OwnSockets:
    """Searches the open files of containers. That is slow, so the results are kept."""

    def __init__(self, kernel: Path = Path("/proc"), now: Callable[[], float] = monotonic) -> None:
        self._kernel, self._now = kernel, now
        self._last: dict[str, _Search] = {}

    def ports(self, container: str, sockets: Mapping[int, int]) -> frozenset[int]:
        """The ports that a process of the container has; *sockets*: the port of each inode."""
        last, now = self._last.get(container), self._now()
        is_known = last is not None and last.sockets == sockets
        if last and is_known and (last.own == {*sockets.values()} or now - last.at < AGAIN_SECONDS):
            return last.own
        files = set(self._files(container)) if sockets else set()
        own = frozenset(port for inode, port in sockets.items() if f"socket:[{inode}]" in files)
        self._last[container] = _Search(now, sockets, own)
        return own

    def forget(self, container: str) -> None:
        """Drop an ended container."""
        self._last.pop(container, None)

    def _files(self, container: str) -> Iterator[str]:
        """Processes may end and files may be closed meanwhile."""
        for process in self._kernel.glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if container.encode() in (process / "cgroup").read_bytes():
                    for file in (process / "fd").iterdir():
                        with contextlib.suppress(OSError):
                            yield os.readlink(file)  # noqa: PTH115 - it is no path
