"""Leaves the port of the tunnel to another program that has it, such as the VPN of this machine.

Such a program closes the port for a moment when it restarts, and could not start again if the agent
took the port meanwhile. After a reboot the agent may start first, so it keeps the failure in a
file.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from agent.mesh.commands import MeshFailure
from orb.clock import Clock

AGAIN_SECONDS: Final = 300.0
"""The interval of attempts to get a port that another program has."""
FILE: Final = "port-taken"
TAKEN: Final = "Address already in use"
"""What `wg` and `ip` write if another program has the port."""


class PortTaken(MeshFailure):
    """Another program has the port."""


@contextmanager
def taking(port: int) -> Iterator[None]:
    """Run commands that open the port. Raises PortTaken if they fail because it is in use."""
    try:
        yield
    except MeshFailure as failure:
        if TAKEN not in str(failure):
            raise
        why = f"another program, perhaps another WireGuard, uses UDP port {port}"
        remedy = "give it another port; this node joins within 5 minutes"
        raise PortTaken(f"{why}: {remedy}") from failure


class Port:
    """The port of this machine."""

    def __init__(self, clock: Clock, folder: Path) -> None:
        self._clock = clock
        self._file = folder / FILE
        self._taken: PortTaken | None = None
        """The last failure, if it was that."""
        self._asked_at = clock.monotonic()
        with suppress(OSError, ValueError):
            if why := self._file.read_text():
                self._taken = PortTaken(why)

    async def use(self, configure: Callable[[], Awaitable[None]]) -> None:
        """Run *configure*, which needs the port. Raises MeshFailure."""
        now = self._clock.monotonic()
        if self._taken and now - self._asked_at < AGAIN_SECONDS:
            raise self._taken
        self._taken, self._asked_at = None, now
        try:
            await configure()
        except PortTaken as failure:
            self._taken = failure
            with suppress(OSError):
                self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                self._file.write_text(str(failure))
            raise
        with suppress(OSError):
            self._file.unlink()
