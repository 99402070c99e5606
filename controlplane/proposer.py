"""Proposes commands: adds time and author, encodes them, and decodes the result."""

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from controlplane.raft.log import Log, LogStatus
from controlplane.state.codec import decode_answer, encode_entry
from controlplane.state.commands import Answer, Applied, Batch, Command, Entry, Refusal, Refused
from controlplane.state.own_commands import SetRules
from controlplane.state.tables import State
from controlplane.state.vocabulary import FIRST, Speaker, Words, agreed, lacking
from orb.clock import Clock
from orb.errors import Conflict, NotFound, OrbError, Outdated, Unavailable

AGENTS: Final = "agents"
"""The author of agents' reports."""


class Proposer:
    """Proposes commands of users and agents; those of the leader take the same way."""

    def __init__(self, log: Log, clock: Clock, state: State) -> None:
        self._log = log
        self._clock = clock
        self._state = state

    async def propose(
        self,
        command: Command,
        *,
        author: str,
        trace: str = "",
        client: str = "",
        sequence: int = 0,
    ) -> Answer:
        """Propose a command; the answer may be a refusal.

        Raises what `Log.propose` raises, and Unavailable while some server cannot read the command.
        """
        entry = Entry(
            command=command,
            now=self._clock.now(),
            author=author,
            trace=trace,
            client=client,
            sequence=sequence,
        )
        return decode_answer(await self._log.propose(self._encoded(entry)))

    def _encoded(self, entry: Entry) -> bytes:
        command, words = entry.command, agreed(self._state)
        if words is None:
            return encode_entry(entry)
        if isinstance(command, SetRules):
            words = FIRST.union(command.words)
        elif entry.author == AGENTS:
            return for_all(entry, words)
        missing = lacking(command, words)
        if missing:
            raise not_yet(missing, self._log.status())
        return encode_entry(entry, Speaker(words))


def for_all(entry: Entry, words: Words) -> bytes:
    """Encodes reports of agents without fields that some server cannot read: the older release
    would not have stored them either."""
    if isinstance(entry.command, Batch):
        known = tuple(one for one in entry.command.commands if type(one).__name__ in words)
        entry = replace(entry, command=Batch(commands=known))
    return encode_entry(entry, Speaker(words, drops=True))


def not_yet(missing: Collection[str], status: LogStatus) -> Unavailable:
    """The error for a command that must wait for the end of an upgrade; it names the servers."""
    behind = [
        f"{one.name} (Orb {one.software.version})"
        for one in status.members
        if one.software is not None and not one.software.words.issuperset(missing)
    ]
    silent = [f"{one.name} (not heard yet)" for one in status.members if one.software is None]
    return Unavailable(
        f"some servers do not support `{next(iter(missing))}` yet: {', '.join(behind + silent)}",
        remedy="upgrade these servers or remove the ones that no longer exist, then try again",
    )


def done(answer: Answer) -> Applied:
    """The answer, if the command was applied. Raises NotFound or Conflict for a refusal."""
    if isinstance(answer, Applied):
        return answer
    raise refusal(answer)


def refusal(answer: Refused) -> OrbError:
    """The error for the user that corresponds to a refusal."""
    if answer.kind is Refusal.INTERNAL:
        return OrbError(answer.why, remedy="this is a defect of Orb: please report it")
    if answer.kind is Refusal.OUTDATED:
        return Outdated(answer.why)
    if not answer.missing:
        return Conflict(answer.why)
    return NotFound(answer.why, remedy="`orbctl get services` and `orbctl get nodes` list all")
