"""Packs the commands of the leader into entries of the log."""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.raft.log import ENTRY_BYTES_MAX
from controlplane.reconcilers.isolation import size_of
from controlplane.state.codec import encode_entry
from controlplane.state.commands import Batch, Entry, Single
from controlplane.state.vocabulary import Speaker
from orb.ids import Millis
from orb.logs import Logger

AUTHOR: Final = "leader"
"""The author of entries that no user requested."""
THINGS_PER_ENTRY_MAX: Final = 5_000
"""Tasks and replicas that one entry names; more go into the next."""

_log = Logger("leader")


def in_entries(commands: Sequence[Single]) -> Iterator[Sequence[Single]]:
    """The commands in order, grouped by the limit of an entry."""
    together: list[Single] = []
    size = 0
    for command in commands:
        size += size_of(command)
        if together and size > THINGS_PER_ENTRY_MAX:
            yield together
            together, size = [], size_of(command)
        together.append(command)
    if together:
        yield together


def packed(
    commands: Sequence[Single], now: Millis, speaker: Speaker | None = None
) -> Iterator[bytes]:
    """One encoded entry for all commands, or several if it would be too large. A command that
    cannot be encoded is logged and left out."""
    batch = Entry(command=Batch(commands=tuple(commands)), now=now, author=AUTHOR)
    try:
        entry = encode_entry(batch, speaker)
    except Exception as error:  # noqa: BLE001 - the other commands are proposed
        if len(commands) == 1:
            _log.failure("a command cannot be encoded", error, command=type(commands[0]).__name__)
            return
    else:
        if len(entry) <= ENTRY_BYTES_MAX or len(commands) == 1:
            yield entry
            return
    middle = len(commands) // 2
    yield from packed(commands[:middle], now, speaker)
    yield from packed(commands[middle:], now, speaker)
