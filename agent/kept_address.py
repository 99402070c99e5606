"""Keeps the working address of a machine with an engine if a new `address` cannot work.

The engine binds the ports of containers to the address, so the machine must have it. Without an
engine here, an address that the machine lacks may be that of a router, and nothing is kept.
"""

import asyncio
import contextlib
from collections.abc import Callable
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from agent.changed_address import LOOK_SECONDS
from agent.network.addresses import objection
from agent.runtime.connections import is_here
from orb.clock import Clock
from orb.errors import NotFound
from orb.logs import Logger

FILE: Final = "address"
"""The file in the agent's folder with the last address that the engine could use."""

log = Logger("main")


def can_bind(address: str) -> bool:
    """Whether ports can be bound to an IP address. A machine may allow that for any."""
    try:
        return is_here(address) or not objection(address, 0)
    except OSError:  # the kernel has no IPv6
        return False


class KeptAddress:
    """The address that an earlier agent has left in *data*."""

    def __init__(
        self,
        data: Path,
        has: Callable[[str], bool] = is_here,
        is_usable: Callable[[str], bool] = can_bind,
    ) -> None:
        self._file, self._has, self._is_usable = data / FILE, has, is_usable
        self.trouble = ""
        """The problem, if `instead_of` has kept the address."""

    def instead_of(self, wanted: str) -> str:
        """The former IP address if only that one works; else empty."""
        former = self._read()
        if not former or self._is_usable(wanted) or not self._has(former):
            return ""
        self.trouble = (
            f"the machine does not have the address {wanted}, so the agent keeps {former}: "
            "correct `address` of the agent"
        )
        log.warning("the address is not used", wanted=wanted, kept=former, kept_in=self._file)
        return former

    def remember(self, address: str, *, has_engine: bool) -> None:
        """Note the IP address in use for the next agent, unless the disk is full."""
        with contextlib.suppress(OSError):
            if not has_engine:
                self._file.unlink(missing_ok=True)
            elif self._has(address) and self._read() != address:
                self._file.write_text(f"{address}\n")

    async def until_usable(self, find: Callable[[], str], clock: Clock) -> None:
        """Wait until the wanted address works, as when it has moved to this machine."""
        while True:
            await clock.sleep(LOOK_SECONDS)
            with contextlib.suppress(NotFound):  # its name is not known at the moment
                if self._is_usable(wanted := await asyncio.to_thread(find)):
                    log.warning("the address works now: the agent starts again", new=wanted)
                    return

    def _read(self) -> str:
        try:
            return str(ip_address(self._file.read_text().strip()))
        except OSError, ValueError:
            return ""
