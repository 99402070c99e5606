"""Lets a stop wait for one that somebody else has begun: `docker stop`, or a `leave`.

The program may be saving its data, and fail its health check for that reason. It may also have
ignored the signal. So it gets its time first, and a whole stop if it outlives that.
"""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.event_lines import reported_as
from agent.runtime.containers.hooks import STOP_POLL_SECONDS, state_of
from agent.runtime.containers.observed import millis_of
from agent.runtime.containers.sent_signals import SentSignal
from agent.runtime.processes.plan import signal_number
from orb.ids import Millis

OUTSIDE_MS_MAX: Final = Millis(600_000)
"""A program has this long after a stop signal from outside, or its grace period if that is longer.
The engine does not tell the timeout of `docker stop`, and nothing follows a `docker kill -s`."""
SILENT_MS_MAX: Final = Millis(30_000)
"""After such a wait the attempt fails, so that users learn the reason. The next one waits on."""
WAITING: Final = (
    "waiting for the end of a stop from outside of Orb; `docker kill {}` on its node cuts it short"
)


async def outlives_them(
    engine: Engine, found: Mapping[str, Any], signal: str, grace_ms: Millis, sent: SentSignal
) -> bool:
    """Wait for the earlier stops of a listed container with this stop *signal*; return whether it
    still needs one. Raises RuntimeFailure(temporary=True)."""
    identity, number = found["Id"], 0
    with suppress(RuntimeFailure):
        number = signal_number(signal)
    abandoned = sent.abandoned(grace_ms)
    outside = sent.from_outside(reported_as(number, found["Labels"]), max(grace_ms, OUTSIDE_MS_MAX))
    if not (abandoned.left_ms or outside.left_ms):
        return True
    loop = asyncio.get_running_loop()
    began = loop.time()
    while True:
        if (state := await _shown(engine, identity)) is None:
            return True  # a damaged container must be stopped too
        if not state.get("Running"):
            return False
        waited_ms, start = (loop.time() - began) * 1_000, state["StartedAt"]
        has_got = outside.text.isdecimal() and (millis_of(start) or 0) <= int(outside.text)
        if has_got and waited_ms < outside.left_ms:
            if waited_ms >= SILENT_MS_MAX:
                raise RuntimeFailure(WAITING.format(identity[:12]), temporary=True)
        elif abandoned.text != start or waited_ms >= abandoned.left_ms:
            return True
        await asyncio.sleep(STOP_POLL_SECONDS)


async def _shown(engine: Engine, identity: str) -> Mapping[str, Any] | None:
    try:
        return await state_of(engine, identity)
    except RuntimeFailure as failure:
        if failure.temporary:
            raise
        return None
