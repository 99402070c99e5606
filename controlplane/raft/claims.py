"""Servers whose cluster has a member with this server's name, but with another data folder."""

from collections.abc import Iterable
from typing import Final

from controlplane.raft.messages import Hello
from controlplane.raft.settings import MEMBERS_MAX

CLAIM_LASTS_S: Final = 10.0
"""A claim ends unless it is repeated within this time. A refused server connects every second."""


class Claims:
    """The claims that greetings have made recently. Times are seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._until: dict[str, float] = {}

    def greeted(self, peer: str, said: Hello, identity: str, now: float) -> None:
        """Note whether *peer* expects another folder than this one, which has *identity*."""
        self._until = {name: self._until[name] for name in self.claimants(now) if name != peer}
        if said.expects not in {"", identity} and len(self._until) < MEMBERS_MAX:
            self._until[peer] = now + CLAIM_LASTS_S

    def heard(self, peer: str, now: float) -> None:
        """A message of *peer* repeats its claim: an open connection has no further greeting."""
        if peer in self._until:
            self._until[peer] = now + CLAIM_LASTS_S

    def forget(self, peers: Iterable[str]) -> None:
        """Drop the claims of *peers*: they have stopped, or this server has joined them since."""
        for name in peers:
            self._until.pop(name, None)

    def claimants(self, now: float) -> list[str]:
        """The servers whose claim lasts, sorted."""
        return sorted(name for name, until in self._until.items() if now < until)
