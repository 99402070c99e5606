"""Compares the error rates and response times of a new revision with the old one's."""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from math import exp, lgamma, log, log1p
from typing import Final

from controlplane.state.former_revisions import good_revisions, in_last_done, last_done
from controlplane.state.shares import is_in_steps, steps_of, weight_of
from controlplane.state.tables import Service, SpecKey, State
from controlplane.state.view import Measured, View
from orb.routes import LATENCY_BOUNDS_MS
from orb.traffic import WHOLE, Gate

SURE: Final = 1e-4
"""The significance level for a worse revision. The test is repeated, so equal revisions above the
limit fail more often than that: the longer a step lasts, and far more if errors come in bursts."""
DOUBTFUL: Final = 0.02
"""The level for a doubt: a step is observed until the difference disappears or is certain."""
SLICES_MIN: Final = 3
"""Problems in fewer slices of time count as a single incident, such as a machine that stood still
for a second and delayed all its requests."""
SEVERE: Final = 0.2
"""With this share of bad requests, a single incident is enough."""
BAD_MIN: Final = 5
"""Fewer bad requests are never significant."""
TAIL_PRECISION: Final = 1e-6
"""A sum ends when its next term is smaller than this share of it."""
SLOW_SHARE: Final = 0.01
"""The share of requests that may be slower than the p99 of the gate."""
STEP_FACTOR: Final = 1.5
"""The bad requests of a whole step count only if they are this many times as frequent as with the
old revision, or without one as the limit. In hours, even a slower machine becomes significant."""
UNANSWERED_FACTOR: Final = 5
"""Unanswered requests count only if they are this many times as frequent as with the old revision.
They may be normal, like long polls, and these can all begin at one moment."""
_NOTHING: Final = Measured()


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The result of the comparison."""

    worse: str = ""
    """How the new revision is worse; empty without a significant difference."""
    is_doubtful: bool = False
    """Whether it seems worse, and more requests are needed to decide."""
    basis: str = "by health"
    """The data on which the verdict is based."""
    lacks_requests: bool = False
    """Whether the new revision had fewer requests than the gate needs."""


def judge_view(view: View, service: Service) -> Verdict:
    """Judge the last minute, which shows a sudden change, and the whole step if it has more
    requests."""
    good = _to_compare_with(view.state, service)
    is_added = in_last_done(view.state, service) is None
    baseline = None if is_added else view.baselines.get(service.key, _NOTHING)
    lately = judge(service, view.traffic, good, baseline)
    both = (_new(service, traffic) for traffic in (view.step_traffic, view.traffic))
    in_step, in_window = (_begun(one) + one.unanswered.dropped for one in both)
    if lately.worse or in_step <= in_window:
        return lately
    whole = judge(service, view.step_traffic, good, baseline)
    is_doubtful = whole.is_doubtful or (lately.is_doubtful and not whole.worse)
    return replace(whole, is_doubtful=is_doubtful)


def _to_compare_with(state: State, service: Service) -> Collection[int]:
    """The good older revisions; all others if no release of the app has been done yet."""
    app = state.apps.get(service.key.owner)
    if app is None or last_done(state, app.key, app.release) is not None:
        return good_revisions(state, service)
    return [one for one in state.revisions_of_service[service.key] if one != service.revision]


def judge(
    service: Service,
    traffic: Mapping[SpecKey, Measured],
    good: Collection[int],
    baseline: Measured | None = _NOTHING,
) -> Verdict:
    """Compare the newest revision of a service with the *good* older ones in the same period.

    If an old revision also gets requests, the new one must exceed the limit of the gate *and* be
    significantly worse: a failed database slows down both. Otherwise only the limit counts.
    Expired calls are then compared with the *baseline*, the last minute of the old revision. It is
    None for a service that the release adds.
    """
    rollout = service.spec.rollout
    if rollout is None or (rollout.gate.errors is None and rollout.gate.p99_ms is None):
        return Verdict()
    gate, new, old = rollout.gate, _new(service, traffic), _old(service, traffic, good)
    usual = None if baseline is None else _usual(service, old, baseline)
    # In a slow step the new revision may have enough requests first. The test allows for few.
    is_shared_step = bool(new.peaks) and weight_of(service) < WHOLE
    is_few = new.requests < max(1, gate.min_requests)
    hints: list[Finding] = []
    if is_few:
        hints += _ended(gate, new, old, usual)
        hints += _unanswered(service, replace(gate, min_requests=1), new, old)
    if old.requests < max(1, gate.min_requests) and not is_shared_step:
        old = Measured()
    found = _unanswered(service, gate, new, old)
    if is_few:
        few = f"{new.requests} of the {gate.min_requests} requests that the gate needs"
        basis = f"by health checks only: there were {few}"
    else:
        found = _ended(gate, new, old, usual) + found
        beside = f"{old.requests} of the old one" if old.requests else "none of the old one"
        basis = f"by {new.requests} requests beside {beside}"
    looks_bad = any(odds < DOUBTFUL for odds, _ in hints)
    return Verdict(
        worse=next((what for odds, what in found if odds < SURE), ""),
        is_doubtful=looks_bad or any(SURE <= odds < DOUBTFUL for odds, _ in found),
        basis=basis,
        lacks_requests=is_few,
    )


def _new(service: Service, traffic: Mapping[SpecKey, Measured]) -> Measured:
    return traffic.get((service.key, service.revision), _NOTHING)


def _begun(seen: Measured) -> int:
    return seen.requests + seen.unanswered.hung


def _old(service: Service, traffic: Mapping[SpecKey, Measured], good: Collection[int]) -> Measured:
    parts = [traffic.get((service.key, revision), _NOTHING) for revision in good]
    return parts[0] if len(parts) == 1 else _sum(parts)


def _sum(parts: Iterable[Measured]) -> Measured:
    whole = Measured()
    for part in parts:
        wide = max(len(whole.latency_ms), len(part.latency_ms))
        counts = zip(_padded(whole, wide), _padded(part, wide), strict=True)
        whole = Measured(
            requests=whole.requests + part.requests,
            errors=whole.errors + part.errors,
            latency_ms=tuple(one + other for one, other in counts),
            unanswered=whole.unanswered.plus(part.unanswered),
            expired=whole.expired.plus(part.expired),
        )
    return whole


def _unexpired(seen: Measured) -> Measured:
    """The counts in which expired calls are neither errors nor slow."""
    errors, latency_ms = seen.expired.taken_from(seen.errors, seen.latency_ms)
    return replace(seen, errors=errors, latency_ms=tuple(latency_ms))


def _padded(seen: Measured, wide: int) -> tuple[int, ...]:
    return seen.latency_ms + (0,) * (wide - len(seen.latency_ms))


Finding = tuple[float, str]
"""The probability of such a difference between equal revisions, and its description."""


def _ended(gate: Gate, new: Measured, old: Measured, usual: Measured | None) -> list[Finding]:
    """The findings about failed and slow answers, and about expired calls. *usual* is None for a
    new service: its expired calls count only if all expire, because they may be long polls."""
    mine, theirs = _unexpired(new), _unexpired(old)
    found = [*_errors(gate, mine, theirs), *_slowness(gate, mine, theirs)]
    if usual is not None or new.expired.calls == new.requests:
        found += _expired(gate, new, usual or _NOTHING)
    return found


def _unanswered(service: Service, gate: Gate, new: Measured, old: Measured) -> list[Finding]:
    """The findings about dropped and hung requests during steps."""
    if not (new.unanswered.dropped or new.unanswered.hung) or not is_in_steps(service):
        return []
    weight = weight_of(service)
    # A whole step at 100 % has only the last seconds of the old revision, and these may lie
    # between two waves of long polls.
    least = SEVERE if new.peaks and weight == WHOLE else 0.0
    return [*_dropped(gate, new, old, least), *_hung(gate, new, old, weight, least)]


def _errors(gate: Gate, new: Measured, old: Measured) -> Iterator[Finding]:
    if gate.errors is None:
        return
    mine, theirs = Sample(new.errors, new.requests), Sample(old.errors, old.requests)
    if mine.share <= gate.errors:
        return
    beside = f", of the old version {_percent(theirs)}" if old.requests else ""
    limit = f"{100 * gate.errors:g} % are allowed"
    what = f"{_percent(mine)} of {new.requests} requests failed{beside}; {limit}"
    if not new.peaks or _counts_in_step(mine, theirs, gate.errors, new.peaks[:1]):
        yield _persistent(odds(mine, theirs, gate.errors), mine, new.spread[:1]), what


def _slowness(gate: Gate, new: Measured, old: Measured) -> Iterator[Finding]:
    if gate.p99_ms is None:
        return
    mine, theirs = _slower(new, gate.p99_ms), _slower(old, gate.p99_ms)
    if mine.share <= SLOW_SHARE:
        return
    beside = f", of the old version {_percent(theirs)}" if theirs.total else ""
    what = (
        f"{_percent(mine)} of {mine.total} requests took longer than {gate.p99_ms} ms{beside}; "
        f"{100 * SLOW_SHARE:g} % may"
    )
    first = 1 + _first_slower(gate.p99_ms)
    if not new.peaks or _counts_in_step(mine, theirs, SLOW_SHARE, new.peaks[first:]):
        yield _persistent(odds(mine, theirs, SLOW_SHARE), mine, new.spread[first:]), what


def _usual(service: Service, old: Measured, baseline: Measured) -> Measured:
    """The counts that show how many calls are meant to expire; empty if only the limit counts. At
    100 % those of the old revision shrink to the calls that were open last."""
    if old.requests and weight_of(service) < WHOLE:
        return old
    known = [one for one in (baseline, old) if one.expired.calls] or [_NOTHING]
    # The share of the old revision also grows when it ends: its polls outlast its other calls.
    if steps_of(service) or old.expired.calls <= baseline.expired.calls:
        return known[0]
    # Both revisions serve side by side for a while, and a failed database makes both hang.
    return max(known, key=lambda one: Sample(one.expired.calls, one.requests).share)


def _expired(gate: Gate, new: Measured, old: Measured) -> Iterator[Finding]:
    """Expired calls have the limits of errors and of slow requests. They are compared for each
    other call: a share above 20 % cannot grow five times."""
    limits = [] if gate.errors is None else [(gate.errors, 0, "")]
    if gate.p99_ms is not None:
        limits.append((SLOW_SHARE, _first_slower(gate.p99_ms), f" of more than {gate.p99_ms} ms"))
    for allowed, first, how_long in limits:
        mine, theirs = (Sample(sum(x.expired.latency_ms[first:]), x.requests) for x in (new, old))
        usual = UNANSWERED_FACTOR * theirs.bad * (mine.total - mine.bad)
        if theirs.bad and mine.bad * (theirs.total - theirs.bad) <= usual:
            continue
        beside = f", of the old version {_percent(theirs)}" if theirs.total else ""
        what = (
            f"{_percent(mine)} of {mine.total} calls had no answer at their deadline{how_long}"
            f"{beside}; {100 * allowed:g} % are allowed"
        )
        if not new.peaks or _counts_in_step(mine, theirs, allowed, [new.expired.peak]):
            yield _persistent(odds(mine, theirs, allowed), mine, [new.expired.slices]), what


def _dropped(gate: Gate, new: Measured, old: Measured, least: float) -> Iterator[Finding]:
    mine, theirs = (Sample(one.unanswered.dropped, one.unanswered.attempts) for one in (new, old))
    if gate.errors is not None and _stands_out(gate, mine, theirs, least):
        what = (
            f"{_percent(mine)} of {mine.total} requests were closed without an answer, of the old "
            f"version {_percent(theirs)}; {100 * gate.errors:g} % are allowed"
        )
        yield _lasting(odds(mine, theirs, gate.errors), new, new.unanswered.dropped_slices), what


def _hung(gate: Gate, new: Measured, old: Measured, weight: int, least: float) -> Iterator[Finding]:
    """Those of the old revision count again when they end: they may have begun before anybody
    looked. They are also compared by *weight*: with sticky sessions the new revision has only new
    visitors, each of whom may open a request that waits for events."""
    mine = Sample(new.unanswered.hung, _begun(new))
    theirs = Sample(old.unanswered.hung + _slower(old, LATENCY_BOUNDS_MS[-1]).bad, _begun(old))
    is_limited = gate.p99_ms is not None and gate.p99_ms <= LATENCY_BOUNDS_MS[-1]
    is_more = (
        weight == WHOLE or mine.bad * (WHOLE - weight) > UNANSWERED_FACTOR * theirs.bad * weight
    )
    if is_limited and is_more and _stands_out(gate, mine, theirs, least):
        what = (
            f"{_percent(mine)} of {mine.total} requests had no answer after "
            f"{LATENCY_BOUNDS_MS[-1] // 1000} s, of the old version {_percent(theirs)}; "
            f"{100 * SLOW_SHARE:g} % may take longer than {gate.p99_ms} ms"
        )
        yield _lasting(odds(mine, theirs, SLOW_SHARE), new, new.unanswered.hung_slices), what


def _stands_out(gate: Gate, new: Sample, old: Sample, least: float) -> bool:
    """Whether both revisions had enough requests, and the new one far more unanswered ones, and
    more than the share *least*."""
    is_enough = min(new.total, old.total) >= max(1, gate.min_requests)
    return is_enough and new.share > max(least, UNANSWERED_FACTOR * old.share)


def _lasting(found: float, new: Measured, slices: int) -> float:
    """The probability, but for a short incident of any size at most a doubt, and only in its
    minute: the counts of a whole step have `peaks`."""
    if slices >= SLICES_MIN:
        return found
    return 1.0 if new.peaks else max(found, SURE)


def _counts_in_step(new: Sample, old: Sample, allowed: float, peaks: Sequence[int]) -> bool:
    """Whether the bad requests of a whole step are clearly more, and not from a single incident."""
    usual = old.share if old.total else allowed
    return new.share > STEP_FACTOR * usual and not _is_past_incident(new, peaks)


def _is_past_incident(new: Sample, peaks: Sequence[int]) -> bool:
    """Whether the bad requests of a whole step are mostly from a single incident. That was judged
    in its minute, and a few stray ones in other slices must not make it look persistent."""
    return bool(peaks) and new.bad < SLICES_MIN * peaks[0] and new.share < SEVERE


def _persistent(found: float, new: Sample, spread: Sequence[int]) -> float:
    """The probability, but at most a doubt for a short incident."""
    is_brief = bool(spread) and max(spread) < SLICES_MIN and new.share < SEVERE
    return max(found, SURE) if is_brief else found


def _slower(seen: Measured, limit_ms: int) -> Sample:
    """The requests that are certainly slower than the limit."""
    return Sample(sum(seen.latency_ms[_first_slower(limit_ms) :]), sum(seen.latency_ms))


def _first_slower(limit_ms: int) -> int:
    """The first bucket above the limit, which is rounded up to a bucket bound."""
    return bisect_left(LATENCY_BOUNDS_MS, limit_ms) + 1


@dataclass(frozen=True, slots=True)
class Sample:
    """The number of bad requests in a total."""

    bad: int
    total: int

    @property
    def share(self) -> float:
        """The share of bad requests, from 0 to 1."""
        return self.bad / self.total if self.total else 0.0


def odds(new: Sample, old: Sample, allowed: float) -> float:
    """The probability of such a difference between equal revisions; 1 if *new* is within the limit
    or not worse than *old*, if there is one.

    With equal revisions, each bad request belongs to the new one with the probability of any
    request. This test is exact; an approximation by standard deviations would not be, for small
    numbers of errors.
    """
    if new.bad < BAD_MIN or new.share <= allowed:
        return 1.0
    if not old.total:
        return _at_least(new.bad, new.total, allowed)
    return _at_least(new.bad, new.bad + old.bad, new.total / (new.total + old.total))


def _at_least(hits: int, tries: int, chance: float) -> float:
    """The probability of at least that many hits (the tail of a binomial distribution)."""
    if hits <= tries * chance or chance >= 1:
        return 1.0
    if not chance:
        return 0.0
    ways = lgamma(tries + 1) - lgamma(hits + 1) - lgamma(tries - hits + 1)
    term = exp(ways + hits * log(chance) + (tries - hits) * log1p(-chance))
    whole = 0.0
    while hits <= tries and term > whole * TAIL_PRECISION:
        whole += term
        term *= (tries - hits) / (hits + 1) * chance / (1 - chance)
        hits += 1
    return min(1.0, whole)


def _percent(sample: Sample) -> str:
    """With one decimal; below 1 % with two significant digits."""
    percent = 100 * sample.share
    rounded = round(percent, 1) if percent >= 1 else float(f"{percent:.2g}")
    return f"{rounded:g} %"
