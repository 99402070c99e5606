"""Prints the last words of a daemon, whose output may be closed or full."""

import sys
from typing import Literal


def say(line: str, to: Literal["stdout", "stderr"] = "stdout") -> None:
    """Print a line if that is possible. A failure does not change the exit code."""
    if (stream := getattr(sys, to)) is None:
        return
    try:
        stream.write(f"{line}\n")
        stream.flush()
    except OSError, UnicodeError:
        setattr(sys, to, None)  # else Python tries again at its end, and changes the exit code
