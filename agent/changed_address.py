"""Notices that this machine has another address, as after a new DHCP lease.

Other nodes, new containers and the container network would still get the old one. All of them learn
the address when the agent starts, so it starts again. Tasks keep running.
"""

import asyncio
import contextlib
import os
import socket
import sys
from collections.abc import Callable, Iterable
from itertools import count
from pathlib import Path
from typing import Final

from agent.network.addresses import is_loopback, objection
from agent.runtime.connections import is_here
from orb.clock import Clock
from orb.errors import NotFound
from orb.logs import Logger

LOOK_SECONDS: Final = 5.0
LOOKS_WHILE_THERE: Final = 12
"""While the address is there, only one in so many checks looks for another one."""
_STANDARD: Final = frozenset({0, 1, 2})
"""The files of the standard streams."""
_LOST: Final = "ORB_LOST_ADDRESSES"
"""The variable that tells the next agent which addresses the machine has lost."""

log = Logger("main")


def lost_addresses() -> set[str]:
    """The addresses that the machine had lost before this agent started again."""
    return set(os.environ.get(_LOST, "").split())


def missing_address(
    address: str, has: Callable[[str], bool] = is_here, *, has_engine: bool = False
) -> Callable[[], str]:
    """A function that returns the problem while this machine lacks its *address*, which may be set
    in the configuration. One that it does not have at first may be that of a router, unless
    the machine *has_engine*: that binds the ports of containers to it."""
    if has_engine and not has(address):
        never = (
            f"the machine does not have the address {address}, so containers with ports cannot "
            "start: correct `address` of the agent"
        )
        return lambda: never if objection(address, 0) else ""  # it may be allowed to bind any
    why = (
        f"the machine no longer has the address {address}, at which other nodes reach it: give it "
        "back, or change `address` of the agent"
    )
    has_had = has(address)

    def problem() -> str:
        nonlocal has_had
        is_there = has(address)
        has_had |= is_there and _can_tell()
        return why if has_had and not is_there else ""

    return problem


async def until_changed(
    address: str,
    find: Callable[[], str],
    clock: Clock,
    lost: set[str],
    has: Callable[[str], bool] = is_here,
) -> None:
    """Wait until this machine needs another address: *find* has returned it twice in a row, because
    networks are also restarted.

    While the machine still has its *address*, only one that it had *lost* before is better, as that
    of a failed card that works again. Others would come and go, and the agent with them: that of a
    VPN, one that moves between machines, those of a name with several. An address that it never had
    does not change: it may be that of a router in front of it. Changes *lost*."""
    while not (has(address) and _can_tell()):  # the network may still be starting
        await clock.sleep(LOOK_SECONDS)
    before, was_there, is_inner = "", True, is_loopback(address)
    for look in count(1):
        await clock.sleep(LOOK_SECONDS)
        is_there = has(address)
        if is_there is not was_there:
            before, was_there = "", is_there
        if is_there and (look % LOOKS_WHILE_THERE or not (lost or is_inner)):
            continue
        now = ""
        with contextlib.suppress(NotFound):  # there is no network at the moment
            now = await asyncio.to_thread(find)
        # Without a network, a server on this machine is still reached from a loopback address.
        is_better = not is_loopback(now) and (now in lost or is_inner or not is_there)
        if now not in {"", address} and is_better and now == before:
            log.warning("the address has changed: the agent starts again", old=address, new=now)
            lost.update(() if is_there else (address,))
            lost.discard(now)
            return
        before = now


def _can_tell() -> bool:
    """Whether a socket can be opened. Otherwise every address counts as one of this machine."""
    with contextlib.suppress(OSError), socket.socket():
        return True
    return False


def start_again(lost: Iterable[str] = ()) -> None:
    """Replace this process by a new agent with the same arguments, which learns what was *lost*."""
    os.environ[_LOST] = " ".join(lost)
    for file in Path("/proc/self/fd").iterdir():
        with contextlib.suppress(OSError):
            if int(file.name) not in _STANDARD:
                os.set_inheritable(int(file.name), False)  # noqa: FBT003 - it takes no keyword
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - as it was started
