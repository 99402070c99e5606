"""Parses files of variables, `.env` and `env_file`, with the rules of Compose."""

import re
from collections import ChainMap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from orb.errors import InvalidInput
from orb.manifest.diagnostics import Place, Problems
from orb.manifest.interpolate import Substitution

VARIABLES_MAX: Final = 10_000
"""Variables of one file; more are refused."""

NOTHING: Final[Mapping[str, str]] = {}
_UNSET: Final = "the variable after this `$` is not set: its value is empty"
_LOST_ZERO: Final = "this value has a `\\0` that begins no octal escape: the zero is dropped"
_GAP: Final = r"[ \t\v\f\r\x85\xa0]*"
_NAME: Final = re.compile(rf"(?:export[ \t]+)?([^\s=:#'\"]+){_GAP}([=:]?){_GAP}")
_LAST_SPACES: Final = re.compile(r"(?<![^\S\x1c-\x1f])[^\S\x1c-\x1f]++\Z")
"""Unlike Compose, Python counts the separators of ASCII as spaces."""
_RAW_NAME: Final = re.compile(r"[^\s\0]+")
_GOOD_NAME: Final = re.compile(r"[\w.\-\[\]]+")
_NO_VALUE: Final = "this line sets no variable; it may have another encoding than the first"
_NOT_A_PAIR: Final = "this line is not NAME=value"
_ESCAPE: Final = re.compile(r"\\(?:([abfnrtv\\\"$])|0(?!000)([0-9]{0,3}))")
_OCTAL: Final = re.compile(r"[0-3][0-7]{2}")
_ESCAPES: Final = {
    "a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v",
    "\\": "\\", '"': '"', "$": "$$",
}  # fmt: skip


def parse_raw(
    text: str, file: str, problems: Problems, outside: Mapping[str, str] = NOTHING
) -> dict[str, str]:
    """Parse lines of `NAME=value` without quotes or variables (`format: raw`).

    A name without a value gets that of *outside*, and is omitted if there is none.
    """
    variables: dict[str, str] = {}
    for number, line in enumerate(_with_plain_ends(text).split("\n"), start=1):
        name, found, value = line.partition("=")
        name = name.strip()
        if (not name and not found) or name.startswith("#"):
            continue
        if not (_RAW_NAME if found else _GOOD_NAME).fullmatch(name):
            problems.error(Place(file, number, 1), _NOT_A_PAIR)
        elif found:
            variables[name] = value
        elif name in outside:
            variables[name] = outside[name]
    return variables


def parse_dotenv(
    text: str,
    file: str,
    variables: Mapping[str, str],
    problems: Problems,
    earlier: Mapping[str, str] = NOTHING,
) -> dict[str, str]:
    """The variables of a file. Its values may use *variables*, else those of lines above, else
    those of *earlier* files.

    A name without a value gets that of *variables*, and is omitted if there is none.
    """
    return _Dotenv(_with_plain_ends(text), file, variables, problems, earlier).read()


def _with_plain_ends(text: str) -> str:
    """The text with Unix line ends instead of those of Windows or old Macs."""
    return text.replace("\r\n", "\n") if "\n" in text else text.replace("\r", "\n")


def _unescaped(escape: re.Match[str]) -> str:
    """The meaning of an escape. Compose drops the zero before other than three octal digits."""
    letter, digits = escape.groups()
    if letter:
        return _ESCAPES[letter]
    return chr(int(digits, 8)) if _OCTAL.fullmatch(digits) else f"\\{digits}"


@dataclass(slots=True)
class _Dotenv:
    text: str
    file: str
    outside: Mapping[str, str]
    problems: Problems
    earlier: Mapping[str, str]
    at: int = 0
    found: dict[str, str] = field(default_factory=dict)

    def read(self) -> dict[str, str]:
        # The order of Compose.
        known = ChainMap(dict(self.outside), self.found, dict(self.earlier))
        substitution = Substitution(known)
        for start, name, value, expand in self._statements():
            place = self._place(start)
            if len(self.found) >= VARIABLES_MAX:
                self.problems.error(place, f"the file has more than {VARIABLES_MAX} variables")
                break
            if value is None:
                if name in self.outside:
                    self.found[name] = self.outside[name]
                elif not name.isascii():
                    self.problems.warn(place, _NO_VALUE, "Save the whole file as UTF-8.")
                continue
            try:
                self.found[name] = substitution.text(value, place) if expand else value
            except InvalidInput as error:
                self.problems.hide(substitution.used)
                self.problems.refuse(place, error)
        for place in substitution.unset.values():  # the name may be part of a password
            self.problems.warn(place, _UNSET, "Write `$$` for a dollar sign, or quote with '…'.")
        return self.found

    def _statements(self) -> Iterator[tuple[int, str, str | None, bool]]:
        """For each statement: its position, name and value (None if it has none), and whether to
        insert variables."""
        while self._skip_blank():
            start = self.at
            head = _NAME.match(self.text, self.at)
            name = head[1] if head else ""
            if head is None or not _GOOD_NAME.fullmatch(name):
                self._refuse_line(start, _NOT_A_PAIR)
                continue
            self.at = head.end()
            if not head[2]:
                if self._rest_of_line().strip():
                    self._refuse_line(start, _NOT_A_PAIR)
                else:
                    yield start, name, None, False
                continue
            quote = self.text[self.at : self.at + 1]
            if quote not in {"'", '"'}:
                yield start, name, self._unquoted(), True
            elif (value := self._quoted(quote)) is not None:
                expand = quote == '"'
                yield start, name, self._without_escapes(start, value) if expand else value, expand

    def _without_escapes(self, start: int, value: str) -> str:
        """The meaning of a value in double quotes; warns of what only looks like an escape."""
        numbers = (each[2] for each in _ESCAPE.finditer(value) if not each[1])
        if not all(map(_OCTAL.fullmatch, numbers)):
            remedy = "Write `\\\\` for a backslash, or quote with '…'."
            self.problems.warn(self._place(start), _LOST_ZERO, remedy)
        return _ESCAPE.sub(_unescaped, value)

    def _skip_blank(self) -> bool:
        while self.at < len(self.text):
            if self.text[self.at] == "#":
                self._rest_of_line()
            elif self.text[self.at].isspace():
                self.at += 1
            else:
                return True
        return False

    def _rest_of_line(self) -> str:
        end = self.text.find("\n", self.at)
        end = len(self.text) if end < 0 else end
        rest, self.at = self.text[self.at : end], end
        return rest

    def _unquoted(self) -> str:
        return _LAST_SPACES.sub("", self._rest_of_line().partition(" #")[0])

    def _quoted(self, quote: str) -> str | None:
        start = self.at
        closing = re.compile(rf"(?:[^\\{quote}]|\\.)*+{quote}", re.DOTALL)
        found = closing.match(self.text, start + 1)
        if found is None:
            self._refuse_line(start, "the value opens a quote that is not closed")
            self.at = len(self.text)
            return None
        self.at = found.end()
        return found[0][:-1].replace(f"\\{quote}", quote) if quote == "'" else found[0][:-1]

    def _refuse_line(self, start: int, why: str) -> None:
        """Report the place and the reason, but never the text: it may be a password."""
        self.at = start
        self._rest_of_line()
        self.problems.error(self._place(start), why)

    def _place(self, at: int) -> Place:
        before = self.text[:at]
        return Place(self.file, before.count("\n") + 1, at - before.rfind("\n"))
