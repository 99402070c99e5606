"""Tracks which registries refuse images to nodes; in memory only."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from controlplane.state.tables import State
from orb.ids import NodeName
from orb.images import login_name
from orb.v1 import agent_pb2 as pb
from orb.work import MESSAGE_CHARACTERS_MAX

REFUSALS_MAX: Final = 1_000
"""Refusals that are remembered; the oldest is dropped first."""
REMEMBERED_S: Final = 24 * 3_600.0
"""How long a refusal counts, in seconds: the node may never ask again."""
TEMPORARY_S: Final = 3_600.0
"""The same for a registry that was away: only the next pull would show that it is back."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """A registry refuses images to a node for an environment."""

    environment: str
    host: str
    why: str
    login: str
    """The digest of the login that was used; empty for none."""
    at_s: float
    temporary: bool = False
    """Whether the registry was away or overloaded."""


class Registries:
    """The last answer of each registry to each node and environment, if it was a refusal."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._refusals: dict[tuple[NodeName, str, str], Refusal] = {}

    def heard(self, node: NodeName, answer: pb.RegistryAnswer, now_s: float) -> None:
        """Process a registry's answer that an agent reports."""
        key = node, answer.environment, answer.host
        login = self._login(answer.environment, answer.host)
        if answer.why and answer.HasField("login") and answer.login != login:
            return  # it says nothing about the present login
        self._refusals.pop(key, None)
        if not answer.why or answer.environment not in self._state.environments:
            return
        if len(self._refusals) >= REFUSALS_MAX:
            del self._refusals[next(iter(self._refusals))]
        why, at_s = answer.why[:MESSAGE_CHARACTERS_MAX], now_s - answer.age_seconds
        self._refusals[key] = Refusal(
            answer.environment, answer.host, why, login, at_s, answer.temporary
        )

    def refusals(self, now_s: float) -> Iterator[tuple[NodeName, Refusal]]:
        """The refusals that still apply; a changed login has not been tried yet."""
        for (node, _, _), refusal in self._refusals.items():
            is_recent = now_s - refusal.at_s < (TEMPORARY_S if refusal.temporary else REMEMBERED_S)
            if is_recent and refusal.login == self._login(refusal.environment, refusal.host):
                yield node, refusal

    def node_left(self, node: NodeName) -> None:
        """Drop the node's refusals; it repeats them when it reconnects."""
        self._refusals = {key: one for key, one in self._refusals.items() if key[0] != node}

    def clear(self) -> None:
        """Drop all refusals when this server no longer leads."""
        self._refusals.clear()

    def _login(self, environment: str, host: str) -> str:
        secret = self._state.secrets.get((environment, login_name(host)))
        return "" if secret is None else secret.digest
