"""The input of decisions: the replicated state, and data that only the leader has."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest
from operator import sub

from controlplane.autoscale.load import Workload
from controlplane.clock_jumps import ClockJumps
from controlplane.state.tables import SpecKey, State
from orb.ids import Millis, NodeName, ServiceKey, TaskId
from orb.metrics import TaskMetrics


@dataclass(frozen=True, slots=True, kw_only=True)
class Unanswered:
    """Requests to a revision that got no answer from it, and are no errors: see
    `orb.routes.Traffic`."""

    attempts: int = 0
    dropped: int = 0
    hung: int = 0
    dropped_slices: int = 0
    hung_slices: int = 0
    """The numbers of time slices with such requests."""

    def plus(self, other: Unanswered, sign: int = 1) -> Unanswered:
        """The sum; the difference with a *sign* of -1."""
        return Unanswered(
            attempts=self.attempts + sign * other.attempts,
            dropped=self.dropped + sign * other.dropped,
            hung=self.hung + sign * other.hung,
            dropped_slices=self.dropped_slices + sign * other.dropped_slices,
            hung_slices=self.hung_slices + sign * other.hung_slices,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Expired:
    """The gRPC calls to a revision that had no answer at their deadline."""

    latency_ms: tuple[int, ...] = ()
    """Counts like those of `Measured`; empty if there are none."""
    slices: int = field(default=0, compare=False)
    """The number of time slices with such calls."""
    peak: int = field(default=0, compare=False)
    """For a whole step: the most in one time slice."""

    @property
    def calls(self) -> int:
        """Their number."""
        return sum(self.latency_ms)

    def plus(self, other: Expired, sign: int = 1) -> Expired:
        """The sum, without a peak; the difference with a *sign* of -1."""
        pairs = zip_longest(self.latency_ms, other.latency_ms, fillvalue=0)
        counts = tuple(mine + sign * theirs for mine, theirs in pairs)
        slices = self.slices + sign * other.slices
        return Expired(latency_ms=counts if any(counts) else (), slices=slices)

    def taken_from(self, errors: int, latency_ms: Sequence[int]) -> tuple[int, Sequence[int]]:
        """The errors and latencies of the other requests, given those of all."""
        if not self.latency_ms:
            return errors, latency_ms
        return errors - self.calls, tuple(map(sub, latency_ms, self.latency_ms, strict=False))


@dataclass(frozen=True, slots=True, kw_only=True)
class Measured:
    """The request counts of one revision of a service, from all proxies. All revisions have the
    same period, so that they can be compared."""

    requests: int = 0
    errors: int = 0
    latency_ms: tuple[int, ...] = ()
    """Counts by `orb.routes.LATENCY_BOUNDS_MS`; the last one is for everything slower."""
    spread: tuple[int, ...] = field(default=(), compare=False)
    """The number of time slices with errors, and with responses of each latency, if known."""
    peaks: tuple[int, ...] = field(default=(), compare=False)
    """For a whole step: the most errors in one time slice, and the most responses of each latency
    or a higher one."""
    unanswered: Unanswered = Unanswered()
    expired: Expired = Expired()
    """They are among the requests, errors and latencies, but not in `spread` and `peaks`."""
    retried_ms: tuple[int, ...] = ()
    """Further counts of requests that needed several attempts; empty if there are none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Outage:
    """Requests to a service that have reached no task."""

    first: Millis
    """The first of them after a minute without any."""
    since: Millis
    """The first of them after the last answer of a task."""
    last: Millis
    requests: int
    """Their number since that answer."""
    answered_by: int | None = None
    """The revision that gave the answer, if known."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Gain:
    """A better node for a task."""

    node: NodeName
    why: str
    """The reason: `n3 has none of web, n1 has 2`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class View:
    """The input of a decision: the replicated state, and data that only the leader has."""

    state: State
    heard: Mapping[NodeName, Millis] = field(default_factory=dict)
    """The time of each node's last heartbeat, since this server leads."""
    receiving_at: Mapping[NodeName, Millis] = field(default_factory=dict)
    """When a heartbeat of a node last showed that assignments were on their way."""
    arrived_at: Millis = Millis(0)
    """When a slowed leader last heard a ready node for the first time. Until then, silent nodes
    may have waited for their turn."""
    patience: int = 1
    """All waits for nodes are so many times as long: this leader is or was overloaded."""
    reached: Collection[TaskId] = ()
    """The databases on silent nodes to which other nodes have lately connected."""
    leading_since: Millis = Millis(0)
    """The start of this server's leadership. Nodes not heard since then count as heard at that
    time, so a change of leader costs no node its tasks."""
    watching_since: Millis = Millis(0)
    """The same, but short pauses of this server and small jumps of its clock do not advance it."""
    jumps: ClockJumps = field(default_factory=ClockJumps)
    """How the clock has jumped since this server leads."""
    why_data_waits: str = ""
    """Why no task with data that several nodes reach may start after a recovery, if that is so."""
    data_waited_at: Millis = Millis(0)
    """When that was last so."""
    traffic: Mapping[SpecKey, Measured] = field(default_factory=dict)
    """The request counts by service and revision; unmeasured revisions are missing."""
    step_traffic: Mapping[SpecKey, Measured] = field(default_factory=dict)
    """The same since the current step of a rollout was reached, as far as this server has led."""
    left_out_at: Millis = Millis(0)
    """When counts were last left out of these two, because a node had not reported yet."""
    baselines: Mapping[ServiceKey, Measured] = field(default_factory=dict)
    """The last minute in which the good version had a share, if gRPC calls expired in it."""
    used: Collection[SpecKey] = ()
    """The revisions with requests or open connections in the period of *traffic*."""
    outages: Mapping[ServiceKey, Outage] = field(default_factory=dict)
    """The services for which proxies have lately reached no task."""
    gains: Mapping[TaskId, Gain] = field(default_factory=dict)
    """Better placements from the last scheduler pass: at most one task per service, and not of all
    services each time."""
    workloads: Mapping[ServiceKey, Workload] = field(default_factory=dict)
    """The loads of services that autoscale."""
    waiting: Mapping[ServiceKey, Millis] = field(default_factory=dict)
    """Services without a ready task for which requests wait at a proxy, and since when."""
    usage: Mapping[TaskId, TaskMetrics] = field(default_factory=dict)
    """The usage of tasks, as reported in the last 30 s."""
