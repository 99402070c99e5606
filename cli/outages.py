"""Questions of commands whose change is accepted, while the servers are away or slow."""

from collections.abc import Awaitable, Callable
from typing import Final

from cli.queries import Unreachable
from orb.errors import Unavailable

LAST_LOOK_S: Final = 10.0
"""How long a question may take after the wait has ended or timed out, in seconds."""


async def despite_outage[T](ask: Callable[[], Awaitable[T]]) -> T:
    """Ask during a watch, and wait for the servers as long as that does. Raises OrbError."""
    import asyncio

    from cli.client import RESUME_PAUSE_S, RETURN_S

    now = asyncio.get_running_loop().time
    until = now() + RETURN_S
    while True:
        try:
            return await ask()
        except Unavailable, Unreachable:
            if now() >= until:
                raise
        await asyncio.sleep(RESUME_PAUSE_S)
