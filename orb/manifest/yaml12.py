"""Parses YAML into the tree of a manifest, with the rules of YAML 1.2 and Compose, and within
limits.

PyYAML's own loaders are not suitable: the C loader crashes on deep nesting, and both follow YAML
1.1 (`22:22` is a number, `no` a boolean). Only their events are used, one at a time, so that a
limit applies before anything grows. The events come from libyaml, as in Compose. If it is missing
or reports an error, the pure Python parser reads the text: it is slow, but has better messages.
Anchors may be redefined, `<<` merges, keys must be unique.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import isinf
from typing import Final

import yaml

from orb.manifest.diagnostics import Place, Problems, excerpt
from orb.manifest.lost_tags import lost_tags, without_lost_tags
from orb.manifest.nodes import (
    Directive,
    Entry,
    ListNode,
    MapNode,
    Node,
    Scalar,
    ScalarValue,
    meaning,
)
from orb.manifest.yaml_errors import fault_of

DEPTH_MAX: Final = 64
"""The deepest nesting of maps and lists."""
ALIAS_DEPTH_MAX: Final = 2 * DEPTH_MAX
"""The same once aliases are put in; each `<<` counts as a level."""
NODES_MAX: Final = 50_000
"""Values of one file, including those that aliases repeat; the limit stops alias bombs."""
SLOW_CHARACTERS_MAX: Final = 1024 * 1024
"""The longest text for the pure Python parser; for a longer one, libyaml's message is used."""
NUMBER_CHARACTERS_MAX: Final = 100
"""Longer numbers are read as text, because no setting accepts them."""

_QUICK: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)

_INT: Final = re.compile(r"[-+]?(0b[01_]+|0o?[0-7_]+|0x[0-9a-fA-F_]+|[1-9][0-9_]*|0)")
_FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_WORDS: Final[dict[str, ScalarValue]] = {
    "": None,
    "~": None,
    **dict.fromkeys(("null", "Null", "NULL"), None),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_DIRECTIVES: Final = {"!reset": Directive.RESET, "!override": Directive.OVERRIDE}
_CORE: Final = "tag:yaml.org,2002:"
_MERGE: Final = f"{_CORE}merge"


@dataclass(slots=True)
class _Refused(Exception):
    """The rest of the file cannot be parsed."""

    place: Place
    message: str
    remedy: str = ""


def parse(text: str, file: str, problems: Problems) -> list[Node]:
    """The documents of *text*, without empty ones. Errors are added to *problems*.

    A file with a syntax error, or beyond a limit, gives no documents at all.
    """
    said = Problems()
    try:
        documents = list(_Composer(_events(text, file, _QUICK), file, said).documents())
    except _Refused as refused:
        if len(text) <= SLOW_CHARACTERS_MAX:
            return _parsed_slowly(text, file, problems)
        problems.error(refused.place, refused.message, refused.remedy)
        return []
    problems.take(said)
    return documents


def _parsed_slowly(text: str, file: str, problems: Problems) -> list[Node]:
    try:
        return list(_Composer(_events(text, file, yaml.SafeLoader), file, problems).documents())
    except _Refused as refused:
        problems.error(refused.place, refused.message, refused.remedy)
        return []


def layout(text: str) -> tuple[dict[int, int], set[tuple[int, int]]]:
    """For each line that continues a value, the nearest line above that does not: a comment would
    become part of the value. And the rows and columns, from 0, of what is in braces."""
    begins: dict[int, int] = {}
    in_braces: set[tuple[int, int]] = set()
    depth = 0
    with suppress(yaml.YAMLError):  # only the slow parser reads it; the result is checked anyway
        for token in yaml.scan(text, Loader=_QUICK):
            start, end = token.start_mark, token.end_mark
            assert start and end, "scanned tokens have marks"  # noqa: S101, PT018 - for the types
            depth += isinstance(token, yaml.FlowMappingStartToken)
            depth -= isinstance(token, yaml.FlowMappingEndToken)
            if depth:
                in_braces.add((start.line, start.column))
            if isinstance(token, yaml.ScalarToken) and token.style not in {"|", ">"}:
                first = begins.get(start.line + 1, start.line + 1)
                begins.update(dict.fromkeys(range(start.line + 2, end.line + 2), first))
    return begins, in_braces


def read_plain(text: str) -> ScalarValue:
    """The value of an unquoted scalar: YAML 1.2, with numbers as Compose (Go) reads them."""
    if text in _WORDS:
        return _WORDS[text]
    if len(text) > NUMBER_CHARACTERS_MAX:
        return text
    if _INT.fullmatch(text):
        return _integer(text)
    if _FLOAT.fullmatch(text):
        number = float(text)
        return text if isinf(number) else number  # `1234e567` may be a commit hash
    return text


def _integer(text: str) -> ScalarValue:
    digits = text.replace("_", "")
    sign, bare = (-1, digits[1:]) if digits[:1] == "-" else (1, digits.lstrip("+"))
    base = {"0b": 2, "0o": 8, "0x": 16}.get(bare[:2])
    bare = bare[2:] if base else bare
    if not bare:
        return text
    return sign * int(bare, base or (8 if bare[0] == "0" else 10))


def _events(text: str, file: str, loader: type[yaml.SafeLoader]) -> Iterator[yaml.Event]:
    try:
        yield from yaml.parse(text, Loader=loader)
    except yaml.MarkedYAMLError as error:
        begin, mark = error.context_mark, error.problem_mark or error.context_mark
        fault = fault_of(text, error.context or "", begin, error.problem or "", mark)
        message = f"this is not YAML: {fault.message}"
        raise _Refused(_place(file, fault.mark), message, fault.remedy) from error
    except yaml.reader.ReaderError as error:
        before = text[: error.position]
        place = Place(file, before.count("\n") + 1, len(before) - before.rfind("\n"))
        shown = f"U+{error.character:04X}" if isinstance(error.character, int) else "a character"
        raise _Refused(place, f"this is not YAML: {shown} is not allowed in a text file") from error
    except (ValueError, OverflowError) as error:
        # PyYAML does not report escapes and version numbers that are out of range.
        raise _Refused(Place(file), f"this is not YAML: {error}") from error


def _place(file: str, mark: object) -> Place:
    line, column = getattr(mark, "line", None), getattr(mark, "column", None)
    if not isinstance(line, int) or not isinstance(column, int):
        return Place(file)
    return Place(file, line + 1, column + 1)


@dataclass(slots=True)
class _Composer:
    """Builds the tree from events, and counts the values, including those that aliases repeat."""

    events: Iterator[yaml.Event]
    file: str
    problems: Problems
    nodes: int = 0
    deepest: int = 0
    """The greatest depth within the node that is being read."""
    anchors: dict[str, tuple[Node, int, int] | None] = field(default_factory=dict)
    """For each name, the node, its number of values and its height; None while it is incomplete."""

    def documents(self) -> Iterator[Node]:
        for event in self.events:
            if isinstance(event, yaml.DocumentStartEvent):
                self.anchors = {}
                node = self._node(next(self.events), depth=0)
                if not (isinstance(node, Scalar) and node.value is None):
                    yield node

    def _node(self, event: yaml.Event, depth: int) -> Node:
        place = _place(self.file, event.start_mark)
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event, place, depth)
        if depth > DEPTH_MAX:
            raise _Refused(place, f"values are nested more than {DEPTH_MAX} deep")
        before, outer = self.nodes, self.deepest
        self.deepest = depth
        self._count(1, place)
        anchor: str | None = getattr(event, "anchor", None)
        if anchor is not None:
            self.anchors[anchor] = None
        node = self._fresh(event, place, depth)
        if anchor is not None:
            self.anchors[anchor] = (node, self.nodes - before, self.deepest - depth)
        self.deepest = max(self.deepest, outer)
        return node

    def _fresh(self, event: yaml.Event, place: Place, depth: int) -> Node:
        if isinstance(event, yaml.ScalarEvent):
            return self._scalar(event, place)
        directive = self._directive(_tag(event), place)
        if isinstance(event, yaml.SequenceStartEvent):
            items = []
            while not isinstance(inner := next(self.events), yaml.SequenceEndEvent):
                items.append(self._node(inner, depth + 1))
            return ListNode(place, tuple(items), directive)
        return self._map(place, depth, directive)

    def _map(self, place: Place, depth: int, directive: Directive) -> Node:
        entries: dict[str, Entry] = {}
        merged: Entry | None = None
        while not isinstance(event := next(self.events), yaml.MappingEndEvent):
            key = self._node(event, depth + 1)
            value = self._node(next(self.events), depth + 1)
            name = self._key(key)
            if name is None:
                continue
            is_merge = name == "<<" and (_is_plain(event) or _tag(event) == _MERGE)
            if name in entries or (is_merge and merged is not None):
                self._refuse_duplicate(name, key.place, entries.get(name))
            elif is_merge:
                merged = Entry(key.place, value)
            else:
                entries[name] = Entry(key.place, value)
        lost = lost_tags(entries, merged) if merged else None
        if merged is not None:
            self._merge(entries, merged.node)
        node = MapNode(place, entries, directive, lost)
        # Compose looks for no tags below another tag.
        return node if directive is Directive.NONE else without_lost_tags(node)

    def _refuse_duplicate(self, name: str, place: Place, first: Entry | None) -> None:
        where = f", first in line {first.key_place.line}" if first else ""
        remedy = "Merge several with `<<: [*a, *b]`." if name == "<<" else "Keep one of the two."
        self.problems.error(place, f"the key {excerpt(name)} appears twice{where}", remedy)

    def _key(self, key: Node) -> str | None:
        if isinstance(key, Scalar) and key.value is not None:
            return key.text
        self.problems.error(key.place, "a key must be a single word or number")
        return None

    def _merge(self, entries: dict[str, Entry], merged: Node) -> None:
        if merged.directive is Directive.RESET and meaning(merged) != ():
            message = "unlike in Compose, `<<` copies these values although they have `!reset`"
            self.problems.warn(merged.place, message, "Remove the values or the tag.")
        sources = map(without_lost_tags, merged.items) if isinstance(merged, ListNode) else [merged]
        for source in sources:
            if not isinstance(source, MapNode):
                self.problems.error(source.place, "`<<` can merge only maps")
                continue
            self._count(len(source.entries), source.place)
            for name, entry in source.entries.items():
                entries.setdefault(name, entry)

    def _alias(self, event: yaml.AliasEvent, place: Place, depth: int) -> Node:
        if event.anchor not in self.anchors:
            raise _Refused(
                place,
                "the value is an alias (`*` and a word) without an anchor before it",
                "Put it in quotes if it is text.",
            )
        target = self.anchors[event.anchor]
        if target is None:
            raise _Refused(place, f"the alias *{event.anchor} stands inside its own anchor")
        node, size, height = target
        self.deepest = max(self.deepest, depth + height)
        if self.deepest > ALIAS_DEPTH_MAX:
            message = f"aliases nest values more than {ALIAS_DEPTH_MAX} deep"
            raise _Refused(place, message, "Use fewer aliases inside of anchors.")
        self._count(size, place)
        return node

    def _count(self, more: int, place: Place) -> None:
        self.nodes += more
        if self.nodes > NODES_MAX:
            raise _Refused(
                place,
                f"the file has more than {NODES_MAX} values once its aliases are put in",
                "Split the app, or use fewer aliases.",
            )

    def _scalar(self, event: yaml.ScalarEvent, place: Place) -> Scalar:
        text, tag = str(event.value), event.tag
        if tag is None or (tag == _MERGE and text == "<<"):
            return Scalar(place, text, read_plain(text) if _is_plain(event) else text)
        if tag in _DIRECTIVES:
            is_text = tag == "!override" and (text or event.style)  # as in Compose
            return Scalar(place, text, text if is_text else read_plain(text), _DIRECTIVES[tag])
        if not tag.startswith(_CORE):
            self._directive(None if tag == "!" else tag, place)
            return Scalar(place, text, text)
        return self._tagged(Scalar(place, text, text), tag.removeprefix(_CORE))

    def _tagged(self, scalar: Scalar, kind: str) -> Scalar:
        if kind == "str":
            return scalar
        value = read_plain(scalar.text)
        kinds = {"int": (int,), "float": (int, float), "bool": (bool,), "null": (type(None),)}
        if type(value) not in kinds.get(kind, ()):
            self.problems.error(scalar.place, f"this value is not a `!!{kind}`")
        return replace(scalar, value=value)

    def _directive(self, tag: str | None, place: Place) -> Directive:
        if tag in _DIRECTIVES:
            return _DIRECTIVES[tag]
        if tag not in {None, "!", f"{_CORE}map", f"{_CORE}seq"}:
            self.problems.error(
                place,
                "the value begins with an unknown tag: `!` and a word",
                "Put it in quotes if it is text. The only tags are !reset and !override.",
            )
        return Directive.NONE


def _tag(event: yaml.Event) -> str | None:
    return getattr(event, "tag", None)


def _is_plain(event: yaml.Event) -> bool:
    return isinstance(event, yaml.ScalarEvent) and bool(event.implicit[0])
