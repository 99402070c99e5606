"""Tells the servers which registries refuse images to this node."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from agent.runtime.base import RuntimeFailure
from orb.clock import Clock
from orb.v1 import agent_pb2 as pb

REFUSALS_MAX: Final = 100
"""Registry errors that are remembered; the oldest is dropped first."""


@dataclass(frozen=True, slots=True)
class _Answer:
    """What a registry answered to a pull."""

    why: str
    """Why it refused; empty if it did not."""
    login: str
    """The digest of the login that was used; empty for none."""
    at_s: float
    temporary: bool


class RegistryAnswers:
    """The last answers of registries, if they were refusals."""

    def __init__(self, tell: Callable[[pb.AgentMessage], None], clock: Clock) -> None:
        self._tell = tell
        self._clock = clock
        self._refusals: dict[tuple[str, str], _Answer] = {}
        """By environment and host."""

    def heard(
        self, environment: str, host: str, login: str, failure: RuntimeFailure | None = None
    ) -> None:
        """Report that a registry refuses this node, or no longer does."""
        why = "" if failure is None or failure.image_unknown or failure.no_room else str(failure)
        temporary = bool(why and failure and failure.temporary)
        key, answer = (environment, host), _Answer(why, login, self._clock.monotonic(), temporary)
        if self._refusals.pop(key, None) is None and not why:
            return
        if why:
            self._refusals[key] = answer
            while len(self._refusals) > REFUSALS_MAX:
                del self._refusals[next(iter(self._refusals))]
        self._report(environment, host, answer)

    def repeat(self) -> None:
        """Report all refusals again."""
        for (environment, host), refusal in self._refusals.items():
            self._report(environment, host, refusal)

    def _report(self, environment: str, host: str, answer: _Answer) -> None:
        told = pb.RegistryAnswer(
            environment=environment,
            host=host,
            why=answer.why,
            login=answer.login,
            age_seconds=int(self._clock.monotonic() - answer.at_s),
            temporary=answer.temporary,
        )
        self._tell(pb.AgentMessage(registry_answer=told))
