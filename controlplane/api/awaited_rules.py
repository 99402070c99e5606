"""Waits for the new rules that the leader proposes once the last outdated server is gone."""

from collections.abc import Awaitable
from typing import Final, Protocol

from controlplane.api.look import Look
from controlplane.cluster_settings import known_to_all
from orb.clock import Clock

LOOKS_MAX: Final = 40
"""After so many looks, the caller continues with the former rules."""
LOOK_AGAIN_S: Final = 0.05


class _Looking(Protocol):
    def __call__(self, *, stale: bool) -> Awaitable[Look]: ...


async def await_rules(looking: _Looking, clock: Clock, rules: int) -> None:
    """Return when these *rules* are in force; at once if some member does not support them."""
    for _ in range(LOOKS_MAX):
        look = await looking(stale=True)
        known = known_to_all(look.agreement)
        if known is None or not look.state.rules < rules <= known.rules:
            return
        await clock.sleep(LOOK_AGAIN_S)
