"""The load of a service by one metric: its current value, trend and peaks."""

from collections import deque
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from controlplane.autoscale.trend import Line, Trend

SHORT: Final = 8
"""In lines through so few samples, the margin of error does not count towards a peak."""
START_S: Final = 10.0
"""The assumed start time of a replica until one has been measured, in seconds."""
_TRACE: Final = 1e-6
"""The smallest load that counts as more than zero."""
GAP_S: Final = 60.0
"""A longer gap between two samples interrupts the series."""
INTERVAL_S: Final = 10.0
"""The longest usual time between two samples; the newest one stands for that time."""
SPARE_S: Final = 2.5
"""The backlog, in seconds of work, that replicas may build up before more are added. It keeps small
or short excesses of load from adding replicas."""
PATIENCE: Final = 3.0
"""A small reduction waits this many times longer; peaks are remembered for as long."""
PEAKS_MAX: Final = 100
"""Peaks that are remembered; neighbouring ones are merged."""


class Metric(StrEnum):
    """A metric that can determine the number of replicas."""

    REQUESTS = "requests"
    CPU = "cpu"
    MEMORY = "memory"
    LATENCY = "latency"
    LAG = "lag"


class Load:
    """The sum of one metric over all replicas of a service. Only the leader keeps it, in memory."""

    def __init__(self) -> None:
        self.known_since: float | None = None
        """The start of the series without gaps, in seconds; None after an interruption."""
        self._newest: tuple[float, float] | None = None
        self._trend = Trend()
        self._peaks: deque[tuple[float, float]] = deque()
        """The time until which a load lasted, and the load; in decreasing order of load."""

    def add(self, at_s: float, value: float, noise: float, keep_s: float) -> None:
        """Add a sample, later than all before. *noise* is a lower limit of its variance. Peaks are
        remembered for *keep_s* times PATIENCE."""
        is_late = self._newest is not None and at_s - self._newest[0] > GAP_S
        if self.known_since is None or is_late:
            self.known_since = at_s
        self._newest = (at_s, value)
        self._trend.add(at_s, value, noise)
        line = self._trend.line
        if line is not None:
            sure = line.value - (line.margin(0) if line.samples <= SHORT else 0)
            lasting = max(_TRACE if value else 0.0, self.lasting(sure, START_S))
            self._remember(at_s, lasting, PATIENCE * keep_s)

    @property
    def newest(self) -> tuple[float, float] | None:
        """The time and value of the newest sample."""
        return self._newest

    def interrupt(self) -> None:
        """Mark a missing sample: later ones start a new series."""
        self.known_since = None

    @property
    def line(self) -> Line | None:
        """The trend of the load; None without samples."""
        return self._trend.line

    def lasting(self, value: float, ahead_s: float) -> float:
        """The load to plan for if it stays at *value* for *ahead_s*; short excesses count less."""
        return self._trend.lasting(value, ahead_s, SPARE_S)

    def peak(self, since_s: float) -> float | None:
        """The highest lasting load since then; None if samples are missing in that time."""
        if self.known_since is None or self.known_since > since_s:
            return None
        found = next((value for until, value in self._peaks if until >= since_s), None)
        until, newest = self._peaks[-1]
        return newest if found is None and since_s - until < INTERVAL_S else found

    def _remember(self, at_s: float, value: float, keep_s: float) -> None:
        peaks = self._peaks
        while peaks and peaks[-1][1] <= value:
            peaks.pop()
        if len(peaks) > 1 and at_s - peaks[-2][0] < keep_s / PEAKS_MAX:
            peaks[-1] = (at_s, peaks[-1][1])
        else:
            peaks.append((at_s, value))
        while peaks[0][0] < at_s - keep_s:
            peaks.popleft()


@dataclass(slots=True)
class Workload:
    """All measurements of a service that autoscaling uses."""

    loads: dict[Metric, Load] = field(default_factory=dict)
    start_s: float = START_S
    """The time from the decision to add a replica until it serves, in seconds."""
    least: int | None = None
    """The minimum of replicas at this time, and *most* the maximum; None for the service's own."""
    most: int | None = None
    idle_since_s: float | None = None
    """Since when the service has had no requests; None if it has some or that is unknown."""
    can_wake: bool = True
    """Whether a request at any proxy would start the first replica."""
    useful: int | None = None
    """The number of replicas beyond which more would be idle; None if unknown."""
    p99_ms: int | None = None
    """The 99th percentile of recent response times; None if unknown."""
    backlog: float = 0.0
    """The last known amount of waiting work."""
