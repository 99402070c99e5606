"""Starts servers, agents and orbctl as copies of one process that has already read the code.

Reading it takes up to a second of processor time, which is most of what a small cluster costs.
Tests of the real commands are in `test_starting.py` and `tests/cli/test_dev.py`.
"""

import asyncio
import atexit
import json
import os
import select
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from orb.system_calls import pidfd_open


class Preloaded:
    """A process that has been copied; as much of `subprocess.Popen` as clusters need."""

    def __init__(self, nursery: Nursery, pid: int) -> None:
        self._nursery = nursery
        self.pid = pid
        self.returncode: int | None = None

    def poll(self) -> int | None:
        """Its exit code, if it has ended."""
        if self.returncode is None:
            self.returncode = self._nursery.ask({"poll": self.pid})
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Its exit code, once it has ended."""
        if (code := self.poll()) is None:
            end = pidfd_open(self.pid)
            try:
                select.select([end], [], [], timeout)
            finally:
                os.close(end)
            if (code := self.poll()) is None:
                raise subprocess.TimeoutExpired("a copied process", timeout or 0)
        return code

    async def ended(self) -> int:
        """Like `wait`, while other coroutines run."""
        if self.poll() is None:
            end = pidfd_open(self.pid)
            loop = asyncio.get_running_loop()
            has_ended = asyncio.Event()
            loop.add_reader(end, has_ended.set)
            try:
                await has_ended.wait()
            finally:
                loop.remove_reader(end)
                os.close(end)
        return self.wait()

    def send_signal(self, number: int) -> None:
        """Nothing if it has ended."""
        if self.poll() is None:  # not reaped before, so the number is still its own
            os.kill(self.pid, number)


class Nursery:
    """The process with the code, as its clients see it: one for each process that runs tests."""

    def __init__(self, root: Path) -> None:
        ours, theirs = socket.socketpair()
        self._process = subprocess.Popen(
            [sys.executable, "-m", "tests.cluster.nursery", str(theirs.fileno())],
            pass_fds=[theirs.fileno()],
            cwd=root,
            env={**os.environ, "PYTHONPATH": str(root)},
        )
        theirs.close()
        self._lines = ours.makefile("rw", encoding="utf-8")
        self._socket = ours
        self._lock = threading.Lock()
        atexit.register(self.close)

    def ask(self, request: Mapping[str, object]) -> Any:
        """Its answer to one request, as JSON holds it."""
        with self._lock:
            self._lines.write(json.dumps(request) + "\n")
            self._lines.flush()
            return json.loads(self._lines.readline())

    def start(
        self,
        package: str,
        arguments: Sequence[str],
        log: Path,
        environment: Mapping[str, str],
        spaces: Sequence[str] = (),
    ) -> Preloaded:
        """A new process that runs `<package>.main`, in the name spaces of these files. What it
        writes is appended to *log*."""
        request = {
            "package": package,
            "arguments": [*arguments],
            "log": str(log),
            "spaces": [*spaces],
        }
        return Preloaded(self, self.ask({**request, "environment": {**environment}}))

    def close(self) -> None:
        """End it, with all that it has started."""
        self._lines.close()
        self._socket.close()
        self._process.wait()


_nurseries: dict[int, Nursery] = {}


def nursery(root: Path) -> Nursery:
    """That of this process."""
    if os.getpid() not in _nurseries:
        _nurseries[os.getpid()] = Nursery(root)
    return _nurseries[os.getpid()]
