"""Collects all errors and warnings about a manifest with their places, to report them together."""

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from enum import IntEnum
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from orb.errors import InvalidInput

DIAGNOSTICS_MAX: Final = 100
"""Findings of one severity that are kept; further ones are only counted."""
MESSAGE_CHARACTERS_MAX: Final = 500
"""A longer message is truncated."""
EXCERPT_CHARACTERS_MAX: Final = 60
"""The length of quoted user text in a message."""
NO_SECRETS: Final = frozenset({"localhost", "127.0.0.1", "0.0.0.0"})  # noqa: S104 - only words
"""Values that stay in messages: they also stand where no variable was used."""
HIDDEN_CHARACTERS_MIN: Final = 6
"""Shorter values of variables are hidden only if they are separate words."""
HIDDEN_BEGINNING: Final = 24
"""A value is hidden if this many of its first characters appear."""
HIDDEN_PART_MIN: Final = 3
"""At the end of a truncated text, this many are enough."""
SUGGESTION_CHARACTERS_MAX: Final = 64
"""Longer words get no suggestion."""
SUGGESTIONS_MAX: Final = 500
"""Known words that are compared for a suggestion."""


class Severity(IntEnum):
    """The severity of a finding."""

    NOTE = 1
    """An explanation without a problem."""
    WARNING = 2
    """Something has no effect, or a different one than in Compose."""
    ERROR = 3
    """The manifest is refused."""


@dataclass(frozen=True, slots=True, order=True)
class Place:
    """A place in a file; lines and columns start at 1, and 0 means the whole file."""

    file: str
    line: int = 0
    column: int = 0

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}" if self.line else self.file


@dataclass(frozen=True, slots=True)
class Diagnostic:
    """A finding: the place, the problem, and the remedy."""

    severity: Severity
    place: Place
    message: str
    remedy: str = ""

    def __str__(self) -> str:
        kind = "" if self.severity is Severity.ERROR else f"{self.severity.name.lower()}: "
        first = f"{self.place}: {kind}{self.message}"
        return f"{first}\n  {self.remedy}" if self.remedy else first


class Declared(NamedTuple):
    """The names of an app and of all its services, whatever profiles select."""

    app: str
    services: frozenset[str]
    named_after: Path | None = None
    """The folder that gave the app its name; None: a user has chosen it."""


class ManifestError(InvalidInput):
    """The manifest was refused; contains all errors in all of its files."""

    def __init__(
        self,
        diagnostics: Sequence[Diagnostic],
        *,
        left_out: int = 0,
        declared: Declared | None = None,
    ) -> None:
        self.diagnostics = tuple(diagnostics)
        self.left_out = left_out
        self.declared = declared
        """The app and its services, if they could be determined."""
        lines = [str(diagnostic) for diagnostic in self.diagnostics]
        if left_out:
            lines.append(f"… and {left_out} more")
        super().__init__("\n".join(lines))


class NoManifest(ManifestError):
    """No file was named, and there is none in the current folder or above it."""


@dataclass(slots=True)
class Problems:
    """Collects findings, so that one run shows all of them."""

    found: list[Diagnostic] = field(default_factory=list)
    left_out: dict[Severity, int] = field(default_factory=dict)
    hidden: dict[str, str] = field(default_factory=dict, kw_only=True)
    """Values of variables, with the names that replace them in messages."""
    declared: Declared | None = field(default=None, kw_only=True)
    """The app and its services, once known."""
    blanks: dict[tuple[str, int], dict[str, Place]] = field(default_factory=dict, kw_only=True)
    """Variables without a value, by the line that uses them."""
    _kept: dict[Severity, int] = field(default_factory=dict)
    _seen: set[Diagnostic] = field(default_factory=set)

    def error(self, place: Place, message: str, remedy: str = "") -> None:
        """Add an error, which refuses the manifest; the search for others continues."""
        self._add(Severity.ERROR, place, message, remedy)

    def warn(self, place: Place, message: str, remedy: str = "") -> None:
        """Add a warning."""
        self._add(Severity.WARNING, place, message, remedy)

    def note(self, place: Place, message: str, remedy: str = "") -> None:
        """Add a note."""
        self._add(Severity.NOTE, place, message, remedy)

    def refuse(self, place: Place, error: InvalidInput) -> None:
        """Add the error of a parser that knows no place."""
        self.error(place, error.message, error.remedy)

    def hide(self, variables: Mapping[str, str]) -> None:
        """Replace the value of a variable by `${NAME}` in all messages from now on."""
        told = (pair for pair in variables.items() if pair[1] not in NO_SECRETS)
        self.hidden.update((value, name) for name, value in told)

    def blank(self, place: Place, names: Iterable[str]) -> None:
        """Record variables without a value in the text at this place: they may be the cause of an
        error."""
        for name in names:
            self.blanks.setdefault((place.file, place.line), {}).setdefault(name, place)

    def take(self, others: Problems) -> None:
        """Add the findings of another collection."""
        for each in others.found:
            self._add(each.severity, each.place, each.message, each.remedy)
        for severity, count in others.left_out.items():
            self.left_out[severity] = self.left_out.get(severity, 0) + count

    @property
    def has_errors(self) -> bool:
        """Whether the manifest is refused."""
        return any(found.severity is Severity.ERROR for found in self.found)

    def of(self, severity: Severity) -> tuple[Diagnostic, ...]:
        """The findings of one severity, sorted by place."""
        found = (each for each in self.found if each.severity is severity)
        return tuple(sorted(found, key=lambda each: each.place))

    def raise_errors(self) -> None:
        """Raise ManifestError if there are errors; it includes warnings about the same lines.

        The warnings may show the cause: a variable that is not set turns `image: web:${TAG}` into
        `image: web:`.
        """
        if self.has_errors:
            errors = self.of(Severity.ERROR)
            lines = {(each.place.file, each.place.line) for each in errors}
            reasons = [
                each
                for each in self.of(Severity.WARNING)
                if (each.place.file, each.place.line) in lines
            ]
            said = " ".join(each.message for each in reasons)
            reasons += [
                Diagnostic(Severity.WARNING, place, f"the variable {name} has no value here")
                for line in sorted(lines)
                for name, place in self.blanks.get(line, {}).items()
                if f"the variable {name} " not in said
            ]
            told = sorted((*errors, *reasons), key=lambda each: each.place)
            left_out = self.left_out.get(Severity.ERROR, 0)
            raise ManifestError(told, left_out=left_out, declared=self.declared)

    def _add(self, severity: Severity, place: Place, message: str, remedy: str) -> None:
        if self.hidden:
            message, remedy = (without_values(text, self.hidden) for text in (message, remedy))
        diagnostic = Diagnostic(severity, place, message[:MESSAGE_CHARACTERS_MAX], remedy)
        key = replace(diagnostic, place=_absolute(place))
        if key in self._seen:
            return
        if self._kept.get(severity, 0) < DIAGNOSTICS_MAX:
            self._kept[severity] = self._kept.get(severity, 0) + 1
            self._seen.add(key)
            self.found.append(diagnostic)
        else:
            self.left_out[severity] = self.left_out.get(severity, 0) + 1


def _absolute(place: Place) -> Place:
    """The same place for all spellings of a path: `.env` is often an `env_file` too."""
    try:
        return replace(place, file=os.path.abspath(place.file))  # noqa: PTH100 - it also removes `..`
    except OSError:  # the current folder was deleted
        return place


def without_values(message: str, names: Mapping[str, str]) -> str:
    """*message* with each value in *names* replaced by its `${NAME}`, longest first.

    A short value is replaced only in quotes, because it may be a word of the message. The beginning
    of a value is replaced too where a text is truncated.
    """
    for value, name in sorted(names.items(), key=lambda pair: -len(pair[0])):
        for shown in dict.fromkeys((value, repr(value)[1:-1])):
            if len(shown) < HIDDEN_CHARACTERS_MIN:
                message = message.replace(f"'{shown}'", f"'${{{name}}}'")
            else:
                message = _without(message, shown, f"${{{name}}}")
    *truncated, rest = message.split("…'")
    return "…'".join([*(_without_last(text, names) for text in truncated), rest])


def _without_last(text: str, names: Mapping[str, str]) -> str:
    """*text* without the beginning of a value with which it ends."""
    for length in range(min(len(text), HIDDEN_BEGINNING), HIDDEN_PART_MIN - 1, -1):
        for value, name in names.items():
            if any(shown.startswith(text[-length:]) for shown in (value, repr(value)[1:-1])):
                return f"{text[:-length]}${{{name}}}"
    return text


def _without(message: str, value: str, name: str) -> str:
    """Quoted text is truncated, so the beginning of a value is sufficient to find it."""
    start = value[:HIDDEN_BEGINNING]
    parts: list[str] = []
    at = 0
    while (found := message.find(start, at)) >= 0:
        end = found + len(start)
        while end < len(message) and message[found : end + 1] == value[: end + 1 - found]:
            end += 1
        parts += [message[at:found], name]
        at = end
    return "".join([*parts, message[at:]])


def excerpt(text: str) -> str:
    """The user's text in quotes, on one line and truncated."""
    shown = repr(text[: EXCERPT_CHARACTERS_MAX + 1])
    return shown if len(text) <= EXCERPT_CHARACTERS_MAX else f"{shown[:EXCERPT_CHARACTERS_MAX]}…'"


def did_you_mean(word: str, known: Iterable[str]) -> str:
    """A sentence that suggests the most similar known word; empty if there is none."""
    if len(word) > SUGGESTION_CHARACTERS_MAX:
        return ""
    words = list(islice(known, SUGGESTIONS_MAX))
    near = get_close_matches(word.lower().replace("-", "_"), words, n=1, cutoff=0.7)
    near = near or get_close_matches(word, words, n=1, cutoff=0.6)
    return f"Did you mean `{near[0]}`?" if near else ""
