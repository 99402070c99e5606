"""Placement constraints: their grammar, and whether a node satisfies them.

`node.labels.disk == ssd`, `node.name != n1`, `node.platform.arch in amd64, arm64`,
`node.labels.rack =~ r[0-9]+`. Equality ignores case, as in Swarm. A missing label equals the empty
text: `==` fails and `!=` holds.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from enum import StrEnum
from typing import Final

from orb.errors import InvalidInput
from orb.pattern import compile_pattern

CONSTRAINT_CHARACTERS_MAX: Final = 512
"""The longest constraint; a longer one is refused."""
CONSTRAINT_VALUES_MAX: Final = 100
"""Values after `in`; more are refused."""

LABEL_PREFIX: Final = "node.labels."
ATTRIBUTES: Final = (
    "node.hostname",
    "node.name",
    "node.zone",
    "node.platform.os",
    "node.platform.arch",
)
"""The attributes of a node besides its labels, `node.labels.<name>`."""

_ARCH: Final = "node.platform.arch"
_ARCH_ALIASES: Final = {"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64", "armv7l": "arm"}
_REMEDY: Final = (
    "Write `<attribute> <operator> <value>`, for example `node.labels.disk == ssd`; the operators "
    "are ==, !=, in (a list after it) and =~ (a pattern for the whole value)."
)

LABEL_CHARACTERS_MAX: Final = 253
"""The longest key or value of a label; a longer one is refused."""
_SIGNS: Final = "-_./"


class Operator(StrEnum):
    """The comparison operators."""

    EQUAL = "=="
    NOT_EQUAL = "!="
    IN = "in"
    MATCHES = "=~"


@dataclass(frozen=True, slots=True)
class Constraint:
    """One condition on a node. Only `in` has more than one value."""

    attribute: str
    op: Operator
    values: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.attribute} {self.op} {', '.join(self.values)}"


def parse(text: str) -> Constraint:
    """Parse a constraint. Raises InvalidInput."""
    constraint = parse_stored(text)
    if not is_label_key(constraint.attribute.removeprefix(LABEL_PREFIX)):
        raise _names_no_label(text)
    if constraint.op is Operator.MATCHES:
        compile_pattern(constraint.values[0])
    return constraint


def parse_stored(text: str) -> Constraint:
    """Parse a constraint that the cluster has accepted. Raises InvalidInput.

    All servers must read a stored one alike, but each Python knows other letters. So the key of a
    label and an escape may have any character beyond ASCII here; `parse` checks those.
    """
    if len(text) > CONSTRAINT_CHARACTERS_MAX:
        raise InvalidInput(
            f"a constraint has {len(text)} characters; {CONSTRAINT_CHARACTERS_MAX} are allowed",
            remedy="Label the nodes and use the label.",
        )
    attribute, op, value = _split(text)
    _check_attribute(attribute, text)
    values = _values(op, value, text)
    if op is Operator.MATCHES:
        compile_pattern(values[0], is_stored=True)
    elif attribute == _ARCH:
        values = tuple(canonical_arch(value) for value in values)
    return Constraint(attribute, op, values)


def _names_no_label(text: str) -> InvalidInput:
    return InvalidInput(f"{text!r} does not name a label", remedy=_REMEDY)


def matches(constraint: Constraint, attributes: Mapping[str, str]) -> bool:
    """Whether a node with these *attributes* (by full name, `node.labels.disk`) satisfies it.

    Raises InvalidInput only for a constraint that `parse` did not make.
    """
    has = attributes.get(constraint.attribute, "")
    if constraint.attribute == _ARCH:
        has = canonical_arch(has)
    if constraint.op is Operator.MATCHES:
        return compile_pattern(constraint.values[0], is_stored=True).matches(has)
    equal = has.casefold() in {value.casefold() for value in constraint.values}
    return equal is not (constraint.op is Operator.NOT_EQUAL)


def contradiction(constraints: Iterable[Constraint]) -> tuple[Constraint, ...]:
    """Constraints that no node can satisfy together; empty if there are none.

    Detected only for attributes with `==` or `in`, together with the other constraints on them.
    """
    by_attribute: dict[str, list[Constraint]] = {}
    for constraint in constraints:
        by_attribute.setdefault(constraint.attribute, []).append(constraint)
    for attribute, together in by_attribute.items():
        lists = [each for each in together if each.op in {Operator.EQUAL, Operator.IN}]
        candidates = lists[0].values if lists else ()
        if lists and not any(
            all(matches(each, {attribute: value}) for each in together) for value in candidates
        ):
            return tuple(together)
    return ()


def canonical_arch(name: str) -> str:
    """The architecture in the spelling of Go and Docker images: x86_64 is amd64, aarch64 is
    arm64."""
    return _ARCH_ALIASES.get(name.lower(), name)


def _split(text: str) -> tuple[str, Operator, str]:
    """The three parts. The leftmost operator in the text counts."""
    signs = (Operator.EQUAL, Operator.NOT_EQUAL, Operator.MATCHES)
    found = [(place, op) for op in signs if (place := text.find(op)) >= 0]
    words = text.split(None, 2)
    if len(words) == 3 and words[1] == Operator.IN and _no_sign_before(found, text, words[2]):
        return words[0], Operator.IN, words[2].strip()
    if not found:
        raise InvalidInput(f"{text!r} is not a constraint: it has no operator", remedy=_REMEDY)
    place, op = min(found)
    if op is not Operator.MATCHES and text.startswith("=", place + len(op)):
        raise InvalidInput(
            f"{text!r} is not a constraint: {op}= is not an operator", remedy=f"Did you mean {op}?"
        )
    return text[:place].strip(), op, text[place + len(op) :].strip()


def _no_sign_before(found: list[tuple[int, Operator]], text: str, rest: str) -> bool:
    return all(place >= len(text) - len(rest) for place, _ in found)


def _check_attribute(attribute: str, text: str) -> None:
    if attribute in ATTRIBUTES:
        return
    label = attribute.removeprefix(LABEL_PREFIX)
    if label != attribute:
        if is_label_key("".join(each if each.isascii() else "a" for each in label)):
            return
        raise _names_no_label(text)
    raise InvalidInput(
        f"{text!r} uses {attribute!r}, which nodes do not have", remedy=_hint(attribute)
    )


def _hint(attribute: str) -> str:
    close = get_close_matches(attribute, [*ATTRIBUTES, "node.labels"], n=1)
    guess = f"Did you mean {close[0]}? " if close else ""
    return f"{guess}Nodes have {', '.join(ATTRIBUTES)} and {LABEL_PREFIX}<name>."


def _values(op: Operator, text: str, whole: str) -> tuple[str, ...]:
    if op is not Operator.IN:
        if not text:
            raise InvalidInput(f"{whole!r} has no value after {op}", remedy=_REMEDY)
        return (text,)
    if (text[:1], text[-1:]) in {("(", ")"), ("[", "]")}:
        text = text[1:-1]
    values = tuple(part.strip() for part in text.split(","))
    if not all(values):
        raise InvalidInput(f"{whole!r} has an empty value in its list", remedy=_REMEDY)
    if len(values) > CONSTRAINT_VALUES_MAX:
        raise InvalidInput(
            f"a constraint lists {len(values)} values; {CONSTRAINT_VALUES_MAX} are allowed",
            remedy="Label the nodes and use the label.",
        )
    return values


def is_label_key(key: str) -> bool:
    """Whether a label may have this key: letters, digits and `-_./`."""
    return 0 < len(key) <= LABEL_CHARACTERS_MAX and all(
        character.isalnum() or character in _SIGNS for character in key
    )


def check_label(key: str, value: str) -> None:
    """Raise InvalidInput for a key or a value that no constraint could match."""
    if not is_label_key(key):
        raise InvalidInput(
            f"{_short(key)} cannot be the key of a label: it has 1 to {LABEL_CHARACTERS_MAX} "
            "letters, digits and -_./",
            remedy="write it like disk=ssd or example.com/rack=r1",
        )
    if len(value) > LABEL_CHARACTERS_MAX or not value.isprintable() or value != value.strip():
        raise InvalidInput(
            f"{_short(value)} cannot be the value of the label {key}: use at most "
            f"{LABEL_CHARACTERS_MAX} characters, all of them visible, and no space at its ends"
        )


def _short(text: str) -> str:
    return repr(text) if len(text) <= 40 else f"{text[:40]!r}…"
