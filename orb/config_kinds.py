"""The types of option values: how each is written and parsed."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Final, NamedTuple

from orb.spec import NAME_LENGTH_MAX

COMMON_NAME_MAX: Final = 64
"""The most characters of a name in a certificate (RFC 5280), with `node:` before it."""

_LABEL: Final = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?")


@dataclass(frozen=True, slots=True)
class Kind[T]:
    """The type of an option. *parse* takes text or a TOML value and raises ValueError."""

    metavar: str
    parse: Callable[[object], T]
    repeatable: bool = False
    """The flag may be given several times; text is split at commas."""
    is_switch: bool = False
    """`--name` and `--no-name`, without a value."""


CLIENT_PORT: Final = 7400
"""The default port of a server for orbctl and agents."""
PEER_PORT: Final = 7401
"""The default port of a server for other servers."""
_SERVER: Final = re.compile(
    r"(?P<host>\[[0-9a-fA-F:.]+\]|[^:\[\]/\s]+)(:(?P<client>[^:]+)(:(?P<peer>[^:]+))?)?"
)


class Address(NamedTuple):
    """A host and a port to listen at or connect to."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str, default_port: int | None = None) -> Address:
    """Parse `host:port` or `[ipv6]:port`; with a default, the port may be omitted.

    Raises ValueError.
    """
    text = text.strip()
    if default_port is not None and (text.endswith("]") or ":" not in text):
        text = f"{text}:{default_port}"
    host, colon, port = text.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise ValueError(f"{text!r}: write an IPv6 address in brackets: [::1]:7400")
    if not colon or not host:
        raise ValueError(f"{text!r} is not host:port")
    return Address(host, parse_port(port))


class ServerAddress(NamedTuple):
    """The addresses of one server: for orbctl and agents, and for other servers."""

    client: Address
    peer: Address


def parse_server(text: str) -> ServerAddress:
    """Read `host[:client_port[:peer_port]]`; IPv6 in brackets. Raises ValueError."""
    match = _SERVER.fullmatch(text)
    if match is None:
        raise ValueError(f"{text!r} is not host[:client_port[:peer_port]]")
    host = match["host"].removeprefix("[").removesuffix("]")
    return ServerAddress(
        Address(host, parse_port(match["client"]) if match["client"] else CLIENT_PORT),
        Address(host, parse_port(match["peer"]) if match["peer"] else PEER_PORT),
    )


def parse_port(text: str) -> int:
    """Read a port number. Raises ValueError."""
    digits = text.lstrip("0")
    if not (text.isascii() and text.isdigit()) or int(digits[:6] or 0) > 65_535:
        raise ValueError(f"{text!r} is not a port from 0 to 65535")
    return int(digits or 0)


def _string(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError(f"must be text, not {value!r}")  # noqa: TRY004 - one kind of error
    return value


def _path(value: object) -> Path:
    path = _string(value)
    if not path:  # it would be the current folder, which is `/` under systemd
        raise ValueError(
            "is empty: write a path (`.` is the current folder), or leave the option out"
        )
    try:
        return Path(path).expanduser()
    except RuntimeError:
        raise ValueError(f"{path!r}: this home folder is unknown; write the whole path") from None


def parse_name(value: object, advised_length: int = NAME_LENGTH_MAX) -> str:
    """A DNS label. Raises ValueError, with *advised_length* if a lower limit is checked later."""
    name = _string(value)
    if len(name) > NAME_LENGTH_MAX or not _LABEL.fullmatch(name):
        raise ValueError(
            f"{name!r} is not a valid name: use at most {advised_length} of a-z, 0-9 and -, "
            "without - at the ends"
        )
    return name


def _boolean(value: object) -> bool:
    if isinstance(value, bool):
        return value
    match str(value).lower():
        case "1" | "true" | "yes" | "on":
            return True
        case "0" | "false" | "no" | "off":
            return False
        case _:
            raise ValueError(f"{value!r} is neither true nor false")


def _words(value: object) -> tuple[str, ...]:
    """Text with commas, or a list of such texts."""
    parts = value if isinstance(value, list) else [value]
    return tuple(
        word for part in parts for piece in _string(part).split(",") if (word := piece.strip())
    )


def _pairs(value: object) -> Mapping[str, str]:
    """`key=value` with commas, a list of such texts, or a table."""
    if isinstance(value, dict):
        return {str(key): _string(item) for key, item in value.items()}
    pairs: dict[str, str] = {}
    for word in _words(value):
        key, equals, item = word.partition("=")
        if not equals or not key:
            raise ValueError(f"{word!r} is not key=value")
        if key in pairs:
            raise ValueError(f"{key!r} is set twice")
        pairs[key] = item
    return pairs


def integer(least: int, most: int) -> Kind[int]:
    """A whole number from *least* to *most*."""

    def parse(value: object) -> int:
        text = str(value)
        if isinstance(value, bool) or not re.fullmatch(r"-?[0-9]{1,18}", text):
            raise ValueError(f"{value!r} is not a whole number")
        if not least <= int(text) <= most:
            raise ValueError(f"{text} is not between {least} and {most}")
        return int(text)

    return Kind("N", parse)


def choice[E: Enum](kind: type[E]) -> Kind[E]:
    """One of an enumeration's values, which are texts."""
    names = [str(item.value) for item in kind]

    def parse(value: object) -> E:
        text = str(value).lower()
        if text not in names:
            raise ValueError(f"{value!r} is not one of {', '.join(names)}")
        return kind(text)

    return Kind("|".join(names), parse)


def pairs_of[T](metavar: str, parse: Callable[[str, str], T]) -> Kind[Mapping[str, T]]:
    """`key=value` pairs whose values are read by *parse(key, value)*."""
    return Kind(
        metavar,
        lambda value: {key: parse(key, item) for key, item in _pairs(value).items()},
        repeatable=True,
    )


def words_of[T](metavar: str, parse: Callable[[str], T]) -> Kind[tuple[T, ...]]:
    """A list of values, each parsed by *parse*."""
    return Kind(metavar, lambda value: tuple(map(parse, _words(value))), repeatable=True)


def _certified_name(role: str) -> Kind[str]:
    """A name that follows *role* in a certificate, which limits its length."""
    return Kind("NAME", lambda value: parse_name(value, COMMON_NAME_MAX - len(f"{role}:")))


TEXT: Final[Kind[str]] = Kind("TEXT", _string)
NAME: Final[Kind[str]] = Kind("NAME", parse_name)
SERVER_NAME: Final[Kind[str]] = _certified_name("server")
NODE_NAME: Final[Kind[str]] = _certified_name("node")
PATH: Final[Kind[Path]] = Kind("PATH", _path)
ADDRESS: Final[Kind[Address]] = Kind("HOST:PORT", lambda value: parse_address(_string(value)))
SERVERS: Final[Kind[tuple[Address, ...]]] = Kind(
    "HOST[:PORT],…",
    lambda value: tuple(parse_address(word, CLIENT_PORT) for word in _words(value)),
    repeatable=True,
)
"""The servers, with their ports for orbctl and agents."""
WORDS: Final[Kind[tuple[str, ...]]] = Kind("WORD,…", _words, repeatable=True)
SWITCH: Final[Kind[bool]] = Kind("", _boolean, is_switch=True)


def ip_in(place: tuple[object, ...]) -> str:
    """The IP address in the address of a socket, with the scope of a link-local one."""
    return f"{place[0]}%{place[3]}" if len(place) == 4 and place[3] else str(place[0])
