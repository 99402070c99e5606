"""System calls that Python lacks, or lacks in builds for old systems, such as those of conda and
uv. Each raises OSError."""

import ctypes
import errno
import os
from typing import Final

_PIDFD_SEND_SIGNAL: Final = 424
_PIDFD_OPEN: Final = 434
_PIDFD_GETFD: Final = 438
"""These numbers are the same on all architectures."""
_MFD_CLOEXEC: Final = 1
_LIBRARY: Final = ctypes.CDLL(None, use_errno=True)


def pidfd_open(pid: int) -> int:
    """A descriptor of a process, which the caller closes."""
    return _checked(_LIBRARY.syscall(_PIDFD_OPEN, pid, 0))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process."""
    _checked(_LIBRARY.syscall(_PIDFD_SEND_SIGNAL, pidfd, number, None, 0))


def pidfd_getfd(pidfd: int, descriptor: int) -> int:
    """A duplicate of a *descriptor* of the process, which the caller closes."""
    return _checked(_LIBRARY.syscall(_PIDFD_GETFD, pidfd, descriptor, 0))


def memfd_create(name: str) -> int:
    """A descriptor of a new file in memory, which the caller closes."""
    if not hasattr(_LIBRARY, "memfd_create"):  # glibc before 2.27
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    return _checked(_LIBRARY.memfd_create(name.encode(), _MFD_CLOEXEC))


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
