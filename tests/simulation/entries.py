"""Entries of the simulated log: what the servers can read, and how the trace shows them."""

from collections.abc import Sequence

from controlplane.proposer import AGENTS, for_all
from controlplane.reconcilers.isolation import in_steps
from controlplane.state.codec import encode_entry
from controlplane.state.commands import Answer, Applied, Entry, Single
from controlplane.state.own_commands import SetRules
from controlplane.state.tables import State
from controlplane.state.vocabulary import Speaker, agreed, lacking


def encoded(state: State, entry: Entry) -> bytes | None:
    """The entry as all servers can read it; None if it must wait for the end of an upgrade."""
    words = agreed(state)
    if words is None or isinstance(entry.command, SetRules):
        return encode_entry(entry)
    if entry.author == AGENTS:
        return for_all(entry, words)
    return None if lacking(entry.command, words) else encode_entry(entry, Speaker(words))


def proposed(state: State, commands: Sequence[Single]) -> list[Single]:
    """What the leader proposes of its decisions: the steps that all servers can read."""
    words = agreed(state)
    return [step for each in commands for step in in_steps(each) if not lacking(step, words)]


def summary(commands: Sequence[Single]) -> str:
    """The types of the commands, with the number of each."""
    kinds: dict[str, int] = {}
    for command in commands:
        kinds[type(command).__name__] = kinds.get(type(command).__name__, 0) + 1
    return ", ".join(f"{count} {kind}" for kind, count in kinds.items())


def short(answer: Answer) -> str:
    """A short form of an answer."""
    if isinstance(answer, Applied):
        return f"{answer.number}{'' if answer.changed else ' (nothing new)'}"
    return f"refused: {answer.why}"
