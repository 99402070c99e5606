"""What the dispatcher tells the leader directly."""

from collections.abc import Sequence
from typing import Protocol

from controlplane.pace import Pace
from orb.ids import Millis, NodeName, ServiceKey
from orb.metrics import MetricsReport
from orb.routes import Traffic as Counts


class Listener(Protocol):
    """Receives reports that must not go into the log."""

    @property
    def pace(self) -> Pace:
        """How much slower than usual the cluster is."""
        ...

    def heard(self, node: NodeName, now: Millis) -> None:
        """A node has sent a heartbeat."""
        ...

    def receiving(self, node: NodeName, now: Millis) -> None:
        """The assignments of a node are still on their way."""
        ...

    def measured(self, traffic: Sequence[Counts], now: Millis, node: NodeName) -> None:
        """The proxy of a node has counted these requests since its last report."""
        ...

    def waited(self, services: Sequence[ServiceKey], now: Millis) -> None:
        """Requests wait at a proxy for these services, which have no ready task."""
        ...

    def metered(self, node: NodeName, report: MetricsReport, now: Millis) -> None:
        """A node reports the usage of itself and its tasks."""
        ...

    def waiting(self, service: ServiceKey, amount: float | None, most: int | None) -> None:
        """The amount of work that waits for a service (None if unknown), and the number of replicas
        beyond which more are of no use."""
        ...
