"""A proxy that only stores its layout, for tests and simulated nodes."""

from collections.abc import Callable, Collection, Iterable, Mapping

from agent.network.base import Answering, Progress, ProxyFailure, RejectedCertificate
from agent.network.layout import Layout, Place
from agent.network.route_table import Table
from orb.ids import Millis, TaskId
from orb.routes import Trouble


class FakeProxy:
    """Applies every layout at once; *under_way* sets which tasks are busy."""

    def __init__(self, found: str = "fake 1") -> None:
        self.found = found
        self.layout: Layout | None = None
        """The applied layout; None before the first one."""
        self.puts = 0
        self.taken: dict[Place, str] = {}
        self.under_way: dict[TaskId, int] = {}
        self.can_hold = True
        self.answering = Answering()
        self.failure = ""
        """If set, calls fail with this message."""
        self.why_down = ""
        self.overloads = tuple[Trouble, ...]()
        self.ended = False
        self.showed: dict[str, str] = {}
        """The digest of the certificate that each host used in the last run."""
        self._had: frozenset[TaskId] = frozenset()

    async def find(self) -> str:
        """The proxy that the test has set."""
        return self.found

    async def run(self) -> None:
        """Do nothing."""

    def refused(self, places: Iterable[Place]) -> Mapping[Place, str]:
        """The places that the test has marked as taken."""
        return {place: self.taken[place] for place in places if place in self.taken}

    def shown(self) -> Mapping[str, str]:
        """The digests that the test has set."""
        return self.showed

    def spoken(self) -> frozenset[str]:
        """None."""
        return frozenset()

    async def put(self, layout: Layout) -> None:
        """Store the layout."""
        self._check()
        self._had |= layout.tasks
        self.layout = layout
        self.puts += 1

    async def busy(self) -> Mapping[TaskId, int]:
        """The tasks that were in a layout, get no new requests, and are marked as busy."""
        self._check()
        out = self._had - (self.layout.tasks if self.layout else frozenset())
        busy = {task: self.under_way[task] for task in sorted(out) if self.under_way.get(task)}
        self._had -= out - frozenset(busy)
        return busy

    async def sessions(self) -> Mapping[tuple[str, str], int]:
        """None."""
        return {}

    async def progress(self, backends: Collection[str]) -> Progress:  # noqa: ARG002 - part of the interface
        """No requests."""
        return Progress(0, {}, ())

    async def avoid_reuse(self, backends: Collection[str]) -> None:
        """It has no connections."""

    async def end(self) -> None:
        """Mark the proxy as ended."""
        self.ended = True
        self.layout = None

    def _check(self) -> None:
        if self.failure:
            raise ProxyFailure(self.failure)


class FakeCertificates:
    """Certificates that arrive when the test says so."""

    def __init__(self, *here: str) -> None:
        self.changed: Callable[[], None] = lambda: None
        self.here = frozenset(here)
        self.not_elliptic = frozenset[str]()
        self.bad: dict[str, str] = {}
        self.wanted = frozenset[str]()
        self.shown = frozenset[str]()

    def want(self, digests: frozenset[str]) -> None:
        """Store the wanted certificates."""
        self.wanted = digests

    def trusted_for(self, now: Millis) -> Mapping[str, tuple[str, ...]]:  # noqa: ARG002 - part of the interface
        """No names are known."""
        return {}

    def come(self, digest: str) -> None:
        """Let a certificate arrive."""
        self.here |= {digest}
        self.changed()

    def drop_rejected(self, failure: ProxyFailure) -> None:
        """Make the certificate unusable that the failure names."""
        if isinstance(failure, RejectedCertificate):
            self.here -= {failure.digest}
            self.bad[failure.digest] = str(failure)
            self.changed()

    def sweep(self, shown: frozenset[str]) -> None:
        """Store the certificates to keep."""
        self.shown = shown

    async def run(self) -> None:
        """Do nothing."""


class FakeServices:
    """Services that have addresses of *network*, and no names."""

    def __init__(self, network: str = "") -> None:
        self.network = network
        self.reach = network
        self.trouble = ""
        self.shift = 0
        self.has_containers = False
        self.wanted = ""
        self.table: Table | None = None

    async def have(self, network: str) -> None:
        """Store the network."""
        self.wanted = network

    def know(self, table: Table) -> None:
        """Store the services."""
        self.table = table

    async def run(self) -> None:
        """Do nothing."""
