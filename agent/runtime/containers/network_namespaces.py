"""Runs code in the network namespaces of containers."""

import contextlib
import ctypes
import os
import threading
from collections.abc import Callable
from functools import partial
from typing import BinaryIO, Final

_CLONE_NEWNET: Final = 0x40000000


def within[Result](pid: int, container: str, call: Callable[[], Result]) -> Result:
    """Return the result of *call* in the network namespace of the container whose first process is
    *pid*. Raises OSError, also if *pid* is not a process of it, because the engine has its own PID
    namespace."""
    results: list[Result] = []

    def run() -> None:  # in a thread of its own, which stays in that namespace
        with contextlib.suppress(OSError):
            if ctypes.CDLL(None).setns(place.fileno(), _CLONE_NEWNET) == 0:
                results.append(call())

    with _namespace(pid, container) as place:
        thread = threading.Thread(target=run)
        thread.start()
        thread.join()
    if not results:
        raise OSError(f"the network of {container} cannot be used")
    return results[0]


def _namespace(pid: int, container: str) -> BinaryIO:
    """Open the network namespace. The open folder stays that of one process, even if it ends and
    another one gets its number. Raises OSError."""
    process = os.open(f"/proc/{pid}", os.O_RDONLY | os.O_DIRECTORY)
    try:
        opener = partial(os.open, dir_fd=process)
        with open("cgroup", "rb", opener=opener) as groups:
            if pid <= 1 or container.encode() not in groups.read():
                raise OSError(f"{pid} is not a process of {container}")
        return open("ns/net", "rb", opener=opener)
    finally:
        os.close(process)
