"""Output for users: a block that is redrawn on a terminal, plain lines in a pipe."""

import contextlib
import shutil
import sys
from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Final

import click

from cli.safe_output import steer
from cli.suggestions import in_scope
from cli.tables import fit

BAR_CELLS: Final = 10
CLEAR_BELOW: Final = "\x1b[J"


class Screen:
    """Writes to stdout; on a terminal, each block replaces the previous one."""

    def __init__(self, *, live: bool | None = None) -> None:
        self.live = sys.stdout.isatty() if live is None else live
        self._drawn = 0

    def draw(self, lines: Sequence[str]) -> None:
        """Show a block in place of the last one. In a pipe it is appended."""
        lines = [in_scope(line) for line in lines]
        if not self.live:
            for line in lines:
                click.echo(line)
            return
        shown = [self._paint(fit(line)) for line in _as_many_as_fit(lines)]
        up = f"\x1b[{self._drawn}A\r" if self._drawn else ""
        steer(up + CLEAR_BELOW)
        sys.stdout.write("".join(f"{line}\n" for line in shown))
        sys.stdout.flush()
        self._drawn = len(shown)

    def say(self, line: str = "") -> None:
        """Write a permanent line above the next block."""
        if self.live:
            self.draw([])
        click.echo(in_scope(line))

    def _paint(self, line: str) -> str:
        """Remove the colours with NO_COLOR; `click.echo` does not support cursor movements."""
        context = click.get_current_context(silent=True)
        return click.unstyle(line) if context and context.color is False else line

    def keep(self) -> None:
        """Keep the current block: the next one appears below it."""
        self._drawn = 0


def bar(part: int, whole: int) -> str:
    """A progress bar: `██████░░░░`."""
    filled = BAR_CELLS if part >= whole else BAR_CELLS * part // whole
    return "█" * filled + "░" * (BAR_CELLS - filled)


def note(line: str) -> None:
    """Print a note to stderr, so that pipes only get the result."""
    click.echo(in_scope(line), err=True)


def note_once(line: str) -> None:
    """Print a note, unless this command has printed it already."""
    context = click.get_current_context(silent=True)
    said: set[str] = context.meta.setdefault("orb.noted", set()) if context else set()
    if line not in said:
        said.add(line)
        note(line)


def messages_to_stderr(output: str) -> AbstractContextManager[object]:
    """Redirect messages to stderr if the result is a document."""
    return contextlib.nullcontext() if output == "table" else contextlib.redirect_stdout(sys.stderr)


aside = messages_to_stderr  # the former name


def _as_many_as_fit(lines: Sequence[str]) -> Sequence[str]:
    rows = shutil.get_terminal_size().lines - 1
    if len(lines) <= rows:
        return lines
    return [*lines[: rows - 1], f"… {len(lines) - rows + 1} more lines"]
