"""The connection from a simulated agent to the servers."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from orb.ids import NodeName
from orb.work import NodeFacts, Report

if TYPE_CHECKING:
    from tests.simulation.agents import Agent


class Uplink(Protocol):
    """The messages from an agent to the servers; those of an old session are ignored."""

    def hello(self, agent: Agent, reports: Sequence[Report]) -> int:
        """Start a session; return its number, or 0 if there is no leader."""
        ...

    def beat(self, node: NodeName, session: int) -> None:
        """Send a heartbeat."""
        ...

    def say(self, node: NodeName, session: int, reports: Sequence[Report]) -> None:
        """Send reports."""
        ...

    def facts(self, facts: NodeFacts, session: int) -> None:
        """Send changed facts of the machine."""
        ...
