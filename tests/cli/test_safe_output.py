"""What others wrote cannot steer the person's terminal."""

import io
import json

import pytest

from cli.logs import LineFormatter
from cli.safe_output import HarmlessStream, escaped, harmless, without_sequences
from cli.tables import cut, table
from orb.cluster import LogLine
from orb.ids import Millis


class Terminal(io.StringIO):
    """Remembers what it got."""

    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize(
    ("written", "shown"),
    [
        ("plain\ttext\n", "plain\ttext\n"),
        ("\x1b[1;32mgreen\x1b[0m", "\x1b[1;32mgreen\x1b[0m"),
        ("\x1b[38;5;8mgrey\x1b[m", "\x1b[38;5;8mgrey\x1b[m"),
        ("\x1b[8mhidden", "hidden"),
        ("\x1b[0;08mhidden", "hidden"),
        ("\x1b[2Jcleared", "␛[2Jcleared"),
        ("\x1b[\x1b[2J2J", "␛[␛[2J2J"),
        ("\x1b]0;title\x07", "␛]0;title␇"),
        ("\x1b[>4;2m", "␛[>4;2m"),
        ("\x9b2J \x85", "\ufffd2J \ufffd"),
        ("user\u202egnp.exe", "user\ufffdgnp.exe"),
        ("back\b\r\x7f", "back␈␍␡"),
    ],
)
def test_colours_pass_and_everything_else_is_shown(written: str, shown: str) -> None:
    assert harmless(written) == shown


@pytest.mark.parametrize(
    ("written", "shown"),
    [
        ("10%\x1b[K\r", "10%"),
        ("\r1\r\x1b[K2\r", "1␍2"),
        ("\x1b]8;;http://x\x1b\\\x1b[31mlink\x1b]8;;\x07", "\x1b[31mlink"),
        ("\x1b(B\x1b[!p\x1b[>0cdone", "done"),
        ("\x1b[\x1b[2J2J", "[2J"),
        ("\x9b2Jx", "x"),
    ],
)
def test_logs_lose_the_sequences_of_terminal_programs(written: str, shown: str) -> None:
    assert harmless(without_sequences(written)) == shown


def test_a_colour_ends_with_its_line() -> None:
    terminal = Terminal()
    stream = HarmlessStream(terminal)
    stream.write("\x1b[31mred")
    stream.write(" still\nplain\n\x1b[32mok\x1b[0m\n\x1b[1mopen")
    stream.end()
    assert terminal.getvalue() == (
        "\x1b[31mred still\x1b[0m\nplain\n\x1b[32mok\x1b[0m\n\x1b[1mopen\x1b[0m"
    )


def test_json_says_the_same_without_control_characters() -> None:
    value = {"a": "\x9b2J\u202e\x7f\x1b[2J é"}
    text = escaped(json.dumps(value, ensure_ascii=False, indent=2))
    assert json.loads(text) == value
    assert text == harmless(text)
    assert "é" in text


def test_a_cell_with_control_characters_keeps_its_line_and_width() -> None:
    assert table(["A", "B"], [["x\ny\x1b[2J", "z"]]) == ["A        B", "x y␛[2J  z"]
    assert cut("\x1b[2J and more", 5) == "\x1b[2J…\x1b[0m"


def test_raw_lines_in_a_pipe_have_only_their_own_sequences(
    capsys: pytest.CaptureFixture[str],
) -> None:
    line = LogLine(
        replica="web/1", task="1", node="n1", time=Millis(0), stream="stdout", text="\x1b[2Jhi"
    )
    LineFormatter(timestamps=False, prefix=True).show(line, raw=True)
    assert capsys.readouterr().out == "web/1 | \x1b[2Jhi\n"
