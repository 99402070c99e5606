"""The schema for editors and the loader agree on `x-orb` and on the short form."""

import json
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import assert_never

import pytest
from click.testing import CliRunner
from hypothesis import HealthCheck, assume, given, settings
from hypothesis import strategies as st
from jsonschema import Draft202012Validator

from cli.main import main
from orb.manifest import load, x_orb_shapes
from orb.manifest.diagnostics import Problems
from orb.manifest.nodes import MapNode, is_null
from orb.manifest.schema import schema
from orb.manifest.shapes import (
    Count,
    Duration,
    Each,
    Either,
    Fields,
    Flag,
    Named,
    Percent,
    Shape,
    Size,
    Text,
    Word,
    fits,
)
from orb.manifest.values import Values
from orb.manifest.yaml12 import parse
from tests.soak import examples

ROOT = Path(__file__).parents[2]
BLOCKS = {
    "services.*.x-orb": x_orb_shapes.SERVICE,
    "volumes.*.x-orb": x_orb_shapes.VOLUME,
    "x-orb": x_orb_shapes.TOP,
}
DURATIONS = (
    "0", "0s", "1m30s", "400ms", "1.5s", "90m", "2h", "30d", "1d2h3m4s5ms", "1s1h", "-1s", "s",
    "5", "299d", "999999d", "1.5.5s", "9999999s", "", "1m\n", "٣s", "1.5h", "99h",
)  # fmt: skip
SIZES = (
    "20G",
    "1.5 gb",
    "0",
    "64MiB",
    "5 b",
    "1e3",
    "999999999G",
    "999t",
    "-1G",
    "1P",
    "",
    "9" * 15,
)
PERCENTS = ("0%", "1%", "99.5%", "100%", "100.0%", "100.1%", "101%", "%", "5", "5 %", "5%\n", "٣%")
JUNK = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-3, 70_000),
    st.integers(),
    st.floats(allow_nan=False, allow_infinity=False),
    st.text(st.characters(codec="ascii"), max_size=8),
    st.sampled_from((*DURATIONS, *SIZES, *PERCENTS)),
    st.lists(st.integers(0, 3), max_size=2),
    st.dictionaries(st.text("ab", max_size=2), st.integers(0, 3), max_size=2),
)


def near(shape: Shape) -> st.SearchStrategy[object]:
    """Values that mostly have the shape, or nearly."""
    return st.integers(0, 19).flatmap(lambda chance: _near(shape) if chance else JUNK)


def _near(shape: Shape) -> st.SearchStrategy[object]:
    match shape:
        case Fields():
            return st.sets(st.sampled_from([*shape.fields]), max_size=3).flatmap(
                lambda names: st.fixed_dictionaries(
                    {name: near(shape.fields[name].shape) for name in {*names, *shape.required}}
                )
            )
        case Named():
            return st.dictionaries(st.text("ab-", max_size=3), near(shape.value), max_size=3)
        case Each():
            many = st.lists(near(shape.item), max_size=3)
            return many | near(shape.item) if shape.or_one else many
        case Either():
            return near(shape.special) | near(shape.other)
        case Text():
            found = st.text(st.characters(codec="ascii"), max_size=5)
            return st.from_regex(rf"\A({shape.pattern})\Z") if shape.pattern else found
        case _:
            return _scalars(shape)


def _scalars(
    shape: Flag | Duration | Size | Count | Percent | Word,
) -> st.SearchStrategy[object]:
    match shape:
        case Flag():
            return st.sampled_from([True, False, "yes"])
        case Duration():
            return st.sampled_from(DURATIONS)
        case Size():
            return st.sampled_from(SIZES) | st.integers(0, 2**64)
        case Count():
            return st.integers(shape.least, shape.most) | st.integers(
                shape.least - 1, shape.most + 1
            )
        case Percent():
            return st.sampled_from(PERCENTS)
        case Word():
            return st.sampled_from([*shape.words, *shape.words, "other"])
        case _:
            assert_never(shape)


BLOCK_VALUES = {name: _near(shape) for name, shape in BLOCKS.items()}


@cache
def validator(block: str) -> Draft202012Validator:
    whole = schema()
    return Draft202012Validator({"$ref": f"#/$defs/{block}", "$defs": whole["$defs"]})


def errors_of(block: str, value: object) -> list[str]:
    """What the loader's checker says of a block, as `read_block` asks it."""
    problems = Problems()
    nodes = parse(json.dumps({"block": value}), "a.json", problems)
    root = nodes[0]
    assert isinstance(root, MapNode)
    entries = Values(problems).entries(root.entries["block"].node, "`block`")
    shape = BLOCKS[block]
    for name, entry in entries.items():
        if name not in shape.fields:
            return [name]
        if not is_null(entry.node) and getattr(entry.node, "value", None) is not False:
            fits(shape.fields[name].shape, entry.node, name, Values(problems))
    return [str(each) for each in problems.found]


def as_number(text: str) -> int | float:
    """The schema cannot tell 1.0 from 1. The loader can, and may warn of it."""
    return int(number) if (number := float(text)).is_integer() else number


def test_a_size_with_a_decimal_point_is_accepted_with_a_warning() -> None:
    warning = "warning: size is 1 bytes here; Compose does not apply 1.0 without quotes"
    assert errors_of("volumes.*.x-orb", {"size": 1.0}) == [f"a.json:1:20: {warning}\n  Write 1."]


@pytest.mark.parametrize("block", BLOCKS)
@given(st.data())
@settings(max_examples=examples(125), deadline=None, suppress_health_check=list(HealthCheck))
def test_what_the_schema_accepts_the_loader_accepts(block: str, data: st.DataObject) -> None:
    value = json.loads(json.dumps(data.draw(BLOCK_VALUES[block])), parse_float=as_number)
    assume("$" not in json.dumps(value))
    if validator(block).is_valid(value):
        assert errors_of(block, value) == []


@pytest.mark.parametrize("block", BLOCKS)
@given(st.data())
@settings(max_examples=examples(50), deadline=None, suppress_health_check=list(HealthCheck))
def test_the_schema_refuses_little_that_the_loader_accepts(block: str, data: st.DataObject) -> None:
    """Of values by key: where both must agree, since a schema can say all of the rule."""
    shape = BLOCKS[block]
    exact = [name for name, field in shape.fields.items() if isinstance(field.shape, Word | Count)]
    if not exact:
        return
    name = data.draw(st.sampled_from(exact))
    value = data.draw(_near(shape.fields[name].shape))
    assert validator(block).is_valid({name: value}) == (errors_of(block, {name: value}) == [])


@given(
    st.fixed_dictionaries(
        {"application": st.from_regex(r"\A[a-zA-Z0-9_-]{1,5}\Z") | st.just("a" * 64)},
        optional={
            "replicas": st.integers(-1, 20_001),
            "port": st.integers(-1, 65_536)
            | st.from_regex(r"\A([0-9]{1,5}:)?[0-9]{1,5}(/(tcp|udp|sctp))?\Z"),
            "restart": st.just("always"),
            "prot": st.just(1),
        },
    )
)
@settings(max_examples=examples(100), deadline=None, suppress_health_check=list(HealthCheck))
def test_a_short_form_that_the_schema_accepts_is_loaded(
    tmp_path_factory: pytest.TempPathFactory, document: Mapping[str, object]
) -> None:
    path = tmp_path_factory.mktemp("short") / "compose.yaml"
    path.write_text(json.dumps({**document, "image": "i"}))
    valid = Draft202012Validator(schema()).is_valid({**document, "image": "i"})
    if valid:
        assert load([path], environment={}).app.services[0].task.container.image == "i"


def test_the_schema_is_one() -> None:
    Draft202012Validator.check_schema(schema())
    result = CliRunner().invoke(main, ["schema"])
    assert json.loads(result.output) == json.loads(json.dumps(schema()))


@pytest.mark.parametrize(
    "path", [*sorted((ROOT / "examples").glob("**/*.yaml")), Path(__file__).parent / "shop.yaml"],
    ids=str,
)  # fmt: skip
def test_the_schema_accepts_the_examples(path: Path) -> None:
    nodes = parse(path.read_text(), str(path), Problems())
    assert [
        str(e) for n in nodes for e in Draft202012Validator(schema()).iter_errors(plain(n))
    ] == []


def plain(node: object) -> object:
    """A tree as JSON has it."""
    if isinstance(node, MapNode):
        return {key: plain(entry.node) for key, entry in node.entries.items()}
    items = getattr(node, "items", None)
    return [plain(item) for item in items] if items is not None else getattr(node, "value", None)


@pytest.mark.parametrize(
    ("document", "path"),
    [
        ({"services": {"web": {"imag": "a"}}}, "$.services.web"),
        ({"services": {"web": {"x-orb": {"owner": 5}}}}, "$.services.web.x-orb.owner"),
        ({"x-orb": {"retention": {"relases": 1}}, "services": {}}, "$.x-orb.retention"),
        ({"services": {"web": {"healthcheck": {"tests": []}}}}, "$.services.web.healthcheck"),
        ({"services": {}, "volumes": {"a": {"x-orb": {"size": "big"}}}}, "$.volumes.a.x-orb.size"),
        ({"application": "a", "image": "i", "replicas": -1}, "$.replicas"),
        ({"application": "a", "imag": "i"}, "$"),
        ({"services": {}, "x-orb": {"notfy": {}}}, "$.x-orb"),
    ],
)  # fmt: skip
def test_the_schema_says_where_it_is_wrong(document: object, path: str) -> None:
    errors = Draft202012Validator(schema()).iter_errors(document)
    assert {".".join(map(str, ["$", *each.absolute_path])) for each in errors} == {path}


def test_variables_may_stand_anywhere() -> None:
    document = {
        "services": {"web": {"x-orb": {"hold": "${HOLD}", "rollout": {"bake": "${BAKE:-2m}"}}}}
    }
    assert Draft202012Validator(schema()).is_valid(document)
