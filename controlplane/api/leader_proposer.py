"""Proposes the commands of users, which only the leader can do."""

from typing import Protocol

from controlplane.api.reading import only_at_the_leader
from controlplane.raft.log import Log
from controlplane.state.commands import Answer, Command


class Propose(Protocol):
    """Proposes commands to the log."""

    async def propose(
        self, command: Command, *, author: str, trace: str = "", client: str = "", sequence: int = 0
    ) -> Answer:
        """Propose a command and return its result."""
        ...


class LeaderProposer:
    """Proposes commands if this server leads; else names the leader, or why there is none."""

    def __init__(self, proposer: Propose, agreement: Log) -> None:
        self._proposer = proposer
        self._agreement = agreement

    async def propose(
        self, command: Command, *, author: str, trace: str = "", client: str = "", sequence: int = 0
    ) -> Answer:
        """Propose a command. Raises NotLeader, NoQuorum, or what the log raises."""
        with only_at_the_leader(self._agreement):
            return await self._proposer.propose(
                command, author=author, trace=trace, client=client, sequence=sequence
            )
