"""Hides ports that a container opens for a moment only, as an FTP server does for each file.

Every found port changes the proxies of all nodes. They start a new worker for it, and end the
connections of the oldest one if there are too many. So a container may open a number of ports at
once, as programs do when they start. Beyond that, a port is shown once it has been open for some
time.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from time import monotonic
from typing import Final, Protocol

from agent.runtime.containers.listeners import Listener

AT_ONCE_MAX: Final = 32
"""Ports of a container that are shown as soon as they are open."""
ONE_MORE_SECONDS: Final = 60.0
"""How often one more port is."""
LASTING_SECONDS: Final = 10.0
"""Further ports are shown after this time."""


class Found(Protocol):
    """Finds the ports at which containers listen."""

    def listening(self, pid: int, container: str) -> tuple[int, ...]:
        """The listening ports of the container whose first process is *pid*."""
        ...

    def listeners(self, pid: int, container: str) -> Iterable[Listener]:
        """Its sockets that are not on loopback."""
        ...

    def sees(self, container: str) -> bool:
        """Whether the sockets of the container could be read at the last check."""
        ...

    def forget(self, container: str) -> None:
        """Release the resources for a container."""
        ...


@dataclass(slots=True)
class _Known:
    """The ports of a container at the last check."""

    at: float
    since: dict[int, float] = field(default_factory=dict)
    """Since when each port is open."""
    shown: frozenset[int] = frozenset()
    left: float = AT_ONCE_MAX
    """How many more ports are shown at once."""


class SteadyPorts:
    """Those of the ports that *found* finds which are worth a change of all proxies."""

    def __init__(self, found: Found, now: Callable[[], float] = monotonic) -> None:
        self._found, self._now = found, now
        self._known: dict[str, _Known] = {}

    def listening(self, pid: int, container: str) -> tuple[int, ...]:
        """The ports of the container to show."""
        ports, now = self._found.listening(pid, container), self._now()
        # The agent may have restarted: then other nodes use all these ports already.
        known = self._known.setdefault(container, _Known(now, shown=frozenset(ports)))
        known.left = min(AT_ONCE_MAX, known.left + (now - known.at) / ONE_MORE_SECONDS)
        known.at, known.since = now, {port: known.since.get(port, now) for port in ports}
        shown = known.shown.intersection(ports)
        for port in ports:
            if port in shown:
                continue
            if now - known.since[port] < LASTING_SECONDS:
                if known.left < 1:
                    continue
                known.left -= 1
            shown |= {port}
        known.shown = shown
        return tuple(port for port in ports if port in shown)

    def listeners(self, pid: int, container: str) -> Iterable[Listener]:
        """Its sockets that are not on loopback, also those whose port is not shown yet."""
        return self._found.listeners(pid, container)

    def sees(self, container: str) -> bool:
        """Whether the sockets of the container could be read at the last check."""
        return self._found.sees(container)

    def forget(self, container: str) -> None:
        """Drop an ended container."""
        self._known.pop(container, None)
        self._found.forget(container)
