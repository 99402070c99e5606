"""YAML text to marked nodes."""

import time

import pytest
import yaml
from hypothesis import example, given
from hypothesis import strategies as st

from orb.manifest import yaml12
from orb.manifest.diagnostics import Place, Problems
from orb.manifest.nodes import Directive, Entry, ListNode, MapNode, Scalar
from orb.manifest.yaml12 import parse, read_plain
from tests.manifest.fuzz import seeds


def refusals(text: str) -> list[str]:
    problems = Problems()
    parse(text, "f.yaml", problems)
    return [str(each) for each in problems.found]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("22:22", "22:22"), ("yes", "yes"), ("no", "no"), ("on", "on"), ("y", "y"),
        ("true", True), ("False", False), ("TRUE", True), ("null", None), ("~", None), ("", None),
        ("0", 0), ("-17", -17), ("+5", 5), ("1_000", 1000), ("0755", 493), ("0o755", 493),
        ("0x1F", 31), ("0b101", 5), ("08", 8.0), ("1.10", 1.1), (".5", 0.5), ("1e3", 1000.0),
        ("1234e567", "1234e567"),
        ("1.2.3", "1.2.3"), ("2001-01-01", "2001-01-01"), ("0x", "0x"), ("_1", "_1"),
        ("1" * 200, "1" * 200),
    ],
)  # fmt: skip
def test_plain_scalars_are_read_as_yaml_1_2_and_compose_read_them(text: str, value: object) -> None:
    found = read_plain(text)
    assert (found, type(found)) == (value, type(value))


def test_keys_and_values_know_their_places() -> None:
    found = parse("a:\n  - x\n  - !reset null\n", "f.yaml", Problems())
    assert found == [
        MapNode(
            Place("f.yaml", 1, 1),
            {
                "a": Entry(
                    Place("f.yaml", 1, 1),
                    ListNode(
                        Place("f.yaml", 2, 3),
                        (
                            Scalar(Place("f.yaml", 2, 5), "x", "x"),
                            Scalar(Place("f.yaml", 3, 5), "null", None, Directive.RESET),
                        ),
                    ),
                )
            },
        )
    ]


def values(text: str) -> dict[str, object]:
    problems = Problems()
    (root,) = parse(text, "f.yaml", problems)
    assert not problems.found
    assert isinstance(root, MapNode)
    return {key: getattr(entry.node, "value", "?") for key, entry in root.entries.items()}


def test_anchors_may_be_defined_again() -> None:
    assert values("a: &x 1\nb: &x 2\nc: *x\n") == {"a": 1, "b": 2, "c": 2}


def test_merge_keys_fill_in_what_is_not_there_and_the_first_source_wins() -> None:
    text = "<<: [{a: 1, b: 1}, {b: 2, c: 2}]\nc: 3\n"
    assert values(text) == {"a": 1, "b": 1, "c": 3}


def test_a_merge_key_may_say_that_it_is_one() -> None:
    assert values("a: 1\n!!merge <<: {a: 2, b: 2}\n") == {"a": 1, "b": 2}


def test_a_quoted_merge_key_is_a_key_like_any_other() -> None:
    assert values('"<<": 1\n') == {"<<": 1}


def test_tags_say_how_a_scalar_is_read() -> None:
    assert values("a: !!str 1\nb: !!int '3'\nc: ! 4\n") == {"a": "1", "b": 3, "c": "4"}


def test_duplicate_keys_are_refused_with_both_lines() -> None:
    assert refusals("a: 1\nb: 2\na: 3\n") == [
        "f.yaml:3:1: the key 'a' appears twice, first in line 1\n  Keep one of the two."
    ]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a: [1, 2\n", "f.yaml:1:4: this is not YAML: [ opens here, and its ] is missing"),
        ("a: {b: 1\nc: 2\n", "f.yaml:1:4: this is not YAML: { opens here, and its } is missing"),
        ("a: 'b\n", "f.yaml:1:4: this is not YAML: a quote opens here, and its other half"),
        ("a: b: c\n", "f.yaml:1:5: this is not YAML: a value has a colon and a space in it"),
        (
            "a: 1\n  b: 2\n",
            "f.yaml:2:4: this is not YAML: this line is indented deeper than line 1",
        ),
        ("a:\n  b\n    c: 2\n", "f.yaml:3:6: this is not YAML: line 2 has no colon after its key"),
        (
            "a:\n  b: 1\n c: 2\n",
            "f.yaml:3:2: this is not YAML: the indentation of this line matches no line above",
        ),
        ("a:\n- b\n-c\nd: 1\n", "f.yaml:3:1: this is not YAML: this is neither a key with a colon"),
        ("a: 1\n- b\n", "f.yaml:2:1: this is not YAML: an item (`-`) is among keys"),
        ("- b\na: 1\n", "f.yaml:2:1: this is not YAML: a key is among items (`-`)"),
        ("a: 'it's'\n", "f.yaml:1:8: this is not YAML: unexpected text after the end of a value"),
        ("a: *.b\n", "f.yaml:1:4: this is not YAML: * and & have a meaning of their own here"),
        ("a:\u00a0b\nc:\n  d: 1\n", "f.yaml:2:2: this is not YAML: line 1 has a no-break space"),
        ("```yaml\na: 1\n```\n", "f.yaml:1:1: this is not YAML: line 1 is a mark of Markdown"),
        ("a: @b\n", "f.yaml:1:4: this is not YAML: @ cannot begin a value"),
        (
            "\tx: 1\n",
            "f.yaml:1:1: this is not YAML: this line has a tab, which YAML does not allow",
        ),
        (
            'a: "\\d"\n',
            "f.yaml:1:6: this is not YAML: while scanning a double-quoted scalar: found",
        ),
        ("a: \x01\n", "f.yaml:1:4: this is not YAML: U+0001 is not allowed"),
        ("a: *b\n", "f.yaml:1:4: the value is an alias (`*` and a word) without an anchor"),
        ("a: &a [*a]\n", "f.yaml:1:8: the alias *a stands inside its own anchor"),
        ("a: !foo 1\n", "f.yaml:1:4: the value begins with an unknown tag"),
        ("a: !!int x\n", "f.yaml:1:4: this value is not a `!!int`"),
        ("? {a: 1}\n: 2\n", "f.yaml:1:3: a key must be a single word or number"),
        ("null: 2\n", "f.yaml:1:1: a key must be a single word or number"),
        ("<<: 3\n", "f.yaml:1:5: `<<` can merge only maps"),
        ("<<: {a: 1}\n<<: {b: 1}\n", "f.yaml:2:1: the key '<<' appears twice"),
        ('a: "\\UFFFFFFFF"\n', "f.yaml: this is not YAML"),
        ("%YAML 2.0\n---\na: 1\n", "f.yaml:1:1: this is not YAML: found incompatible"),
    ],
)
def test_what_is_not_yaml_is_refused_at_its_place(text: str, expected: str) -> None:
    (found,) = refusals(text)
    assert found.startswith(expected)


BOMB = "a: &a [x,x,x,x,x,x,x,x,x]\n" + "".join(
    f"{new}: &{new} [{','.join([f'*{old}'] * 9)}]\n"
    for old, new in zip("abcdefgh", "bcdefghi", strict=True)
)
MERGE_BOMB = "a: &a {x: 1}\n" + "".join(
    f"{new}: &{new} {{p: *{old}, q: *{old}, <<: *{old}}}\n"
    for old, new in zip("abcdefghijklmnopqrstu", "bcdefghijklmnopqrstuv", strict=True)
)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("[" * 30_000, "nested more than 64 deep"),
        ("{a: " * 30_000, "nested more than 64 deep"),
        ("- " * 30_000, "nested more than 64 deep"),
        ("? " * 30_000, "nested more than 64 deep"),
        ("[" * 500_000, "nested more than 64 deep"),
        ("- &a0 1\n" + "".join(f"- &a{n + 1} [[*a{n}], 1]\n" for n in range(64)), "128 deep"),
        (BOMB, "more than 50000 values"),
        (MERGE_BOMB, "more than 50000 values"),
        ("- a\n" * 60_000, "more than 50000 values"),
    ],
)
def test_bombs_are_refused_soon(text: str, why: str) -> None:
    start = time.process_time()
    (found,) = refusals(text)
    assert why in found
    assert time.process_time() - start < 20


@given(st.text(alphabet="ab:-[]{}&*!|>'\"\\#%@`? \n\t,0~<", max_size=60))
@example("~\t")
def test_any_text_is_read_or_refused(text: str) -> None:
    problems = Problems()
    if not parse(text, "f.yaml", problems) and not problems.found:
        spaced = text.replace("\t", " ")  # PyYAML's own scanner takes no tab for white space
        assert all(document is None for document in yaml.safe_load_all(spaced))


def test_the_quick_parser_and_the_slow_one_read_the_same() -> None:
    """They only place differently what is not there in `{a: }`."""
    texts = [seed.decode().replace(": }", ": ~}").replace(": ,", ": ~,") for seed in seeds()]
    quick, slow = (
        [read(text, "f.yaml", Problems()) for text in texts]
        for read in (parse, yaml12._parsed_slowly)
    )
    assert quick == slow
