"""Files of variables."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orb.manifest.diagnostics import Problems, Severity
from orb.manifest.dotenv import parse_dotenv, parse_raw

OUTSIDE = {"HOME": "/root", "WINS": "outside"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("A=1\nB = 2\n", {"A": "1", "B": "2"}),
        ("# comment\n\n  A=1 # said\n", {"A": "1"}),
        ("A=a#b\nB=#fff\nC= # d\n", {"A": "a#b", "B": "#fff", "C": "# d"}),
        ("export A=1\n", {"A": "1"}),
        ("A: 1\n", {"A": "1"}),
        ("A=\nB=2\n", {"A": "", "B": "2"}),
        ("A='x $HOME \\n'\n", {"A": "x $HOME \\n"}),
        ('A="x $HOME\\ny"\n', {"A": "x /root\ny"}),
        ('A="say \\"hi\\" \\$HOME"\n', {"A": 'say "hi" $HOME'}),
        ("A='two\nlines'\nB=1\n", {"A": "two\nlines", "B": "1"}),
        ("A=1\nB=${A}2\nC=${NO:-d}\n", {"A": "1", "B": "12", "C": "d"}),
        ("WINS=inside\nX=$WINS\n", {"WINS": "inside", "X": "outside"}),
        ("HOME\nNOT_THERE\n", {"HOME": "/root"}),
        ("A=1\r\nB=2\r\n", {"A": "1", "B": "2"}),
        ("A=x=y\n", {"A": "x=y"}),
        ("A.b-c[0]=1", {"A.b-c[0]": "1"}),
        ('A="\\0101\\0351\\00331"\nB=\\0101\n', {"A": "Aé\x1b1", "B": "\\0101"}),
        ("A=\"\\\\0101\"\nB='\\0x'\n", {"A": "\\0101", "B": "\\0x"}),
        ('A=\xa0"x y"\nB\xa0=\f1\xa0\nC=1\x1f\n', {"A": "x y", "B": "1", "C": "1\x1f"}),
        ('A=\r\nHOME\r\nB="1" # c\r\nC=2 # c\r\n', {"A": "", "HOME": "/root", "B": "1", "C": "2"}),
    ],
)
def test_lines_are_read_as_compose_reads_them(text: str, expected: dict[str, str]) -> None:
    problems = Problems()
    assert parse_dotenv(text, ".env", OUTSIDE, problems) == expected
    assert problems.found == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("A=1\nhello world\n", ".env:2:1: this line is not NAME=value"),
        ("A=1\nB='x\n", ".env:2:3: the value opens a quote that is not closed"),
        ("=1\n", ".env:1:1: this line is not NAME=value"),
        ("A=${B\n", ".env:1:1: `${` has no closing brace"),
    ],
)
def test_other_lines_are_refused_at_their_place(text: str, expected: str) -> None:
    problems = Problems()
    parse_dotenv(text, ".env", OUTSIDE, problems)
    assert [str(each).split("\n")[0] for each in problems.found] == [expected]


def test_raw_files_take_values_as_they_stand() -> None:
    assert parse_raw("A='$X' # y\n# no\nB=\n", ".env", Problems()) == {"A": "'$X' # y", "B": ""}


@given(st.text(alphabet="AB=:'\"\\$# \n{}export", max_size=60))
def test_any_text_is_read_or_refused(text: str) -> None:
    names = parse_dotenv(text, ".env", {"A": "1"}, Problems())
    assert set("".join(names)) <= set("ABexport")
    for value in parse_raw(text, ".env", Problems()).values():
        assert f"={value}\n" in f"{text}\n"


def test_a_dollar_sign_that_eats_a_part_of_a_value_is_told_without_that_value() -> None:
    problems = Problems()
    found = parse_dotenv("A=1\nP=se$cret$A$$\nQ='se$cret'\n", ".env", OUTSIDE, problems)
    assert found == {"A": "1", "P": "se1$", "Q": "se$cret"}
    (told,) = problems.found
    assert str(told) == (
        ".env:2:1: warning: the variable after this `$` is not set: its value is empty\n  "
        "Write `$$` for a dollar sign, or quote with '…'."
    )


def test_a_name_alone_in_a_raw_file_is_taken_over() -> None:
    text = "HOME\r\nNOT_THERE\nA=x\u2028y\x0cz \r\n"
    problems = Problems()
    found = parse_raw(text, ".env", problems, OUTSIDE)
    assert (found, problems.found) == ({"HOME": "/root", "A": "x\u2028y\x0cz "}, [])


def test_the_escape_of_a_zero_byte_stays_text_because_no_variable_can_hold_one() -> None:
    assert parse_dotenv('A="\\0000"', ".env", {}, Problems()) == {"A": "\\0000"}


def test_a_name_in_a_raw_file_may_have_any_character_but_a_space() -> None:
    problems = Problems()
    found = parse_raw("Log:Level=1\na/b@c=2\na b=3\n", ".env", problems)
    assert found == {"Log:Level": "1", "a/b@c": "2"}
    assert [str(each) for each in problems.found] == [".env:3:1: this line is not NAME=value"]


def test_a_zero_that_is_dropped_from_a_value_is_told_without_that_value() -> None:
    problems = Problems()
    found = parse_dotenv('A=1\nP="\\033 \\0400 \\0189 \\0 \\\\0101"\n', ".env", {}, problems)
    assert found == {"A": "1", "P": "\\33 \\400 \\189 \\ \\0101"}
    assert [str(each) for each in problems.found] == [
        (
            ".env:2:1: warning: this value has a `\\0` that begins no octal escape: the zero is "
            "dropped\n  Write `\\\\` for a backslash, or quote with '…'."
        )
    ]


def test_a_line_that_was_appended_in_another_encoding_is_reported() -> None:
    problems, text = Problems(), ("A=1\n".encode("utf-16") + b"B=2\n").decode("utf-16")
    assert parse_dotenv(text, ".env", OUTSIDE, problems) == {"A": "1"}
    assert [one.message for one in problems.of(Severity.WARNING)] == [
        "this line sets no variable; it may have another encoding than the first"
    ]
