"""Lets messages to all nodes wait until the leader has read what the nodes have sent.

Each such message is acknowledged. A leader that sends faster than it reads falls behind without
limit, and reports of tasks and heartbeats wait in the same queues.
"""

from typing import Final

from controlplane.pace import LATE_S, SMALL_CLUSTER_NODES
from orb.clock import Clock

PROBE_S: Final = 0.01
"""The timer whose lateness shows whether other work waits, in seconds."""


async def until_spare_time(clock: Clock, nodes: int, most_s: float) -> None:
    """Wait until a timer fires in time, or about *most_s* seconds. Small clusters do not wait."""
    if nodes <= SMALL_CLUSTER_NODES:
        return
    now = clock.monotonic()
    end = now + most_s
    while now < end:
        await clock.sleep(PROBE_S)
        before, now = now, clock.monotonic()
        if now - before <= PROBE_S + LATE_S:
            return
