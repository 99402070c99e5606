"""Recognizes a repeated request before its checks: these may refuse what has been done already."""

from collections.abc import Iterable
from typing import Final, Protocol

from controlplane.proposer import done
from controlplane.state.codec import decode_answer
from controlplane.state.commands import Applied, SetSecret
from controlplane.state.tables import State
from orb.contents import digest_of
from orb.errors import InvalidInput

CLIENT_CHARACTERS_MAX: Final = 64
SEQUENCE_MAX: Final = 2**62
WARNED_MAX: Final = 100
"""The requests whose warnings a server remembers; then the oldest are forgotten."""


class Numbered(Protocol):
    """A request with a change and a sequence number: if repeated, it gets the first answer."""

    client: str
    sequence: int


def check_numbered(request: Numbered) -> None:
    """Raises InvalidInput if the name of the client or the number is too large to be kept."""
    if len(request.client) > CLIENT_CHARACTERS_MAX:
        raise InvalidInput(f"`client` is longer than {CLIENT_CHARACTERS_MAX} characters")
    if not 0 <= request.sequence <= SEQUENCE_MAX:
        raise InvalidInput("`sequence` is out of range")


class Warnings:
    """The warnings of recent releases, for their retries. They come from the state before the
    release and are not in the log, so another leader does not have them."""

    def __init__(self) -> None:
        self._lines: dict[tuple[str, int], tuple[str, ...]] = {}

    def add(self, request: Numbered, lines: Iterable[str]) -> None:
        """Remember further warnings of a request. Raises InvalidInput."""
        check_numbered(request)
        if request.client and (known := (*dict.fromkeys((*self.of(request), *lines)),)):
            self._lines[request.client, request.sequence] = known
        if len(self._lines) > WARNED_MAX:
            del self._lines[next(iter(self._lines))]

    def of(self, request: Numbered) -> tuple[str, ...]:
        """The warnings that were found for a request."""
        return self._lines.get((request.client, request.sequence), ())


def first_answer(state: State, request: Numbered) -> Applied | None:
    """What the request has done; None if it is new. Raises OrbError if it was refused."""
    last = state.clients.get(request.client)
    if last is None or last.sequence != request.sequence:
        return None
    return done(decode_answer(last.answer))


def is_stored(state: State, command: SetSecret) -> bool:
    """Whether the secret still has this content, so that a retry may bring it to further apps."""
    stored = state.secrets.get((command.environment, command.name))
    return stored is not None and stored.digest == digest_of(command.content)
