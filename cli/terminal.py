"""The user's terminal: in raw mode while a remote command uses it, and always restored."""

import asyncio
import codecs
import contextlib
import errno
import fcntl
import os
import select
import shutil
import signal
import stat
import sys
import termios
import threading
import tty
from collections.abc import AsyncIterator, Callable, Iterator
from typing import IO, Final

from cli.signals import before_end
from orb.errors import OrbError

CHUNK_BYTES: Final = 32 * 1024
"""The input in one message, in bytes."""
CHUNKS_WAITING_MAX: Final = 16
"""Chunks of input in the queue; at the limit, stdin is not read."""
LINE_BYTES_MAX: Final = 4095
"""A terminal drops the rest of a longer line."""
CELLS_MAX: Final = 10_000
"""Servers refuse more rows or columns. Scripts set a huge COLUMNS to keep lines whole."""
PASTE_SECONDS: Final = 0.2
"""Input that follows within this time belongs to the same paste."""
SIGNAL_SECONDS: Final = 0.2
"""The longest delay of a signal during a prompt."""


def size(*, has_changed: bool = False) -> tuple[int, int]:
    """Rows and columns of the terminal, also if stdout is a pipe. LINES and COLUMNS override them,
    unless the size *has_changed* since the start."""
    real: tuple[int, int] = (0, 0)
    with contextlib.suppress(OSError, ValueError):  # stdin is no terminal
        real = os.get_terminal_size(sys.stdin.fileno())
    if not all(real):
        columns, rows = shutil.get_terminal_size()
    else:
        columns, rows = real if has_changed else shutil.get_terminal_size(real)
    return min(rows, CELLS_MAX), min(columns, CELLS_MAX)


@contextlib.contextmanager
def restored_at_signals() -> Iterator[None]:
    """Give the terminal its present settings back if a signal ends the command."""
    descriptor = sys.stdin.fileno()
    before = termios.tcgetattr(descriptor)

    def restore() -> None:
        with contextlib.suppress(OSError):  # it is not the controlling terminal
            if os.tcgetpgrp(descriptor) != os.getpgrp():
                return  # a job in the background would be stopped instead of ending
        with contextlib.suppress(termios.error):
            termios.tcsetattr(descriptor, termios.TCSANOW, before)

    with before_end(restore):
        yield


@contextlib.contextmanager
def raw() -> Iterator[None]:
    """Pass every key to the remote command, including Ctrl-C; restores the terminal in any case."""
    descriptor = sys.stdin.fileno()
    before = termios.tcgetattr(descriptor)
    with restored_at_signals():
        tty.setraw(descriptor, termios.TCSANOW)
        try:
            yield
        finally:
            with contextlib.suppress(termios.error):  # the terminal was closed
                termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


@restored_at_signals()
def hidden_line(prompt: str) -> bytes | None:
    """Ask for a line without showing it; None if more was pasted than a line can hold."""
    descriptor = sys.stdin.fileno()
    before, quiet = termios.tcgetattr(descriptor), termios.tcgetattr(descriptor)
    quiet[tty.LFLAG] = quiet[tty.LFLAG] & ~termios.ECHO | termios.ICANON
    termios.tcsetattr(descriptor, termios.TCSAFLUSH, quiet)
    try:
        write("stderr", prompt.encode())
        line, rest = b"", b""
        while not line.endswith(b"\n") and (more := _typed(descriptor)):
            line = (line + more).lstrip(b"\n")  # after an early Enter, the shell would get it
        line = line.removesuffix(b"\n")
        tty.setcbreak(descriptor, termios.TCSANOW)  # the last line may have no end
        while select.select([descriptor], [], [], PASTE_SECONDS)[0] and (more := _read(descriptor)):
            rest += more  # it must not reach the shell
    finally:
        termios.tcsetattr(descriptor, termios.TCSAFLUSH, before)
        write("stderr", b"\n")
    return None if rest.strip() or len(line) >= LINE_BYTES_MAX else line


def _typed(descriptor: int) -> bytes:
    """The next input. Python handles no signal during a read that began just after it arrived."""
    while not select.select([descriptor], [], [], SIGNAL_SECONDS)[0]:
        pass
    return _read(descriptor)


@contextlib.contextmanager
def on_resize(tell: Callable[[], None]) -> Iterator[None]:
    """Call *tell* whenever the size of the terminal changes."""
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGWINCH, tell)
    try:
        yield
    finally:
        loop.remove_signal_handler(signal.SIGWINCH)


async def input_chunks() -> AsyncIterator[bytes]:
    """The data on stdin until its end. Works for terminals, pipes and files. Raises OrbError if
    a read fails: the command must not take a part of a dump for the whole."""
    chunks: asyncio.Queue[bytes | OSError] = asyncio.Queue()
    room = threading.Semaphore(CHUNKS_WAITING_MAX)
    loop = asyncio.get_running_loop()
    descriptor = sys.stdin.fileno()
    # A terminal fails if it is closed, or for a job that was left in the background.
    take = _read if os.isatty(descriptor) else _data_or_error

    def read() -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed: the data is not needed
            while room.acquire():
                data = take(descriptor)
                loop.call_soon_threadsafe(chunks.put_nowait, data)
                if not data or isinstance(data, OSError):
                    return

    threading.Thread(target=read, name="stdin", daemon=True).start()
    while data := await chunks.get():
        if isinstance(data, OSError):
            raise OrbError(
                f"cannot read stdin: {data.strerror}",
                remedy="the command may have got a part of it: check that before you repeat it",
            )
        room.release()
        yield data


def _data_or_error(descriptor: int) -> bytes | OSError:
    """The next data; empty at the end. `nohup` gives a stdin that is not open for reading."""
    try:
        return os.read(descriptor, CHUNK_BYTES)
    except OSError as error:
        return b"" if error.errno == errno.EBADF else error


def _read(descriptor: int) -> bytes:
    """The next data; empty at the end, also if the terminal was closed."""
    try:
        return os.read(descriptor, CHUNK_BYTES)
    except OSError:
        return b""


def is_redirected(stream: IO[str]) -> bool:
    """Whether the stream is a file, a pipe or a device other than a terminal."""
    try:
        return not os.isatty(stream.fileno())
    except OSError, ValueError:
        return False


def has_input(stream: IO[str]) -> bool:
    """Whether the stream is an unread file, or a pipe or socket with data."""
    try:
        descriptor = stream.fileno()
        status = os.fstat(descriptor)
        if stat.S_ISREG(status.st_mode):
            return status.st_size > 0 and os.lseek(descriptor, 0, os.SEEK_CUR) == 0
        waiting = fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4))
    except OSError, ValueError:
        return False
    is_stream = stat.S_ISFIFO(status.st_mode) or stat.S_ISSOCK(status.st_mode)
    return is_stream and int.from_bytes(waiting, sys.byteorder) > 0


def write(stream: str, data: bytes) -> None:
    """Write bytes to stdout or stderr unchanged, and flush them."""
    if not data:
        return
    target = sys.stderr.buffer if stream == "stderr" else sys.stdout.buffer
    while data:  # with PYTHONUNBUFFERED, a disk that fills up takes only a part, without an error
        data = data[target.write(data) :]
    target.flush()


class Output:
    """The output of a remote command. It is filtered on a terminal, unless the command has a
    terminal of its own; pipes and files get the exact bytes."""

    def __init__(self, *, has_terminal: bool) -> None:
        self._is_exact = has_terminal
        self._decoders = {
            name: codecs.getincrementaldecoder("utf-8")(errors="replace")
            for name in ("stdout", "stderr")
        }

    def write(self, stream: str, data: bytes) -> None:
        """Write and flush a part of the output."""
        target = sys.stderr if stream == "stderr" else sys.stdout
        if self._is_exact or not target.isatty():
            write(stream, data)
        elif data:
            target.write(self._decoders[stream].decode(data))
            target.flush()
