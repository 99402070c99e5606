"""Recognizes a repeated request before its checks: these may refuse what has been done already."""

from typing import Protocol

from controlplane.proposer import done
from controlplane.state.codec import decode_answer
from controlplane.state.commands import Applied, SetSecret
from controlplane.state.tables import State
from orb.contents import digest_of


class Numbered(Protocol):
    """A request with a change and a sequence number: if repeated, it gets the first answer."""

    client: str
    sequence: int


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
