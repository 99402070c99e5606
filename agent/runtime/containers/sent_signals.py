"""Remembers which programs have got their stop signal, also across a restart of the agent.

Many programs take a second signal as the order to end at once: Redis drops the snapshot that it is
writing after a second SIGINT.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final

from orb.clock import SystemClock
from orb.ids import Millis, TaskId

NOTES: Final = "sent-signals"
"""The folder of the notes, in the data folder of the agent."""


class SentSignal:
    """The note of one task, beside the *book* of volumes; None: nothing is noted. It names the
    start of the program, because someone may start the container again. A note that is lost, as on
    a full disk, only costs a second signal."""

    def __init__(self, book: Path | None, task: TaskId) -> None:
        self._file = book and book.with_name(NOTES) / str(task)

    def start(self) -> str:
        """When the program that got the signal has started; empty: none got it."""
        with suppress(OSError, ValueError):
            return self._file.read_text(encoding="ascii") if self._file else ""
        return ""

    def note(self, start: str) -> None:
        """Note that the program with this *start* has got the signal."""
        if self._file and start != self.start():
            with suppress(OSError):
                self._file.parent.mkdir(exist_ok=True)
                self._file.write_text(start, encoding="ascii")

    def expire(self, grace_ms: Millis) -> None:
        """Delete a note that is older than the grace period. The program has had its time, and may
        have worked on since, as after a `leave` that was broken off. One from the future may be of
        any age: the clock was set back."""
        if self._file:
            with suppress(OSError):
                if abs(SystemClock().now() - self._file.stat().st_mtime * 1_000) > grace_ms:
                    self._file.unlink()

    def forget(self) -> None:
        """Delete the note."""
        if self._file:
            with suppress(OSError):
                self._file.unlink()
