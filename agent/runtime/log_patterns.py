"""Searches stored output for a pattern without parsing each line.

An output file can have hundreds of megabytes, and parsing all its lines takes most of a minute. So
the raw bytes are searched first: for the expression of `stored`, which matches wherever the pattern
may match and sometimes elsewhere, or for fixed texts. Only the lines found are parsed and compared
with the pattern itself.

The library PCRE2 compiles an expression to machine code and is ten times faster than Python's `re`.
Nearly every Linux has it, because `grep` needs it.
"""

from __future__ import annotations

import ctypes
import re
from collections.abc import Callable
from typing import Final, NamedTuple

ALTERNATIVES_MAX: Final = 8
"""With more fixed texts, one expression is faster."""
_CODE_BYTES: Final = 6
"""The longest encoding of a character: `\\u003c`, or four bytes in UTF-8."""

_PART: Final = re.compile(
    r"\(\?[a-zA-Z]+\)|\(\?(?::|P<\w+>)|\(\?|\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|\{\d*,?\d*\}|.",
    re.DOTALL,
)
"""Flags, the start of a group, an escaped character, a set, a repetition, or a character."""
_CODED: Final = re.compile("\\\\[xuUN0-9]|[\ufffd\u2028\u2029]")
"""Numeric escapes, references to groups, and characters that JSON escapes."""
_PLACES: Final = frozenset({"^", "$", r"\b", r"\B", r"\A", r"\Z", r"\z"})
"""Escapes that match a position, not a character."""
_ONE_CHARACTER: Final = re.compile(r"\.|\[|\\(?:[afnrtvdDsSwW]|[^a-zA-Z])")
"""The start of a part that matches one character. A newer Python may know further escapes."""
_SPECIAL: Final = frozenset(".^$*+?{}[]\\|()")
_COUNTS: Final = {"*": (0, None), "+": (1, None), "?": (0, 1)}
_ENCODED: Final = {
    '"': r'\\?"',
    "\\": r"\\\\?",
    "<": r"(?:<|\\u003c)",
    ">": r"(?:>|\\u003e)",
    "&": r"(?:&|\\u0026)",
}
"""Characters that JSON escapes."""
_ESCAPES: Final = frozenset(b'\\"bfnrtu0123456789abcdefABCDEF')
"""The characters that JSON's escapes consist of."""
_BEYOND: Final = frozenset(range(128, 256))

Find = Callable[[bytes, int, int], int]
"""Returns the start of the first match between two positions; negative: there is none."""

LIBRARY: Final = "libpcre2-8.so.0"
_CASELESS: Final = 0x8
_JIT_COMPLETE: Final = 1
_NO_MATCH: Final = -1


class _Set(NamedTuple):
    """Consecutive characters, each from the same set."""

    members: frozenset[int]
    """The bytes that these characters may consist of."""
    least: int
    most: int | None


def fixed(pattern: re.Pattern[str]) -> tuple[bytes, ...]:
    """Texts that are stored unescaped, one of which each match contains: the longest of each
    alternative. Empty if there are none."""
    if pattern.flags & re.VERBOSE or _CODED.search(pattern.pattern):
        return ()
    alternatives = [[""]]
    depth = 0
    for part in _PART.findall(pattern.pattern):
        runs = alternatives[-1]
        depth += part.startswith("(") and not part.endswith(")")
        depth -= part == ")"
        if part == "|" and not depth:
            alternatives.append([""])
            continue
        if part in {"*", "?"} or part.startswith("{"):
            runs[-1] = runs[-1][:-1]  # the preceding character is optional
        character = "" if depth else _literal(part)
        if character and character not in _ENCODED and character.isascii():
            runs[-1] += character
        else:
            runs.append("")
    longest = [max(runs, key=len) for runs in alternatives]
    if not all(longest) or len(longest) > ALTERNATIVES_MAX:
        return ()
    fold = bool(pattern.flags & re.IGNORECASE)
    return tuple(dict.fromkeys((text.lower() if fold else text).encode() for text in longest))


def stored(pattern: re.Pattern[str]) -> re.Pattern[bytes] | None:
    """An expression for stored lines that matches wherever the pattern may; None: no safe
    expression exists. A match never crosses the end of a line."""
    if pattern.flags & re.VERBOSE or _CODED.search(pattern.pattern):
        return None
    parts: list[str | _Set] = []
    may_count = False
    for part in _PART.findall(pattern.pattern):
        count = _count(part)
        if count is not None and may_count:
            _repeat(parts, count)
            may_count = False
        elif count is not None:
            if part not in {"?", "+"}:
                return None
            # A lazy or possessive modifier does not change what the repetition matches.
        elif (found := _translated(part, pattern.flags)) is None:
            return None
        else:
            parts.append(found)
            may_count = bool(found) and part != "|" and not part.startswith("(")
    source = "".join(each if isinstance(each, str) else _written(each) for each in _joined(parts))
    try:
        return re.compile(source.encode("latin-1"), pattern.flags & re.IGNORECASE)
    except re.error, OverflowError:
        return None


def _translated(part: str, flags: int) -> str | _Set | None:
    if part in _PLACES or (part.startswith("(?") and part.endswith(")")):
        return ""
    if part.startswith("(?") and part[2:3] not in {":", "P"}:
        return None
    if part.startswith("("):
        return "(?:"
    if part in {")", "|"}:
        return part
    character = _literal(part)
    if character.isascii() and character:
        return _ENCODED.get(character) or re.escape(character)
    if not character and not _ONE_CHARACTER.match(part):
        return None
    one = re.compile(part, flags & (re.IGNORECASE | re.ASCII))
    members = {code for code in range(128) if one.fullmatch(chr(code))}
    if any(code < 32 or code == 127 or chr(code) in _ENCODED for code in members):
        members |= _ESCAPES
    return _Set(frozenset(members - {10} | _BEYOND), 1, 1)


def _literal(part: str) -> str:
    """The character that this part of a pattern matches; empty if it may match others."""
    if part[0] == "\\" and not part[1:].isalnum():
        character = part[1:]
    else:
        character = part if len(part) == 1 and part not in _SPECIAL else ""
    return character if character.isprintable() else ""


def _count(part: str) -> tuple[int, int | None] | None:
    """The minimum and maximum number of repetitions."""
    if part in _COUNTS:
        return _COUNTS[part]
    if part[0] != "{" or part in {"{", "{}"}:
        return None
    least, comma, most = part[1:-1].partition(",")
    return int(least or 0), int(most) if most else None if comma else int(least)


def _repeat(parts: list[str | _Set], count: tuple[int, int | None]) -> None:
    last = parts[-1]
    written = f"{{{count[0]},{'' if count[1] is None else count[1]}}}"
    if isinstance(last, _Set):
        parts[-1] = _Set(last.members, *count)
    elif last == ")":
        parts.append(written)
    else:
        parts[-1] = f"(?:{last}){written}"


def _joined(parts: list[str | _Set]) -> list[str | _Set]:
    """Merge equal consecutive sets: otherwise there are many ways to divide a text among them."""
    joined: list[str | _Set] = []
    for part in parts:
        last = joined[-1] if joined else ""
        if isinstance(part, _Set) and isinstance(last, _Set) and part.members == last.members:
            most = None if part.most is None or last.most is None else part.most + last.most
            joined[-1] = _Set(part.members, part.least + last.least, most)
        elif part:
            joined.append(part)
    return joined


def _written(one: _Set) -> str:
    members = "[" + "".join(rf"\x{code:02x}" for code in sorted(one.members)) + "]"
    if one.least == one.most == 1 and not one.members >= _ESCAPES:
        return members + r"[\x80-\xff]{0,3}"
    most = "" if one.most is None else one.most * _CODE_BYTES
    return f"{members}{{{one.least},{most}}}"


def by_library(pattern: re.Pattern[bytes], library: str = LIBRARY) -> Find | None:
    """Search with PCRE2 for a pattern of characters, sets, groups, repetitions and alternatives,
    which mean the same in both libraries. None: the library is missing or does not support this."""
    try:
        return _compiled(ctypes.CDLL(library), pattern)
    except OSError, AttributeError, ValueError:
        return None


def by_python(pattern: re.Pattern[bytes]) -> Find:
    """Search with Python's `re`."""

    def find(data: bytes, start: int, end: int) -> int:
        found = pattern.search(data, start, end)
        return _NO_MATCH if found is None else found.start()

    return find


def _compiled(library: ctypes.CDLL, pattern: re.Pattern[bytes]) -> Find:
    """Compile the expression with PCRE2. Raises AttributeError or ValueError."""
    pointer, size, number = ctypes.c_void_p, ctypes.c_size_t, ctypes.c_uint32
    translate, search = library.pcre2_compile_8, library.pcre2_match_8
    translate.restype = pointer
    translate.argtypes = [ctypes.c_char_p, size, number, pointer, pointer, pointer]
    search.argtypes = [pointer, ctypes.c_char_p, size, size, number, pointer, pointer]
    new_place, places = library.pcre2_match_data_create_8, library.pcre2_get_ovector_pointer_8
    new_place.restype, new_place.argtypes = pointer, [number, pointer]
    places.restype, places.argtypes = ctypes.POINTER(size), [pointer]
    library.pcre2_jit_compile_8.argtypes = [pointer, number]

    wrong, where = ctypes.c_int(), size()
    flags = _CASELESS if pattern.flags & re.IGNORECASE else 0
    source = pattern.pattern
    code = translate(source, len(source), flags, ctypes.byref(wrong), ctypes.byref(where), None)
    if not code or library.pcre2_jit_compile_8(code, _JIT_COMPLETE):
        raise ValueError("the library does not translate this expression")
    place = new_place(1, None)
    found_at, otherwise = places(place), by_python(pattern)

    def find(data: bytes, start: int, end: int) -> int:
        answer = search(code, data, end, start, 0, place, None)
        if answer >= 0:
            return int(found_at[0])
        return _NO_MATCH if answer == _NO_MATCH else otherwise(data, start, end)

    return find
