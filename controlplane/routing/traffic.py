"""Sums the request counts of all proxies by service and revision, over a sliding window.

Also tracks services without a ready task for which requests wait at a proxy. Only the leader keeps
this data.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import accumulate
from operator import sub
from typing import Final

from controlplane.state.tables import SpecKey, State
from controlplane.state.view import Expired, Measured, Unanswered
from orb.ids import Millis, ServiceKey
from orb.routes import BEYOND_MS, LATENCY_BOUNDS_MS, NO_REVISION, Traffic, with_retried

SLICE_MS: Final = 5_000
"""The length of a slice of time in which counts are summed."""
SLICES_MAX: Final = 12
"""Slices in the window, including the current one; older ones are dropped."""
WINDOW_MS: Final = SLICES_MAX * SLICE_MS
REPORT_MS: Final = 2_000
"""How often proxies report their counts; they report nothing if there were no requests."""
ROWS_MAX: Final = 100_000
"""Services and revisions in one slice; more are ignored."""
BUCKETS: Final = len(LATENCY_BOUNDS_MS) + 1

GONE_MS: Final = 3_500
"""Proxies report waiting requests once a second; after this time without a report, none wait."""
SERVICES_MAX: Final = 50_000
"""Services that are remembered; more are ignored."""
_NONE_EXPIRED: Final = Expired()


@dataclass(slots=True)
class _Row:
    requests: int = 0
    errors: int = 0
    latency: list[int] = field(default_factory=lambda: [0] * BUCKETS)
    spread: list[int] = field(default_factory=list)
    """In a sum over slices: in how many there are errors, and responses of each latency."""
    parts: int = 0
    """In a sum over slices: the number of slices that contain this key. The last one removes it."""
    unanswered: Unanswered = field(default_factory=Unanswered)
    expired: Expired = _NONE_EXPIRED
    retried: tuple[int, ...] = ()
    is_used: bool = False
    """In a slice: the revision had requests or open connections."""

    def add(self, requests: int, errors: int, latency: Iterable[int], sign: int = 1) -> None:
        self.requests += sign * requests
        self.errors += sign * errors
        for bucket, count in enumerate(latency):
            self.latency[bucket] += sign * count

    def add_report(self, part: _Row, one: Traffic) -> None:
        """Add a report to this sum and to its current slice *part*."""
        expired = _NONE_EXPIRED
        if any(one.expired_ms):
            expired = Expired(latency_ms=one.expired_ms, slices=1 - part.expired.slices)
        self.spread_by(part, *expired.taken_from(one.errors, one.latency_ms))
        for row in (part, self):
            row.add(one.requests, one.errors, one.latency_ms)
            if expired.latency_ms:
                row.expired = row.expired.plus(expired)
            if one.retried_ms:
                row.retried = tuple(with_retried(one.retried_ms, row.retried))
        if one.attempts or one.hung:
            more = Unanswered(
                attempts=one.attempts,
                dropped=one.dropped,
                hung=one.hung,
                dropped_slices=int(one.dropped > 0 and not part.unanswered.dropped),
                hung_slices=int(one.hung > 0 and not part.unanswered.hung),
            )
            for row in (part, self):
                row.unanswered = row.unanswered.plus(more)

    def spread_by(self, part: _Row, errors: int, latency: Iterable[int]) -> None:
        """Count the errors and latencies that the slice *part* did not have yet."""
        had_errors, had = part.unexpired
        self.spread[0] += errors > 0 and not had_errors
        for bucket, count in enumerate(latency):
            if count and not had[bucket]:
                self.spread[1 + bucket] += 1

    def forget(self, part: _Row) -> None:
        """Remove the slice *part* from the sum."""
        self.add(part.requests, part.errors, part.latency, -1)
        if part.unanswered.attempts or part.unanswered.hung:
            self.unanswered = self.unanswered.plus(part.unanswered, -1)
        if part.expired.latency_ms:
            self.expired = self.expired.plus(part.expired, -1)
        if part.retried:
            self.retried = tuple(map(sub, self.retried, part.retried, strict=True))
        errors, latency = part.unexpired
        for place, count in enumerate((errors, *latency)):
            self.spread[place] -= count > 0

    @property
    def unexpired(self) -> tuple[int, Sequence[int]]:
        """The errors and latencies without those of expired calls."""
        return self.expired.taken_from(self.errors, self.latency)

    @property
    def measured(self) -> Measured:
        """The current counts."""
        return Measured(
            requests=self.requests,
            errors=self.errors,
            latency_ms=tuple(self.latency),
            spread=tuple(self.spread),
            unanswered=self.unanswered,
            expired=self.expired,
            retried_ms=self.retried if any(self.retried) else (),
        )


class Total:
    """The sum for one revision over any number of slices, in constant space."""

    def __init__(self) -> None:
        self._whole = _Row(spread=[0] * (1 + BUCKETS))
        self._part, self._number = _Row(), 0
        self._peaks = (0,) * (1 + BUCKETS)
        self._expired_peak = 0

    def add(self, one: Traffic, now: Millis) -> None:
        """Add what a proxy has counted since its last report."""
        if self._number != now // SLICE_MS:
            self._part, self._number, self._peaks = _Row(), now // SLICE_MS, self._peaks_so_far()
        self._whole.add_report(self._part, one)
        self._expired_peak = max(self._expired_peak, self._part.expired.calls)

    @property
    def measured(self) -> Measured:
        """The current counts."""
        expired = replace(self._whole.expired, peak=self._expired_peak)
        return replace(self._whole.measured, peaks=self._peaks_so_far(), expired=expired)

    def _peaks_so_far(self) -> tuple[int, ...]:
        errors, latency = self._part.unexpired
        slower = reversed([*accumulate(reversed(latency))])
        return tuple(map(max, self._peaks, (errors, *slower), strict=False))


Slice = Mapping[SpecKey, _Row]
"""The counts of one completed slice of time."""


class Window:
    """The sums over all nodes and the last SLICES_MAX slices. Only the leader keeps them."""

    def __init__(self) -> None:
        self._slices: dict[int, dict[SpecKey, _Row]] = {}
        self._sums: dict[SpecKey, _Row] = {}
        self._used: dict[SpecKey, int] = {}
        """In how many slices each revision was used."""
        self._changed: dict[SpecKey, None] = {}
        self._measured: dict[SpecKey, Measured] = {}

    def add(self, traffic: Iterable[Traffic], now: Millis) -> None:
        """Add what a proxy has counted since its last report."""
        rows = self._slices.setdefault(now // SLICE_MS, {})
        for one in traffic:
            key = (one.service, one.revision)
            if key in rows or len(rows) < ROWS_MAX:
                whole = self._sums.setdefault(key, _Row(spread=[0] * (1 + BUCKETS)))
                if key not in rows:
                    rows[key] = _Row()
                    whole.parts += 1
                whole.add_report(rows[key], one)
                if not (rows[key].is_used or one.has_only_dropped):
                    rows[key].is_used = True
                    self._used[key] = self._used.get(key, 0) + 1
                self._changed[key] = None

    def sums(self, now: Millis) -> Mapping[SpecKey, Measured]:
        """The counts in the window."""
        newest = now // SLICE_MS
        # Slices far in the future are from before the clock was set back.
        kept = range(newest - SLICES_MAX + 1, newest + SLICES_MAX)
        for number in [each for each in self._slices if each not in kept]:
            self._forget(self._slices.pop(number))
        for key in self._changed:
            whole = self._sums.get(key)
            if whole is not None and (whole.requests or whole.unanswered != Unanswered()):
                self._measured[key] = whole.measured
            else:
                self._measured.pop(key, None)
        self._changed.clear()
        return self._measured

    @property
    def used(self) -> Collection[SpecKey]:
        """The revisions with requests or open connections in the window."""
        return self._used.keys()

    def slices_before(self, now: Millis, count: int) -> list[Slice]:
        """The last *count* completed slices, which no longer change."""
        numbers = range(now // SLICE_MS - count, now // SLICE_MS)
        return [dict(self._slices.get(number, {})) for number in numbers]

    def length_ms(self, now: Millis) -> int:
        """The time that `sums` covers: since the start of the oldest slice, or at least that of one
        report."""
        return max(REPORT_MS, now - min(self._slices, default=now // SLICE_MS) * SLICE_MS)

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        for table in (self._slices, self._sums, self._used, self._changed, self._measured):
            table.clear()

    def _forget(self, rows: Mapping[SpecKey, _Row]) -> None:
        for key, row in rows.items():
            whole = self._sums[key]
            whole.forget(row)
            whole.parts -= 1
            if not whole.parts:
                del self._sums[key]
            if row.is_used:
                self._used[key] -= 1
                if not self._used[key]:
                    del self._used[key]
            self._changed[key] = None


def counted_revisions(state: State, service: ServiceKey) -> tuple[int, ...]:
    """The revisions under which requests to a service are counted; none if it is unknown."""
    revisions = state.revisions_of_service.get(service, ())
    return (NO_REVISION, *revisions) if service in state.services else tuple(revisions)


def by_service(slices: Iterable[Slice]) -> Mapping[ServiceKey, Measured]:
    """The sums over slices and revisions, with the times of retried requests."""
    sums: dict[ServiceKey, _Row] = {}
    for rows in slices:
        for (service, _), row in rows.items():
            waited = with_retried(row.latency, row.retried)
            sums.setdefault(service, _Row()).add(row.requests, row.errors, waited)
    return {service: row.measured for service, row in sums.items()}


def together(
    measured: Mapping[SpecKey, Measured], service: ServiceKey, revisions: Iterable[int]
) -> Measured:
    """The sum over all revisions of a service, with the times of retried requests."""
    row = _Row()
    for revision in revisions:
        one = measured.get((service, revision))
        if one is not None:
            row.add(one.requests, one.errors, with_retried(one.latency_ms, one.retried_ms))
    return Measured(requests=row.requests, errors=row.errors, latency_ms=tuple(row.latency))


def percentile(counts: Iterable[int], share: float) -> int | None:
    """The response time in milliseconds that this *share* of the requests did not exceed: the bound
    of its bucket, or BEYOND_MS after the last one. None without requests."""
    found = list(counts)
    total = sum(found)
    seen = 0
    for bound, count in zip(LATENCY_BOUNDS_MS, found, strict=False):
        seen += count
        if total and seen >= share * total:
            return bound
    return BEYOND_MS if total else None


class Waiting:
    """Services for which requests wait, and since when."""

    def __init__(self) -> None:
        self._since: dict[ServiceKey, Millis] = {}
        self._heard: dict[ServiceKey, Millis] = {}

    def heard(self, services: Iterable[ServiceKey], now: Millis) -> bool:
        """Record services for which requests wait. Returns whether one of them is new."""
        known = self.known(now)
        is_new = False
        for service in services:
            if service not in known and len(known) >= SERVICES_MAX:
                continue
            is_new |= service not in known
            self._since.setdefault(service, now)
            self._heard[service] = now
        return is_new

    def known(self, now: Millis) -> Mapping[ServiceKey, Millis]:
        """The services, each with the time since which requests wait."""
        # A time in the future is from before the clock was set back.
        gone = [key for key, at in self._heard.items() if not 0 <= now - at < GONE_MS]
        for service in gone:
            del self._heard[service], self._since[service]
        return self._since

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        self._since.clear()
        self._heard.clear()
