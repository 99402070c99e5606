"""Signals and awaits a process through its file descriptor, which no later process can get."""

import asyncio
import contextlib
import os

from orb.system_calls import pidfd_send_signal


def send(descriptor: int, number: int) -> None:
    """Send a signal, unless the process has ended."""
    with contextlib.suppress(ProcessLookupError):
        pidfd_send_signal(descriptor, number)


async def ends(descriptor: int, seconds: float) -> bool:
    """Wait for the end of a process, up to a time limit. Returns whether it ended."""
    loop = asyncio.get_running_loop()
    ended = asyncio.Event()
    mine = os.dup(descriptor)
    loop.add_reader(mine, ended.set)
    try:
        async with asyncio.timeout(seconds):
            await ended.wait()
    except TimeoutError:
        return False
    finally:
        loop.remove_reader(mine)
        os.close(mine)
    return True
