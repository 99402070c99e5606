"""orbctl reads and writes text in the encoding of the locale."""

import sys
from types import SimpleNamespace

import pytest

from cli import start


@pytest.mark.parametrize(
    ("encoding", "mode", "options", "variable", "starts_again"),
    [
        ("ISO-8859-1", 1, [], "", True),
        ("ISO-8859-1", 0, [], "", False),
        ("ISO-8859-1", 1, ["-Xutf8"], "", False),
        ("ISO-8859-1", 1, [], "1", False),
        ("UTF-8", 1, [], "", False),
        ("ANSI_X3.4-1968", 1, [], "", False),
    ],
)
def test_it_leaves_the_utf8_mode_only_for_another_encoding(
    monkeypatch, encoding, mode, options, variable, starts_again
):
    words, started = ["orbctl", "logs", "utf8"], []
    python = SimpleNamespace(
        executable=sys.executable,
        flags=SimpleNamespace(utf8_mode=mode),
        argv=words,
        orig_argv=["python", *options, *words],
    )
    monkeypatch.setattr(start, "sys", python)
    monkeypatch.setattr("locale.getencoding", lambda: encoding)
    monkeypatch.setattr("os.execv", lambda _, given: started.append(given))
    monkeypatch.setattr("os.environ", {"PYTHONUTF8": variable} if variable else {})
    monkeypatch.setattr("cli.main.main", lambda: None)
    start.main()
    assert started == [[sys.executable, "-Xutf8=0", *words]] * starts_again
