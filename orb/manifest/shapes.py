"""Describes the valid values as data, from which both the checks and the JSON Schema are derived.

`fits` checks the tree of a manifest.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, assert_never

from orb.manifest.diagnostics import did_you_mean, excerpt
from orb.manifest.nodes import ListNode, Node, Scalar, is_null
from orb.manifest.values import Values

TEXT_CHARACTERS_MAX: Final = 300
"""The longest text in `x-orb`."""

_PERCENT: Final = re.compile(r"(100(\.0{1,6})?|[0-9]{1,2}(\.[0-9]{1,6})?)%")


@dataclass(frozen=True, slots=True)
class Text:
    """Text that must match the whole pattern, if there is one. The pattern has the same meaning in
    Python and JavaScript: no `\\d`, `\\w` or `\\s`, no flags."""

    pattern: str = ""
    example: str = ""

    def fits(self, text: str) -> bool:
        """Whether *text* matches the pattern and is not too long."""
        fits = not self.pattern or re.fullmatch(self.pattern, text) is not None
        return fits and len(text) <= TEXT_CHARACTERS_MAX


@dataclass(frozen=True, slots=True)
class Flag:
    """True or false."""


@dataclass(frozen=True, slots=True)
class Duration:
    """A length of time: `1m30s`."""


@dataclass(frozen=True, slots=True)
class Size:
    """An amount of bytes: `20G`."""


@dataclass(frozen=True, slots=True)
class Count:
    """A whole number from *least* to *most*."""

    least: int
    most: int


@dataclass(frozen=True, slots=True)
class Percent:
    """From `0%` to `100%`."""


@dataclass(frozen=True, slots=True)
class Word:
    """One of several words."""

    words: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Either:
    """Values that end with `%`, booleans and numbers must match *special*; all others *other*."""

    special: Percent | Flag | Count
    other: Count | Text


@dataclass(frozen=True, slots=True)
class Each:
    """A list of *item*; with *or_one* a single one may be written without a list."""

    item: Shape
    or_one: bool = False


@dataclass(frozen=True, slots=True)
class Named:
    """A map from any name to *value*."""

    value: Shape


@dataclass(frozen=True, slots=True)
class Field:
    """The value of a key, and its description for users."""

    shape: Shape
    says: str


@dataclass(frozen=True, slots=True)
class Fields:
    """A map with these keys and no others."""

    fields: Mapping[str, Field] = field(default_factory=dict)
    required: tuple[str, ...] = ()


Shape = Text | Flag | Duration | Size | Count | Percent | Word | Either | Each | Named | Fields


def fits(shape: Shape, node: Node, what: str, values: Values) -> bool:
    """Whether *node*, called *what* in messages, has the shape; each difference is reported as an
    error."""
    match shape:
        case Fields():
            return _fields(shape, node, what, values)
        case Named():
            return _named(shape, node, what, values)
        case Each():
            return _each(shape, node, what, values)
        case Either():
            inner = shape.special if _is_special(shape.special, node) else shape.other
            return fits(inner, node, what, values)
        case Text():
            return _text(shape, node, what, values)
        case _:
            return _amount(shape, node, what, values)


def _amount(
    shape: Flag | Percent | Duration | Size | Count | Word, node: Node, what: str, values: Values
) -> bool:
    match shape:
        case Flag():
            return values.boolean(node, what) is not None
        case Percent():
            return _percent(node, what, values)
        case Duration():
            return values.duration(node, what) is not None
        case Size():
            return values.size_bytes(node, what) is not None
        case Count():
            return values.integer(node, what, shape.least, shape.most) is not None
        case Word():
            return values.choice(node, what, {word: word for word in shape.words}) is not None
        case _:
            assert_never(shape)


def _fields(shape: Fields, node: Node, what: str, values: Values) -> bool:
    entries = values.map_entries(node, what)
    if entries is None:
        return False
    good = True
    for name, entry in entries.items():
        known = shape.fields.get(name)
        if known is None:
            message = f"{excerpt(name)} is not a key of {what}"
            values.problems.error(entry.key_place, message, did_you_mean(name, shape.fields))
            good = False
        elif not is_null(entry.node):
            good &= fits(known.shape, entry.node, f"`{name}` of {what}", values)
    for name in shape.required:
        if name not in entries or is_null(entries[name].node):
            values.problems.error(node.place, f"{what} needs `{name}`")
            good = False
    return good


def _named(shape: Named, node: Node, what: str, values: Values) -> bool:
    entries = values.map_entries(node, what)
    if entries is None:
        return False
    checked = [
        fits(shape.value, entry.node, f"`{name[:40]}` of {what}", values)
        for name, entry in entries.items()
    ]
    return all(checked)


def _each(shape: Each, node: Node, what: str, values: Values) -> bool:
    if not isinstance(node, ListNode):
        if shape.or_one:
            return fits(shape.item, node, what, values)
        values.items(node, what)
        return is_null(node)
    checked = [fits(shape.item, item, f"an item of {what}", values) for item in node.items]
    return all(checked)


def _is_special(special: Percent | Flag | Count, node: Node) -> bool:
    if not isinstance(node, Scalar):
        return False
    if isinstance(special, Percent):
        return node.text.endswith("%")
    is_flag = isinstance(node.value, bool)
    return is_flag if isinstance(special, Flag) else isinstance(node.value, int) and not is_flag


def _text(shape: Text, node: Node, what: str, values: Values) -> bool:
    text = values.text(node, what)
    if text is None:
        return False
    if shape.fits(text):
        return True
    wanted = f"like {shape.example}" if shape.example else "shorter"
    message = f"{what} must be {wanted}, not {excerpt(text)}"
    values.problems.error(node.place, message)
    return False


def _percent(node: Node, what: str, values: Values) -> bool:
    text = values.text(node, what)
    if text is not None and not _PERCENT.fullmatch(text):
        message = f"{what} must be from 0% to 100%, not {excerpt(text)}"
        values.problems.error(node.place, message)
        return False
    return text is not None
