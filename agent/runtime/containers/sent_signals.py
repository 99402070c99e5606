"""Remembers which programs have got their stop signal, also across a restart of the agent.

Many programs take a second signal as the order to end at once: Redis drops the snapshot that it is
writing after a second SIGINT.
"""

from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from orb.clock import SystemClock
from orb.ids import Millis, TaskId

NOTES: Final = "sent-signals"
"""The folder of the notes, in the data folder of the agent."""


class Earlier(NamedTuple):
    """The note of a stop that this agent has not begun and does not continue."""

    text: str = ""
    left_ms: float = 0
    """What is left of the time of the program."""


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

    def note_hook_failure(self, why: str) -> None:
        """Note how `pre_stop` has failed before the signal; empty: it has not."""
        if self._file:
            with suppress(OSError):
                (file := self._file.with_suffix(".hook")).unlink(missing_ok=True)
                if why:
                    file.parent.mkdir(exist_ok=True)
                    file.write_text(why, encoding="utf-8", errors="replace")

    def hook_failure(self) -> str:
        """How `pre_stop` has failed; empty: it has not. A full disk leaves an empty note."""
        if self._file:
            with suppress(OSError, ValueError):
                return self._file.with_suffix(".hook").read_text("utf-8") or "`pre_stop` failed"
        return ""

    def expire(self, grace_ms: Millis) -> None:
        """Delete a note that is older than the grace period. The program has had its time, and may
        have worked on since, as after a `leave` that was broken off. One from the future may be of
        any age: the clock was set back."""
        if self._file:
            with suppress(OSError):
                if _age_ms(self._file) > grace_ms:
                    self._file.unlink()

    def abandon(self) -> None:
        """Note that nobody continues the stop, if there was one."""
        self.note_hook_failure("")
        if self._file:
            with suppress(OSError):
                self._file.replace(self._file.with_suffix(".abandoned"))

    def abandoned(self, grace_ms: Millis) -> Earlier:
        """The stop that nobody has continued, with the start of its program."""
        return self._earlier(".abandoned", grace_ms)

    def note_from_outside(self, signal: int, at: Millis) -> None:
        """Note that somebody else has sent a signal, *at* this time of the engine."""
        if self._file:
            with suppress(OSError):
                self._file.parent.mkdir(exist_ok=True)
                self._file.with_suffix(f".{signal}").write_text(str(at), encoding="ascii")

    def from_outside(self, signal: int, limit_ms: Millis) -> Earlier:
        """The last such signal of somebody else, with its time."""
        return self._earlier(f".{signal}", limit_ms)

    def forget(self) -> None:
        """Delete all notes of the task."""
        if self._file:
            with suppress(OSError):
                for file in (self._file, *self._file.parent.glob(f"{self._file.name}.*")):
                    file.unlink(missing_ok=True)

    def _earlier(self, suffix: str, limit_ms: Millis) -> Earlier:
        if self._file:
            with suppress(OSError, ValueError):
                file = self._file.with_suffix(suffix)
                return Earlier(file.read_text(encoding="ascii"), max(0, limit_ms - _age_ms(file)))
        return Earlier()


def _age_ms(file: Path) -> float:
    return abs(SystemClock().now() - file.stat().st_mtime * 1_000)
