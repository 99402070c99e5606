"""The tree of a manifest, in which every key and value has its place."""

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from orb.manifest.diagnostics import Place

ScalarValue = None | bool | int | float | str


class Directive(IntEnum):
    """A tag that controls the merging of files."""

    NONE = 1
    RESET = 2
    """`!reset`: remove the key."""
    OVERRIDE = 3
    """`!override`: replace instead of merging."""


@dataclass(frozen=True, slots=True)
class Scalar:
    """A single value: as written (*text*), and as interpreted by YAML 1.2 (*value*)."""

    place: Place
    text: str
    value: ScalarValue
    directive: Directive = Directive.NONE
    unfilled: Scalar | None = None
    """What an included file has here, if that is a variable without a value."""


@dataclass(frozen=True, slots=True)
class Entry:
    """The place of a key, and the value under it."""

    key_place: Place
    node: Node


@dataclass(frozen=True, slots=True)
class LostTags:
    """The tags of an anchor that the `<<` at *place* has not copied, by their paths in its map."""

    place: Place
    paths: frozenset[tuple[str, ...]]


@dataclass(frozen=True, slots=True)
class MapNode:
    """Keys and values in their original order."""

    place: Place
    entries: Mapping[str, Entry] = field(default_factory=dict)
    directive: Directive = Directive.NONE
    lost: LostTags | None = None


@dataclass(frozen=True, slots=True)
class ListNode:
    """A list of values."""

    place: Place
    items: tuple[Node, ...] = ()
    directive: Directive = Directive.NONE


Node = Scalar | MapNode | ListNode


def is_null(node: Node) -> bool:
    """Whether the value is empty: `key:`, `key: null`, `key: ~`."""
    return isinstance(node, Scalar) and node.value is None


def looks_like_service(node: Node) -> bool:
    """Whether it names an image or a build."""
    return isinstance(node, MapNode) and not node.entries.keys().isdisjoint({"image", "build"})


def describe(node: Node) -> str:
    """The type of a value, in words for users."""
    match node:
        case MapNode():
            return "a map"
        case ListNode():
            return "a list"
        case Scalar(value=None):
            return "nothing"
        case Scalar(value=bool()):
            return f"`{node.text[:20]}`"
        case Scalar(value=int() | float()):
            return f"the number {node.text[:20]}"
        case Scalar():
            return "text"


def text_scalar(place: Place, text: str) -> Scalar:
    """A value that is always text."""
    return Scalar(place, text, text)


def pairs(node: Node, separator: str = "=") -> Iterator[tuple[str, Place, Node]]:
    """Keys with their places and values, from a map or a list of `key=value`.

    An item without the separator has the value None. Items that are not single values are omitted:
    the caller reports them.
    """
    match node:
        case MapNode():
            for key, entry in node.entries.items():
                yield key, entry.key_place, entry.node
        case ListNode():
            for item in node.items:
                if isinstance(item, Scalar) and item.value is not None:
                    key, found, value = item.text.partition(separator)
                    rest = text_scalar(item.place, value) if found else _null(item.place)
                    yield key.strip() if separator == ":" else key, item.place, rest
        case Scalar():
            return


def _null(place: Place) -> Scalar:
    return Scalar(place, "", None)


def same(one: Node, other: Node) -> bool:
    """Whether two trees are equal, apart from places."""
    return meaning(one) == meaning(other)


def meaning(node: Node, *, unfilled: bool = False) -> Hashable:
    """The content of a tree without places, for comparison and look-up. With *unfilled*, variables
    without a value count as they are written."""
    match node:
        case MapNode():
            entries = sorted(node.entries.items())
            return tuple((key, meaning(entry.node, unfilled=unfilled)) for key, entry in entries)
        case ListNode():
            return tuple(meaning(item, unfilled=unfilled) for item in node.items)
        case Scalar():
            scalar = node.unfilled if unfilled and node.unfilled else node
            return scalar.text, type(scalar.value).__name__


def word_of(item: Node) -> str:
    """What identifies an item of a list of words or files."""
    if isinstance(item, MapNode):
        path = item.entries.get("path") or item.entries.get("name")
        return word_of(path.node) if path else str(item.place)
    return item.text if isinstance(item, Scalar) else str(item.place)
