"""Checks that other machines pass packets on to their containers: an engine or a firewall there may
drop them although the machine itself answers.

The check connects to a port at which no container listens, so no program notices it. A refusal
shows that the packet has arrived.
"""

import asyncio
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import Final

from orb.clock import Clock
from orb.concurrency import run_until_set

PORT: Final = 9
"""The discard service, which nobody runs any more."""
ANSWER_SECONDS: Final = 2.0
"""The time limit of an answer."""
CHECK_SECONDS: Final = 5.0
"""The interval between two checks of a machine."""
CHECKS_A_SECOND_MAX: Final = 200
"""With more machines, each is checked less often."""
AGAIN_SECONDS: Final = 0.5
"""The interval while it is unclear whether the machine drops packets."""
MISSED_MAX: Final = 2
"""A machine with more missing answers in a row drops the packets."""
KEEP_SECONDS: Final = 30.0
"""The state of a machine without containers to check is kept this long: its only task may just be
being replaced. Later it says nothing: the machine may have been off, or have been repaired."""
AT_ONCE_MAX: Final = 100


@dataclass(slots=True)
class _Machine:
    containers: Sequence[IPv4Address] = ()
    missed: int = 0
    """Checks since the last answer."""
    next_at: float = 0.0
    kept_until: float = 0.0
    """When it is forgotten if it has no containers."""

    @property
    def due_at(self) -> float:
        return self.next_at if self.containers else self.kept_until

    @property
    def is_blocked(self) -> bool:
        return self.missed > MISSED_MAX


class Delivery:
    """Checks some containers of each machine while it runs."""

    def __init__(self, clock: Clock, changed: Callable[[], None]) -> None:
        """*changed* is called when `is_blocked` has changed for a machine."""
        self._clock = clock
        self._changed = changed
        self._machines: dict[IPv4Address, _Machine] = {}
        self._is_new = asyncio.Event()

    def ask(self, containers: Mapping[IPv4Address, Sequence[IPv4Address]]) -> None:
        """Set the containers to check, by the address of their machine. The state of a machine
        without any stays as it is for KEEP_SECONDS."""
        for at in {**self._machines, **containers}:
            machine, found = self._machines.setdefault(at, _Machine()), containers.get(at, ())
            if bool(found) != bool(machine.containers):
                machine.kept_until = self._now() + KEEP_SECONDS
                self._is_new.set()
            machine.containers = found

    def is_blocked(self, machine: IPv4Address) -> bool:
        """Whether the machine drops packets to its containers."""
        known = self._machines.get(machine)
        return known is not None and known.is_blocked

    async def run(self) -> None:
        """Check until cancelled."""
        while True:
            self._is_new.clear()
            now = self._now()
            self._forget_unused(now)
            due = [one for one in self._machines.values() if one.due_at <= now]
            for first in range(0, len(due), AT_ONCE_MAX):
                found = await asyncio.gather(*map(self._check, due[first : first + AT_ONCE_MAX]))
                if any(found):
                    self._changed()
            if self._machines:
                pause = max(0.0, min(one.due_at for one in self._machines.values()) - self._now())
                await run_until_set(self._is_new, self._clock.sleep(pause))
            else:
                await self._is_new.wait()

    def _forget_unused(self, now: float) -> None:
        known = self._machines.items()
        unused = [at for at, one in known if not one.containers and one.kept_until <= now]
        forgotten = [self._machines.pop(at) for at in unused]
        if any(one.is_blocked for one in forgotten):
            self._changed()

    def _now(self) -> float:
        return self._clock.monotonic()

    async def _check(self, machine: _Machine) -> bool:
        """Ask the next container; return whether `is_blocked` has changed."""
        if not machine.containers:
            return False  # they have left meanwhile
        before = machine.is_blocked
        asked = machine.containers[machine.missed % len(machine.containers)]
        if await receives(asked):
            machine.missed = 0
        elif asked in machine.containers:  # else it has left meanwhile
            machine.missed += 1
        is_unclear = machine.missed and not machine.is_blocked
        usual = max(CHECK_SECONDS, len(self._machines) / CHECKS_A_SECOND_MAX)
        machine.next_at = self._now() + (AGAIN_SECONDS if is_unclear else usual)
        return before != machine.is_blocked


async def receives(container: IPv4Address) -> bool:
    """Whether a container receives packets of this machine."""
    with socket.socket() as link:
        link.setblocking(False)  # noqa: FBT003 - as the standard library has it
        try:
            async with asyncio.timeout(ANSWER_SECONDS):
                await asyncio.get_running_loop().sock_connect(link, (str(container), PORT))
        except ConnectionRefusedError:
            return True
        except OSError:
            return False
    return True
