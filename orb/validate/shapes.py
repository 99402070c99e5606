"""The basis of all validation: findings, and the limits of texts, paths, numbers and names."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from orb.colocation import service_in
from orb.spec import NAME_LENGTH_MAX

Steps = tuple[str | int, ...]
"""A path in the app: `("services", "web", "ports", 0)`."""

TEXT_BYTES_MAX: Final = 128 * 1024
"""One variable or one word of a command: the most that Linux passes to a process."""
PAIRS_MAX: Final = 2_000
"""Variables, or labels, of one service."""
WORDS_MAX: Final = 5_000
"""Words of one command."""
ITEMS_MAX: Final = 1_000
"""Ports, mounts, constraints and the like of one service."""
ITEM_CHARACTERS_MAX: Final = 512
"""One item of a list of short texts: an alias, an address, a rule."""
PATH_BYTES_MAX: Final = 4_095
"""A path, as Linux bounds it."""
DURATION_MS_MAX: Final = 366 * 24 * 3600 * 1000
"""The longest time: a year."""
AMOUNT_MAX: Final = 2**63 - 1
"""The largest amount that the protocol can represent."""
MILLI_CPUS_MAX: Final = 1_000_000_000
"""A million cores."""
PORT_MAX: Final = 65_535

_APP_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]*")
_SERVICE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]*")


@dataclass(frozen=True, slots=True)
class Finding:
    """An error: its path in the app, the problem, and the remedy."""

    steps: Steps
    message: str
    remedy: str = ""


def app_name_findings(name: str, steps: Steps) -> Iterator[Finding]:
    """Apps have the same names as Compose projects."""
    if len(name) > NAME_LENGTH_MAX or not _APP_NAME.fullmatch(name):
        nearest = re.sub(r"[^a-z0-9_-]+", "-", name.lower()).strip("-_")[:NAME_LENGTH_MAX]
        yield Finding(
            steps,
            f"{name[:80]!r} is not a valid app name: use at most {NAME_LENGTH_MAX} lower-case "
            "letters, digits, `-` and `_`, starting with a letter or digit",
            f"Call it {nearest}." if nearest else "",
        )


def service_name_findings(name: str, steps: Steps) -> Iterator[Finding]:
    """Services have the same names as in Compose, but without dots: in `shop.web` the dot separates
    the app."""
    if len(name) > NAME_LENGTH_MAX or not _SERVICE_NAME.fullmatch(name):
        nearest = re.sub(r"[^A-Za-z0-9_-]+", "-", name).strip("-_")[:NAME_LENGTH_MAX]
        yield Finding(
            steps,
            f"{name[:80]!r} is not a valid service name: use at most {NAME_LENGTH_MAX} letters, "
            "digits, `-` and `_`, starting with a letter or digit",
            f"Call it {nearest}, and keep the former name as an alias: "
            f"`networks: {{default: {{aliases: [{name}]}}}}`."
            if nearest and "." in name
            else f"Call it {nearest}."
            if nearest
            else "",
        )


def is_joining(mode: str) -> bool:
    """Whether the mode joins the container of another service."""
    return _SERVICE_NAME.fullmatch(service_in(mode)) is not None


def pair_findings(pairs: Mapping[str, str], steps: Steps) -> Iterator[Finding]:
    """What is wrong with variables or labels."""
    if len(pairs) > PAIRS_MAX:
        yield Finding(steps, f"{len(pairs)} entries; at most {PAIRS_MAX} are allowed")
    for name, value in pairs.items():
        if not name or "=" in name:
            yield Finding(steps, f"{name[:80]!r} is not a name")
        yield from text_findings(name, steps)
        yield from text_findings(value, steps)


def word_findings(words: tuple[str, ...], steps: Steps) -> Iterator[Finding]:
    """What is wrong with the words of a command."""
    if len(words) > WORDS_MAX:
        yield Finding(steps, f"{len(words)} words; at most {WORDS_MAX} are allowed")
    for word in words:
        yield from text_findings(word, steps)


def item_findings(
    items: tuple[str, ...], shape: re.Pattern[str], steps: Steps, what: str
) -> Iterator[Finding]:
    """What is wrong with a list of short texts that have a shape."""
    if len(items) > ITEMS_MAX:
        yield Finding(steps, f"{len(items)} items; at most {ITEMS_MAX} are allowed")
    for item in items:
        if len(item) > ITEM_CHARACTERS_MAX or not shape.fullmatch(item):
            yield Finding(steps, f"{item[:80]!r} is not {what}")


def text_findings(text: str, steps: Steps) -> Iterator[Finding]:
    """What is wrong with a text for a process."""
    if "\0" in text:
        yield Finding(steps, "the text contains a zero character, which Linux does not allow here")
    elif not is_text(text):
        yield Finding(steps, "this text cannot be encoded as UTF-8")
    elif len(text.encode()) > TEXT_BYTES_MAX:
        what = f"a text of {len(text.encode())} bytes; at most {TEXT_BYTES_MAX} are allowed"
        yield Finding(steps, what, "Put it into the image or a volume.")


def is_text(text: str) -> bool:
    """Whether UTF-8 can represent it."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def path_findings(path: str, steps: Steps) -> Iterator[Finding]:
    """What is wrong with an absolute path."""
    if not is_text(path):
        name = next(part for part in path.split("/") if not is_text(part))
        what = f"the name {name[:80]!r} in this path is not UTF-8 text"
        yield Finding(steps, what, "Rename the file or folder.")
    elif "\0" in path:
        yield from text_findings(path, steps)
    elif not path.startswith("/"):
        yield Finding(steps, f"{path[:80]!r} is not an absolute path", "Start it with `/`.")
    elif len(path.encode()) > PATH_BYTES_MAX:
        yield Finding(steps, f"a path has at most {PATH_BYTES_MAX} bytes")


def range_findings(
    number: int, least: int, most: int, steps: Steps, what: str
) -> Iterator[Finding]:
    """Whether a number is out of its range."""
    if not least <= number <= most:
        yield Finding(steps, f"{what} must be from {least} to {most}, not {number}")


def time_findings(length: int, steps: Steps, what: str) -> Iterator[Finding]:
    """Whether a length of time is out of its range."""
    yield from range_findings(length, 0, DURATION_MS_MAX, steps, f"{what} in milliseconds")
