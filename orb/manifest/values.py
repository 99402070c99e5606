"""Reads typed values from the tree of a manifest; invalid ones are reported at their place and
become None."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from difflib import get_close_matches
from typing import Final

from orb.contents import MODE_MAX
from orb.errors import InvalidInput
from orb.ids import Millis
from orb.manifest import command_words
from orb.manifest.diagnostics import Place, Problems, did_you_mean, excerpt
from orb.manifest.keys import Support, Table
from orb.manifest.nodes import (
    Entry,
    ListNode,
    MapNode,
    Node,
    Scalar,
    describe,
    is_null,
    looks_like_service,
)
from orb.manifest.other_keys import TOP, X_ORB

DURATION_MS_MAX: Final = 366 * 24 * 3600 * 1000
"""The longest duration: a year."""
BYTES_MAX: Final = 2**63 - 1
MILLI_CPUS_MAX: Final = 1_000_000_000
NUMBER_CHARACTERS_MAX: Final = 40
COMMAND_CHARACTERS_MAX: Final = 128 * 1024
"""Text that is split into words; longer text is refused."""

_DURATION_PART: Final = re.compile(r"(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|ms|s|m|h|d|w)")
_UNIT_MS: Final = {
    "ns": Decimal("0.000001"), "us": Decimal("0.001"), "µs": Decimal("0.001"), "ms": Decimal(1),
    "s": Decimal(1000), "m": Decimal(60_000), "h": Decimal(3_600_000), "d": Decimal(86_400_000),
    "w": Decimal(604_800_000),
}  # fmt: skip
_SIZE: Final = re.compile(
    r"\+?((?:\d+\.?\d*|\.\d+)(?:e[+-]?\d{1,3})?) ?([kmgtp]?)(?:i?b)?", re.IGNORECASE
)
_MEANT_AS_OCTAL: Final = re.compile("[12]?[4-7][04-7][04-7]")
"""Permissions that users often write without the leading zero."""
_TRUE: Final = frozenset({"true", "yes", "on", "y"})
_FALSE: Final = frozenset({"false", "no", "off", "n"})


@dataclass(frozen=True, slots=True)
class Values:
    """Readers that share a list of problems."""

    problems: Problems

    def section(self, node: Node, table: Table, what: str) -> dict[str, Entry]:
        """The entries of a map that have an effect; the others are reported according to *table*.

        Keys without a value count as missing; unknown `x-` keys are ignored.
        """
        kept: dict[str, Entry] = {}
        for name, entry in self.entries(node, what).items():
            key = table.get(name)
            if key is None:
                if not name.startswith("x-"):
                    self._unknown(name, entry, table, what)
                elif table is not TOP and _is_meant_as_x_orb(name, entry.node):  # TOP has anchors
                    remedy = "Orb reads these settings from `x-orb` directly below a service."
                    message = f"{excerpt(name)} of {what} has no effect"
                    self.problems.warn(entry.key_place, message, remedy)
            elif not is_null(entry.node) and not self._report(name, entry, table, what):
                kept[name] = entry
        return kept

    def _unknown(self, name: str, entry: Entry, table: Table, what: str) -> None:
        remedy = _ELSEWHERE.get(name) or did_you_mean(name, table)
        if looks_like_service(entry.node):
            remedy = "If it is a service, indent it under `services`."
        if "\u00a0" in name:
            remedy = "It has a no-break space, which YAML reads as a letter: type a plain space."
        self.problems.error(entry.key_place, f"{excerpt(name)} is not a key of {what}", remedy)

    def _report(self, name: str, entry: Entry, table: Table, what: str) -> bool:
        key = table[name]
        asks_for_nothing = _is_false(entry.node) or _is_empty(entry.node)
        if key.support is Support.REFUSED and not asks_for_nothing:
            message = f"`{name}` of {what} is not supported: {key.says}"
            self.problems.error(entry.key_place, message, key.remedy)
        elif key.support is Support.IGNORED and not asks_for_nothing:
            message = f"`{name}` of {what} has no effect: {key.says}"
            self.problems.warn(entry.key_place, message, key.remedy)
        return key.support not in {Support.HONOURED, Support.PARTLY}

    def entries(self, node: Node, what: str) -> Mapping[str, Entry]:
        """The entries of a map; empty for a missing or invalid one."""
        return self.map_entries(node, what) or {}

    def map_entries(self, node: Node, what: str) -> Mapping[str, Entry] | None:
        """The entries of a map; empty for a missing one."""
        if isinstance(node, MapNode):
            return node.entries
        if is_null(node):
            return {}
        self._mismatch(node, what, "a map")
        return None

    def items(self, node: Node, what: str) -> tuple[Node, ...]:
        """The items of a list; empty for a missing one."""
        if isinstance(node, ListNode):
            return node.items
        if not is_null(node):
            self._mismatch(node, what, "a list")
        return ()

    def text(self, node: Node, what: str) -> str | None:
        """Text as Compose reads it: booleans in lower case, numbers as written."""
        if not isinstance(node, Scalar) or node.value is None:
            self._mismatch(node, what, "text")
            return None
        if isinstance(node.value, bool):
            return "true" if node.value else "false"
        if isinstance(node.value, (int, float)) and (read := number_text(node.value)) != node.text:
            self.problems.warn(
                node.place,
                f"{node.text} is read as the number {read}, as Compose reads it",
                f'Write "{node.text}" in quotes to keep it as it stands.',
            )
            return read
        return node.text

    def texts(self, node: Node, what: str) -> list[tuple[str, Place]]:
        """The texts of a list, or a single text, with their places."""
        items = (node,) if isinstance(node, Scalar) and not is_null(node) else None
        found = []
        for item in items or self.items(node, what):
            text = self.text(item, f"an item of {what}")
            if text is not None:
                found.append((text, item.place))
        return found

    def boolean(self, node: Node, what: str) -> bool | None:
        """A boolean; the words of YAML 1.1 are accepted too."""
        if isinstance(node, Scalar):
            word = node.text.lower()
            if isinstance(node.value, bool) or word in _TRUE | _FALSE:
                return word in _TRUE
        self._mismatch(node, what, "true or false")
        return None

    def integer(self, node: Node, what: str, least: int, most: int) -> int | None:
        """A whole number from *least* to *most*."""
        number = self._number(node, what)
        if number is None:
            return None
        if number != number.to_integral_value():
            self.problems.error(node.place, f"{what} must be a whole number, not {number}")
            return None
        return int(number) if self._in_range(number, node, what, least, most) else None

    def permissions(self, node: Node, what: str) -> int | None:
        """Permissions: a number as YAML reads it (`0755` and `0o755` are octal), or octal text."""
        if isinstance(node, Scalar) and isinstance(node.value, str):
            digits = node.value.strip().removeprefix("0o")
            if re.fullmatch(r"[0-7]{1,5}", digits):
                return int(digits, 8)
        mode = self.integer(node, what, 0, MODE_MAX)
        if mode is not None and isinstance(node, Scalar) and _MEANT_AS_OCTAL.fullmatch(node.text):
            message = f"{what} {node.text} is read as a decimal number, as in Compose: {mode:04o}"
            self.problems.warn(node.place, message, f"Write 0{node.text}.")
        return mode

    def ratio(self, node: Node, what: str) -> float | None:
        """A number from 0 to 1."""
        number = self._number(node, what)
        if number is None or not self._in_range(number, node, what, 0, 1):
            return None
        return float(number)

    def milli_cpus(self, node: Node, what: str) -> int | None:
        """CPU cores as a number or text, in thousandths; at least one."""
        number = self._number(node, what)
        if number is None or not self._in_range(number, node, what, 0, MILLI_CPUS_MAX // 1000):
            return None
        return max(round(number * 1000), 1 if number > 0 else 0)

    def size_bytes(self, node: Node, what: str) -> int | None:
        """An amount of memory: `64M`, `1.5gb`, `512 KiB`, or bytes; units are powers of 1024."""
        text = self._amount(node, what)
        if text is None:
            return None
        found = _SIZE.fullmatch(text.strip()) if len(text) <= NUMBER_CHARACTERS_MAX else None
        if found is None:
            self.problems.error(
                node.place,
                f"{what} must be an amount like 64M or 1.5G, not {excerpt(text)}",
                "The units are b, k, m, g, t and p; amounts are not negative.",
            )
            return None
        exponent = " kmgtp".index(found[2].lower() or " ")
        size = Decimal(found[1]) * 1024**exponent
        if not self._in_range(size, node, what, 0, BYTES_MAX):
            return None
        if size and isinstance(node, Scalar) and isinstance(node.value, float):
            message = f"{what} is {int(size)} bytes here; Compose does not apply {text} without"
            self.problems.warn(node.place, f"{message} quotes", f"Write {int(size)}.")
        return int(size)

    def duration(self, node: Node, what: str) -> Millis | None:
        """A duration like `1m30s`; fractions of a millisecond are rounded up."""
        text = self._amount(node, what)
        if text is None:
            return None
        plain = text.removeprefix("+").replace("\N{GREEK SMALL LETTER MU}", "µ")
        parts = _DURATION_PART.findall(plain) if len(text) <= NUMBER_CHARACTERS_MAX else []
        if plain != "0" and (not parts or "".join(map("".join, parts)) != plain):
            remedy = (
                f"Write {text}s for seconds." if text.isdigit() else "The units are ms, s, m, h."
            )
            self.problems.error(
                node.place, f"{what} must be a time like 1m30s, not {excerpt(text)}", remedy
            )
            return None
        length = sum((Decimal(number) * _UNIT_MS[unit] for number, unit in parts), Decimal(0))
        if not self._in_range(length, node, f"{what} in milliseconds", 0, DURATION_MS_MAX):
            return None
        return Millis(-int(-length // 1))

    def _amount(self, node: Node, what: str) -> str | None:
        """Text, or a number as written: `1.0` means the same as `1`."""
        if isinstance(node, Scalar) and isinstance(node.value, float):
            return node.text
        return self.text(node, what)

    def choice[T](self, node: Node, what: str, choices: Mapping[str, T]) -> T | None:
        """One of some words."""
        text = self.text(node, what)
        if text is None or text in choices:
            return choices[text] if text is not None else None
        remedy = did_you_mean(text, choices)
        words = ", ".join(choices)
        self.problems.error(
            node.place, f"{what} must be one of {words}, not {excerpt(text)}", remedy
        )
        return None

    def command(self, node: Node, what: str) -> tuple[str, ...] | None:
        """A list of words, or text that is split by the rules of a shell."""
        if isinstance(node, ListNode):
            return tuple(text for text, _ in self.texts(node, what))
        text = self.text(node, what)
        if text is None:
            return None
        if len(text) > COMMAND_CHARACTERS_MAX:
            message = f"{what} has more than {COMMAND_CHARACTERS_MAX} characters"
            self.problems.error(node.place, message, "Put it into a script.")
            return None
        try:
            found, rest = command_words.split(text)
        except InvalidInput as error:
            self.problems.error(node.place, f"{what} cannot be split into words: {error}")
            return None
        if rest:
            is_in_word = not text.removesuffix(rest)[-1:].isspace()  # it may be a password
            shown = excerpt(rest[0] if is_in_word else rest)
            message = f"{what} ends before {shown}, as in Compose: no shell reads it"
            self.problems.warn(node.place, message, "Write `sh -c '…'` around it to have one.")
        return found

    def optional[T](
        self, entries: Mapping[str, Entry], name: str, read: Callable[[Node, str], T | None]
    ) -> T | None:
        """The value of the key *name*, parsed by *read*; None if it is missing."""
        entry = entries.get(name)
        return None if entry is None else read(entry.node, f"`{name}`")

    def _number(self, node: Node, what: str) -> Decimal | None:
        if isinstance(node, Scalar) and not isinstance(node.value, bool):
            text = str(node.value) if isinstance(node.value, int) else node.text.strip()
            if len(text) <= NUMBER_CHARACTERS_MAX:
                try:
                    number = Decimal(text)
                except InvalidOperation:
                    number = Decimal("nan")
                if number.is_finite():
                    return number
            self.problems.error(node.place, f"{what} must be a number, not {excerpt(node.text)}")
            return None
        self._mismatch(node, what, "a number")
        return None

    def _in_range(self, number: Decimal, node: Node, what: str, least: int, most: int) -> bool:
        if least <= number <= most:
            return True
        shown = excerpt(node.text) if isinstance(node, Scalar) else str(number)
        self.problems.error(node.place, f"{what} must be from {least} to {most}, not {shown}")
        return False

    def _mismatch(self, node: Node, what: str, wanted: str) -> None:
        remedy = _FORMS.get((wanted, describe(node)), "")
        self.problems.error(node.place, f"{what} must be {wanted}, not {describe(node)}", remedy)


def number_text(number: float) -> str:
    """A number as Compose (Go) writes it: `1.10` is 1.1, and 1000000.0 is 1e+06."""
    if isinstance(number, int):
        return str(number)
    shortest = Decimal(repr(number)).normalize()
    power = shortest.adjusted() if shortest else 0
    if -5 < power < 6:
        return f"{shortest:f}"
    return f"{shortest.scaleb(-power):f}e{power:+03d}"


_FORMS: Final = {
    ("a map", "a list"): "Write `name: value` without a dash before it.",
    ("a map", "text"): "Write `name: value`, with a space after the colon.",
    ("a list", "text"): "Write `[one, two]`, or each on a line of its own after `- `.",
    ("a list", "a map"): "Write each on a line of its own after `- `.",
}
"""Examples of the expected notation, by the type of the invalid value."""
_ELSEWHERE: Final = {
    "replicas": "In a service it is `deploy: {replicas: …}`.",
    "port": 'In a service it is `ports: ["8080:8080"]`.',
    "resources": "It belongs under `deploy`.",
    "placement": "It belongs under `deploy`.",
    "update_config": "It belongs under `deploy`.",
    "restart_policy": "It belongs under `deploy`.",
    "env": "It is called `environment`.",
    "envs": "It is called `environment`.",
    "cmd": "It is called `command`.",
    "args": "It is called `command`.",
    "memory": "It belongs under `deploy.resources.limits`; `mem_limit` is short for it.",
}
"""The right place of keys that are often misplaced."""


def _is_meant_as_x_orb(name: str, node: Node) -> bool:
    """Whether an ignored `x-` key is probably a mistyped or wrongly indented `x-orb`."""
    keys = node.entries if isinstance(node, MapNode) else ()
    has_settings = any(key in X_ORB and X_ORB[key].support is not Support.IGNORED for key in keys)
    return has_settings and bool(get_close_matches(name.lower(), ["x-orb"], cutoff=0.8))


def _is_false(node: Node) -> bool:
    return isinstance(node, Scalar) and node.value is False


def _is_empty(node: Node) -> bool:
    return (isinstance(node, ListNode) and not node.items) or (
        isinstance(node, MapNode) and not node.entries
    )
