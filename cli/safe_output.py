"""Removes terminal control sequences from text of others: one filter for all output.

Colours pass, and end with their line. Other control characters are shown instead of sent.
"""

import codecs
import contextlib
import errno
import io
import os
import re
import sys
from collections.abc import Iterator
from typing import BinaryIO, Final, TextIO, cast

RESET: Final = "\x1b[0m"
_CONCEAL: Final = "8"
_COLOUR_ARGUMENTS: Final = {"5": 2, "2": 4}
"""The arguments of 38, 48 and 58: `5` and a palette colour, or `2`, red, green and blue."""
STYLE: Final = re.compile(r"\x1b\[([0-9;]*)m")
"""The control sequence for a colour."""
_NOT_SENT: Final = re.compile(
    r"\x1b\[[0-9;]*m|[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]"
)
"""Styles, which are checked; the control characters C0 and C1; and marks that change the text
direction or start a line."""
_SEQUENCE: Final = re.compile(
    r"(?:\x1b\[|\x9b)[0-?]*[ -/]*[@-~]"  # for the cursor, the screen, modes
    r"|(?:\x1b[\]PX^_]|[\x9d\x90\x98\x9e\x9f])[^\x07\x1b\x9c]*(?:\x07|\x1b\\|\x9c)"  # titles, links
    r"|\x1b[ -/]*[0-Z\\^-~]"
    r"|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]"
)


def harmless(text: str) -> str:
    """*text* with its colours; other control characters become visible: `␛[2J`."""
    return _NOT_SENT.sub(_shown, text)


def escaped(document: str) -> str:
    """Equivalent JSON with control characters as escapes."""
    return _NOT_SENT.sub(lambda found: f"\\u{ord(found[0]):04x}", document)


def without_sequences(text: str) -> str:
    """*text* without terminal control sequences, except colours. A carriage return within it
    stays, or a counter that wrote 1 and then 2 would read as 12."""
    kept = _SEQUENCE.sub(lambda found: found[0] if STYLE.fullmatch(found[0]) else "", text)
    return kept.strip("\r")


def _shown(found: re.Match[str]) -> str:
    text = found[0]
    if len(text) > 1:
        return "" if _conceals(text[2:-1].split(";")) else text
    code = ord(text)
    if code < 0x20:
        return chr(0x2400 + code)  # Unicode has a symbol for each
    return "␡" if code == 0x7F else "\N{REPLACEMENT CHARACTER}"


def _conceals(numbers: list[str]) -> bool:
    """Whether a style hides the text after it."""
    position = 0
    while position < len(numbers):
        if numbers[position] in {"38", "48", "58"}:
            kind = numbers[position + 1] if position + 1 < len(numbers) else ""
            position += _COLOUR_ARGUMENTS.get(kind, 0)
        elif numbers[position].lstrip("0") == _CONCEAL:
            return True
        position += 1
    return False


class HarmlessStream(io.TextIOBase):
    """Writes filtered text to *stream*. Bytes and our own cursor movements bypass the filter."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._is_styled = False
        self._was_terminal = stream.isatty()
        self.needs_reader = True
        """Whether a write raises OSError once the reader of a pipe, or the terminal, has gone."""
        self.has_failed = False
        """Whether a write has raised OSError."""

    def __del__(self) -> None:
        """Do not flush: the stream may be closed, and since Python 3.13 that prints a traceback."""

    @property
    def buffer(self) -> BinaryIO:
        """The unfiltered stream, for command output or files."""
        return self._stream.buffer

    @property
    def encoding(self) -> str:  # type: ignore[override]  # TextIOBase says it as a variable
        """The encoding of the stream."""
        return self._stream.encoding

    @property
    def errors(self) -> str | None:  # type: ignore[override]
        """How the stream handles characters that its encoding lacks."""
        return self._stream.errors

    def write(self, text: str) -> int:
        """Write filtered text; resets colours at the end of each line."""
        if not isinstance(text, str):
            raise TypeError(f"a text stream takes text, not {type(text).__name__}")
        lines = []
        for line in harmless(text).splitlines(keepends=True):
            styles = STYLE.findall(line)
            if styles:
                self._is_styled = styles[-1].strip("0;") != ""
            if self._is_styled and line.endswith("\n"):
                self._is_styled = False
                lines += [line[:-1], RESET, "\n"]
            else:
                lines.append(line)
        with self._sending():
            self._stream.write("".join(lines))
        return len(text)

    def steer(self, text: str) -> None:
        """Write our own control sequences."""
        self._stream.write(text)

    def end(self) -> None:
        """Reset the terminal's colours."""
        if self._is_styled:
            self._stream.write(RESET)
            self._is_styled = False
        self._stream.flush()

    def flush(self) -> None:
        """Send what is written."""
        with self._sending():
            self._stream.flush()

    @contextlib.contextmanager
    def _sending(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            is_closed = self._was_terminal and error.errno == errno.EIO
            if self.needs_reader or not (is_closed or isinstance(error, BrokenPipeError)):
                self.has_failed = True
                raise

    def isatty(self) -> bool:
        """Whether it is a terminal."""
        return self._stream.isatty()

    def fileno(self) -> int:
        """The file descriptor of the stream."""
        return self._stream.fileno()

    def writable(self) -> bool:
        """Always."""
        return True


@contextlib.contextmanager
def harmless_output() -> Iterator[None]:
    """Filter stdout and stderr inside the `with` block."""
    with contextlib.ExitStack() as stack:
        for stream, redirect in (
            (sys.stdout, contextlib.redirect_stdout),
            (sys.stderr, contextlib.redirect_stderr),
        ):
            if stream is not None:  # None if the process was started without this stream
                guarded = HarmlessStream(_unicode(stream))
                stack.callback(_end, guarded)
                stack.enter_context(redirect(guarded))
        yield


def outlast_readers() -> None:
    """Drop output that nobody reads from now on, as after `| head`, and go on with the command."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, HarmlessStream):
            stream.needs_reader = False


def _unicode(stream: TextIO) -> TextIO:
    """The stream, changed so that it accepts all text.

    An ASCII stream, as with `LC_ALL=C`, writes UTF-8, and so do pipes and files: manifests and JSON
    are UTF-8. A terminal with another encoding shows `?` for missing characters.
    """
    if isinstance(stream, io.TextIOWrapper):
        name = codecs.lookup(stream.encoding).name
        if name.startswith("utf"):
            stream.reconfigure(errors="backslashreplace")
        elif name == "ascii" or not stream.isatty():
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")
        else:
            stream.reconfigure(errors="replace")
    return stream


def _end(stream: HarmlessStream) -> None:
    try:
        stream.end()
    except OSError as error:
        # After `| head` or a full disk, Python must not try again at exit: it would exit with 120.
        if stream.has_failed or isinstance(error, BrokenPipeError):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
    except ValueError:  # it is closed
        pass


def steer(text: str) -> None:
    """Write our own control sequences to stdout."""
    stream = sys.stdout
    if isinstance(stream, HarmlessStream):
        stream.steer(text)
    else:
        cast("TextIO", stream).write(text)
