"""Commands that are written as one text."""

from pathlib import Path

import pytest

from orb.errors import InvalidInput
from orb.manifest.command_words import split
from tests.manifest.loading import warnings_of


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("a  b\n c", ("a", "b", "c")),
        ("""sh -c 'a "b" \\n' "c d"e """, ("sh", "-c", 'a "b" \\n', "c de")),
        ('"a\\.b \\"c\\" \\n"', ('a.b "c" \n',)),
        ("a\\ b \\t '' \"\"", ("a b", "\t", "", "")),
        ("a=$b $(c d) `e f` #g ~ *", ("a=$b", "$(c d)", "`e f`", "#g", "~", "*")),
        ("", ()),
    ],
)
def test_text_is_split_as_compose_splits_it(text: str, words: tuple[str, ...]) -> None:
    assert split(text) == (words, "")


@pytest.mark.parametrize(
    ("text", "words", "rest"),
    [
        ("a b && c", ("a", "b"), "&& c"),
        ("a;b", ("a",), ";b"),
        ("a >b", ("a",), ">b"),
        ("a 2>&1", ("a",), ">&1"),
    ],
)
def test_what_only_a_shell_understands_ends_a_command(
    text: str, words: tuple[str, ...], rest: str
) -> None:
    assert split(text) == (words, rest)


@pytest.mark.parametrize("text", ["a 'b", 'a "b', "(a)", "a)", "a \\", "`a"])
def test_a_half_is_refused(text: str) -> None:
    with pytest.raises(InvalidInput, match="needs quotes, or its other half"):
        split(text)


def test_what_is_left_out_of_a_command_is_said(tmp_path: Path) -> None:
    text = "services: {web: {image: i, command: migrate && serve}}\n"
    assert warnings_of(tmp_path, text) == [
        (
            "compose.yaml:1:37: warning: `command` ends before '&& serve', as in Compose: "
            "no shell reads it\n  Write `sh -c '…'` around it to have one."
        )
    ]


def test_the_rest_of_a_cut_word_is_not_repeated(tmp_path) -> None:
    """It may be that of a password."""
    [warning] = warnings_of(tmp_path, "services: {db: {image: i, command: run --pw k7&rest}}")
    assert "`command` ends before '&', as in Compose" in warning
