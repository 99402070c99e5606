"""Fits a line to the newest part of a measured series, and estimates its error.

A long window gives a precise line, but a recent change of load only shows in a short one. So the
longest window is used whose line still agrees with its newest samples. (In statistics: Lepski's
method, with windows that double in length.) No parameter depends on the kind of load.
"""

from dataclasses import dataclass
from itertools import islice
from math import sqrt
from typing import Final, NamedTuple

SAMPLES_MAX: Final = 512
"""Samples in the longest window: 17 minutes of requests, 85 minutes of CPU."""
RISES_MIN: Final = 8
"""With fewer samples, a rise cannot be told from a jump."""
SURE: Final = 3.0
"""A deviation of more standard errors than this is not treated as chance."""
_NOISE_MEMORY: Final = 1 / 64
"""The weight of a new sample in the moving average that estimates the noise."""
_JUMP: Final = 9.0
"""A squared difference counts at most as this multiple of the noise, which excludes jumps."""
_SPIKES_WITHIN: Final = 32
"""Spikes that return within so many samples count as noise."""
_SECOND_DIFFERENCE: Final = 6.0
"""The variance of `a - 2 b + c`, if a, b and c have the variance 1; a steady trend cancels out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Line:
    """A line through the samples of a window."""

    value: float
    """The value at the newest sample."""
    slope: float
    """The growth per second."""
    samples: int
    length_s: float
    """The time from the oldest to the newest sample."""
    error: float
    """The standard error of the line in its middle."""
    slope_error: float

    def after(self, seconds: float) -> float:
        """The expected value so many seconds after the newest sample."""
        return self.value + self.slope * seconds

    def margin(self, seconds: float) -> float:
        """The margin of error of `after`."""
        distance = self.slope_error * (self.length_s / 2 + seconds)
        return SURE * sqrt(self.error**2 + distance**2)


class _Sums(NamedTuple):
    """Prefix sums over the samples; the difference of two of them is the sum over a window."""

    samples: int = 0
    at: float = 0.0
    at_squared: float = 0.0
    value: float = 0.0
    product: float = 0.0
    value_squared: float = 0.0


class Trend:
    """The newest samples of one series."""

    def __init__(self) -> None:
        self._began_s = 0.0
        self._samples: list[tuple[float, float]] = []
        self._sums = [_Sums()]
        self._noise = 0.0
        self._line: Line | None = None

    def add(self, at_s: float, value: float, noise: float = 0.0) -> None:
        """Add a sample, later than all before. *noise* is a lower limit of its variance."""
        if len(self._samples) >= 2 * SAMPLES_MAX:
            self._forget_half()
        if not self._samples:
            self._began_s = at_s
        self._append(at_s - self._began_s, value)
        self._noise = max(noise, self._estimated(noise))
        self._line = None

    @property
    def line(self) -> Line | None:
        """The line that fits the newest samples; None without samples."""
        if self._line is None and self._samples:
            self._line = self._longest()
        return self._line

    def lasting(self, value: float, ahead_s: float, spare_s: float) -> float:
        """The constant load, at most *value*, that keeps the backlog within *spare_s* if the load
        stays at *value* for another *ahead_s*. A short excess counts for less."""
        last, newest, count = self._sums[-1], self._samples[-1][0], len(self._samples)
        whole_s, most, size = ahead_s + spare_s, value * ahead_s / (ahead_s + spare_s), 1
        while size < min(count, SAMPLES_MAX) and most < value:
            length = newest - self._samples[-1 - size][0]
            came = length * (last.value - self._sums[-1 - size].value) / size
            most = max(most, (came + value * ahead_s) / (length + whole_s))
            size *= 2
        return min(value, most)

    def _append(self, at: float, value: float) -> None:
        last = self._sums[-1]
        self._samples.append((at, value))
        self._sums.append(
            _Sums(
                last.samples + 1,
                last.at + at,
                last.at_squared + at * at,
                last.value + value,
                last.product + at * value,
                last.value_squared + value * value,
            )
        )

    def _forget_half(self) -> None:
        """Drop the older half and recalculate the sums, so that they stay small and exact."""
        kept = list(islice(self._samples, len(self._samples) - SAMPLES_MAX, None))
        first = kept[0][0]
        self._began_s += first
        self._samples, self._sums = [], [_Sums()]
        for at, value in kept:
            self._append(at - first, value)

    def _estimated(self, least: float) -> float:
        if len(self._samples) < 3:
            return least
        (_, oldest), (_, middle), (_, newest) = self._samples[-3:]
        found = (oldest - 2 * middle + newest) ** 2 / _SECOND_DIFFERENCE
        if not self._noise:
            return least or found  # after a series of zeros, the first load is a jump, not noise
        if self._has_load_gone():
            return least  # the noise of a far higher load would hide all changes for hours
        return self._noise + _NOISE_MEMORY * (min(found, _JUMP * self._noise) - self._noise)

    def _has_load_gone(self) -> bool:
        """Whether the newest samples are below the noise, and not just between two spikes."""
        if any(value * value >= self._noise for _, value in self._samples[-RISES_MIN:]):
            return False
        high = sum(value * value >= self._noise for _, value in self._samples[-_SPIKES_WITHIN:])
        return not 0 < high < RISES_MIN

    def _longest(self) -> Line:
        """The line of the longest window that agrees with its newest samples."""
        count = len(self._samples)
        size = min(2, count)
        best = self._fit(size)
        while size < min(count, SAMPLES_MAX):
            size = min(2 * size, count, SAMPLES_MAX)
            line = self._fit(size)
            if self._agrees(line):
                best = line
            elif size >= RISES_MIN:
                break
        return best

    def _fit(self, size: int) -> Line:
        """The least-squares line through the newest *size* samples."""
        last, first = self._sums[-1], self._sums[-1 - size]
        newest = self._samples[-1][0]
        mean_at, mean = (last.at - first.at) / size, (last.value - first.value) / size
        spread = last.at_squared - first.at_squared - size * mean_at * mean_at
        if size < RISES_MIN or spread <= 0:
            return self._level(size)
        slope = (last.product - first.product - size * mean_at * mean) / spread
        return Line(
            value=mean + slope * (newest - mean_at),
            slope=slope,
            samples=size,
            length_s=newest - self._samples[-size][0],
            error=sqrt(self._noise / size),
            slope_error=sqrt(self._noise / spread),
        )

    def _level(self, size: int) -> Line:
        """A constant line at the average of the window, or at the newest of at most two samples."""
        last, first = self._sums[-1], self._sums[-1 - size]
        return Line(
            value=self._samples[-1][1] if size <= 2 else (last.value - first.value) / size,
            slope=0.0,
            samples=size,
            length_s=0.0,
            error=sqrt(self._noise / max(1, size // 2)),
            slope_error=0.0,
        )

    def _agrees(self, line: Line) -> bool:
        """Whether the window and its newest 1, 2, 4, … samples fit the line, except for chance."""
        last, newest = self._sums[-1], self._samples[-1][0]
        if not self._is_straight(line):
            return False
        size = 1
        while size < line.samples:
            first = self._sums[-1 - size]
            mean_at, mean = (last.at - first.at) / size, (last.value - first.value) / size
            off = mean - line.after(mean_at - newest)
            if off * off > SURE * SURE * self._noise / size:
                return False
            size *= 2
        return True

    def _is_straight(self, line: Line) -> bool:
        """Whether the squared residuals match the noise; after a jump they are much larger."""
        last, first, size = self._sums[-1], self._sums[-1 - line.samples], line.samples
        mean = (last.value - first.value) / size
        squares = last.value_squared - first.value_squared - size * mean * mean
        mean_at = (last.at - first.at) / size
        spread = last.at_squared - first.at_squared - size * mean_at * mean_at
        left = squares - line.slope * line.slope * spread
        return left <= self._noise * (size + SURE * sqrt(2 * size))
