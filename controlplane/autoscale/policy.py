"""Decides how many replicas a service needs.

Each metric has a target per replica. Replicas are added when the load exceeds the target by more
than a tenth, or certainly will by the time a new replica is ready: at once for a large excess,
later for a small one, so that a short excess has no effect. Replicas are removed when fewer have
been enough, at the target itself, for the time that the service specifies. Both decisions use the
same smoothed load.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import ceil
from typing import Final

from controlplane.autoscale.load import GAP_S, PATIENCE, Load, Metric
from controlplane.autoscale.trend import Line

TOLERANCE: Final = 0.1
"""The share by which a replica may exceed its target for a while."""
AHEAD_S: Final = 120.0
"""When replicas are added, a steady rise within this time is included, in seconds."""
_ROUNDING: Final = 1e-9


@dataclass(frozen=True, slots=True, kw_only=True)
class Demand:
    """A metric and its target for one replica."""

    metric: Metric
    load: Load | None
    """The measured load; None if there are no measurements."""
    target: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """The input of a decision, except the loads."""

    replicas: int
    """The desired number of replicas now."""
    least: int
    most: int
    now_s: float
    changed_s: float
    """When that number last changed."""
    down_after_s: float
    start_s: float
    """The time from the decision to add a replica until it serves."""
    absent: tuple[int, ...] = ()
    """The numbers of the replicas that cannot run, in order. They take no load."""
    down: tuple[int, ...] = ()
    """The numbers of those that do not serve now, in order. Others stay for them, but none is
    added."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Decision:
    """The new number of replicas and its reason. The load may ask for more than is allowed."""

    replicas: int
    metric: Metric | None = None
    """The metric that requires this number; None if the limits do."""
    amount: float = 0.0
    """The load of all replicas together."""
    expected: float = 0.0
    """The predicted load, if the decision is based on it."""
    target: float = 0.0


def decide(demands: Sequence[Demand], situation: Situation) -> Decision | None:
    """The new number of replicas; None to keep the current one. The highest demand decides."""
    now = situation.replicas
    more = _grown(demands, replace(situation, replicas=now - len(situation.absent)))
    wish = more or _shrunk(demands, situation)
    wanted = now if wish is None else _with_absent(wish.replicas, situation.absent)
    if wish is not None and not more:
        needed = max(wish.replicas, min(1, situation.least))
        serving = min(needed, now - len(situation.down))
        wanted = min(now, max(wanted, _with_absent(serving, situation.down)))
    bounded = min(situation.most, max(situation.least, wanted))
    if bounded == now or 0 < bounded < min(now, _with_absent(1, situation.down)):
        return None  # not even a limit removes the last replica that serves
    return Decision(replicas=bounded) if wish is None else replace(wish, replicas=bounded)


def _with_absent(count: int, absent: Sequence[int]) -> int:
    """The lowest number of replicas of which *count* can run."""
    for number in absent:
        count += number <= count
    return count


def _grown(demands: Sequence[Demand], situation: Situation) -> Decision | None:
    wishes = [wish for each in demands if (wish := _more(each, situation)) is not None]
    return max(wishes, key=lambda wish: wish.replicas, default=None)


def _more(demand: Demand, situation: Situation) -> Decision | None:
    """More replicas, if the present ones are certainly too few, now or when new ones are ready."""
    line, start_s = _line(demand), situation.start_s
    if demand.load is None or demand.load.newest is None or line is None:
        return None
    if situation.now_s - demand.load.newest[0] > GAP_S:
        return None
    limit = demand.target * (1 + TOLERANCE)
    ahead_s = start_s + min(AHEAD_S, line.length_s / 2)
    now, soon, later = (line.after(at) - line.margin(at) for at in (0, start_s, ahead_s))
    if demand.load.lasting(max(now, soon), start_s) <= limit * situation.replicas:
        return None
    amount = max(line.value, soon, later)
    step = ceil(situation.replicas * (1 + TOLERANCE) - _ROUNDING)
    count = max(situation.replicas + 1, step, ceil(amount / limit - _ROUNDING))
    return Decision(
        replicas=count,
        metric=demand.metric,
        amount=line.value,
        expected=amount if amount > limit * (count - 1) and amount > line.value else 0.0,
        target=demand.target,
    )


def _shrunk(demands: Sequence[Demand], situation: Situation) -> Decision | None:
    """Fewer replicas, if fewer have been enough by every metric for long enough. A reduction by
    less than a tenth waits longer, so that small variations of the load have no effect."""
    replicas, since = situation.replicas, situation.now_s - situation.down_after_s
    if replicas <= situation.least or situation.changed_s > since:
        return None
    fewer = _most(demands, since)
    if fewer is None or fewer.replicas >= replicas:
        return None
    if fewer.replicas <= replicas * (1 - TOLERANCE) + _ROUNDING:
        return fewer
    fewer = _most(demands, situation.now_s - PATIENCE * situation.down_after_s)
    return fewer if fewer is not None and fewer.replicas < replicas else None


def _most(demands: Sequence[Demand], since_s: float) -> Decision | None:
    """The number of replicas that was enough by every metric; None if one metric is unknown."""
    wishes = [_enough(each, since_s) for each in demands]
    known = [wish for wish in wishes if wish is not None]
    if len(known) < len(wishes):
        return None
    return max(known, key=lambda wish: wish.replicas, default=None)


def _enough(demand: Demand, since_s: float) -> Decision | None:
    """The number of replicas that the metric has needed since then, and needs now."""
    line, peak = _line(demand), None if demand.load is None else demand.load.peak(since_s)
    if line is None or peak is None:
        return None
    may_be = (line.value + line.margin(0)) / (1 + TOLERANCE)
    amount = max(peak, may_be) if peak else 0.0
    count = ceil(amount / demand.target - _ROUNDING)
    return Decision(replicas=count, metric=demand.metric, amount=amount, target=demand.target)


def _line(demand: Demand) -> Line | None:
    return None if demand.load is None else demand.load.line
