"""The program `orbctl`. Its modules take a moment to load: Ctrl-C then ends it without a
traceback."""

import locale
import os
import signal
import sys

_READ_AS_UTF8 = ("UTF-8", "ANSI_X3.4-1968", "ASCII", "US-ASCII")


def main() -> None:
    """Load the commands, and run the one of the command line."""
    at_keyboard = signal.getsignal(signal.SIGINT)
    if at_keyboard is signal.default_int_handler:  # else it is ignored, as under nohup
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    _use_encoding_of_locale()
    from cli.main import main as run

    signal.signal(signal.SIGINT, at_keyboard)
    run()


def _use_encoding_of_locale() -> None:
    """Start again without Python's UTF-8 mode in a locale such as Latin-1: arguments, variables and
    the terminal have that encoding."""
    is_chosen = "PYTHONUTF8" in os.environ or any("utf8" in one for one in _python_options())
    if sys.flags.utf8_mode and not is_chosen and locale.getencoding() not in _READ_AS_UTF8:
        os.execv(sys.executable, [sys.executable, "-Xutf8=0", *sys.orig_argv[1:]])  # noqa: S606 - as it was started


def _python_options() -> list[str]:
    return sys.orig_argv[1 : -len(sys.argv)]
