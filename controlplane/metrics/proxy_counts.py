"""The request rate of a service at one proxy, which reports nothing while it has no requests."""

from dataclasses import dataclass
from typing import Final

from controlplane.routing.traffic import REPORT_MS
from orb.ids import Millis

BUSY: Final = 2.5
"""From so many requests per second, a period without any is less likely than a late report."""


@dataclass(slots=True)
class ProxyCount:
    """The last report of a node's proxy about a service."""

    at: Millis
    arrived: float = 0.0
    """Requests per second."""
    under_way: int = 0

    def rate(self, now: Millis) -> float:
        """Requests per second now. Rare ones would count several times if their report lasted."""
        is_next_expected = self.arrived >= BUSY or self.under_way
        return self.arrived if is_next_expected or now - self.at < REPORT_MS else 0.0
