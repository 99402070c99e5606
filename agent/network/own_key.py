"""Keeps a clone from using the WireGuard key of its original: other nodes send all packets for a
key to the machine that has used it last."""

from dataclasses import replace
from typing import Final

from agent.mesh.plan import Plan
from orb.clock import Clock

ANSWER_SECONDS: Final = 15.0
"""After a boot, the servers have this long to answer. Then the tunnel is set up without them."""


class OwnKey:
    """Whether this machine may use the key in its folder."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._usable_at = 0.0

    @property
    def is_usable(self) -> bool:
        """False while the machine may be a clone."""
        return self._clock.monotonic() >= self._usable_at

    def note_boot(self) -> None:
        """Note that the folder is from another boot, and so perhaps from another machine."""
        self._usable_at = self._clock.monotonic() + ANSWER_SECONDS

    def note_answer(self, *, is_accepted: bool) -> None:
        """Note whether the servers take this machine for the node."""
        self._usable_at = 0.0 if is_accepted else float("inf")

    def guarded(self, plan: Plan) -> Plan:
        """The plan, in which WireGuard gets no peers unless the key is usable."""
        if self.is_usable:
            return plan
        return replace(plan, peers=tuple(replace(peer, key="") for peer in plan.peers))
