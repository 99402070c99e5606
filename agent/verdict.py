"""Decides on a task's health: ready for traffic, alive, or given up. Pure.

Until the first success a task is probed often, so that it is ready soon. But only one failure in
each interval counts, and none within the start period, so that no task is given up sooner than
Compose specifies.
"""

from dataclasses import dataclass, replace
from typing import Final

from orb.ids import Millis
from orb.spec import Healthcheck, TaskSpec
from orb.work import first_tcp_port

QUICK_FIRST_MS: Final = 100
"""The wait after the first probe; it doubles up to the check's start interval."""
QUICK_DOUBLINGS_MAX: Final = 16
"""After this many probes the wait is the start interval in any case."""
UNTIL_FIRST_SUCCESS_MS: Final = Millis(2**53)
"""A start period that ends only with the first success."""
IMPLICIT_INTERVAL_MS: Final = Millis(10_000)
IMPLICIT_TIMEOUT_MS: Final = Millis(5_000)
IMPLICIT_START_INTERVAL_MS: Final = Millis(1_000)
ASSUMED: Final = "assumed"
"""Marks a connect to a port that only the image names: the program may use another one, or none."""
ASSUMED_WITHIN_MS: Final = Millis(60_000)
"""A task is ready after this time even if nothing listens at an assumed port."""

SETTLED_MS: Final = Millis(60_000)
"""A task of this age is no longer given up because of a check that nobody declared. Its program may
stop listening for a while: a development server waits until an error in its source is corrected."""


@dataclass(frozen=True, slots=True)
class Health:
    """The health that results from all probes so far."""

    ready: bool = False
    """Whether it may get traffic."""
    was_ready: bool = False
    """Whether a probe has ever succeeded: the start is over."""
    failures: int = 0
    """Consecutive failures that count."""
    asked: int = 0
    """Probes since its start, while it was never ready."""
    counted_at: Millis | None = None
    """When a failure was last counted."""
    probed_ms: int = 0
    """How long the probes of the counted failures took together."""
    answer: str = ""
    """The output of the last failed probe; empty after a success."""


def check_for(
    spec: TaskSpec, of_image: Healthcheck | None, image_port: int | None = None
) -> Healthcheck | None:
    """The health check of a task: the declared one, that of its image, a connect to its first port
    or to the *image_port*, or none.

    The connect decides about traffic. Only a task that stops accepting connects soon after its
    start is given up for that, because nobody declared this check.
    """
    if spec.healthcheck_disabled:
        return None
    declared = spec.healthcheck or (of_image and of_image.timed(spec.healthcheck_times))
    if spec.healthcheck and of_image:
        declared = _with_time_of_image(spec.healthcheck, of_image)
    if declared is not None:
        return None if declared.test[:1] == ("NONE",) else declared
    if spec.container.networking.mode == "none":
        return None  # nobody can connect to it
    port = first_tcp_port(spec.ports)
    if port is None and image_port is None:
        return None
    return Healthcheck(
        test=("TCP", str(image_port), ASSUMED) if port is None else ("TCP", str(port)),
        interval_ms=IMPLICIT_INTERVAL_MS,
        timeout_ms=IMPLICIT_TIMEOUT_MS,
        start_period_ms=UNTIL_FIRST_SUCCESS_MS,
        start_interval_ms=IMPLICIT_START_INTERVAL_MS,
    )


def _with_time_of_image(own: Healthcheck, of_image: Healthcheck) -> Healthcheck:
    """Docker takes the numbers that a manifest omits from the image. A spec does not tell them from
    written defaults, so those of the image only give a probe and the start more time."""
    usual = Healthcheck(test=())
    retries = of_image.retries if own.retries == usual.retries else own.retries
    interval_ms = of_image.interval_ms if own.interval_ms == usual.interval_ms else own.interval_ms
    timeout_ms = of_image.timeout_ms if own.timeout_ms == usual.timeout_ms else own.timeout_ms
    more_ms = max(0, retries * interval_ms - own.retries * own.interval_ms)
    return replace(
        own,
        timeout_ms=max(own.timeout_ms, timeout_ms),
        start_period_ms=Millis((own.start_period_ms or of_image.start_period_ms) + more_ms),
    )


def succeed(health: Health) -> Health:
    """Record a success."""
    return Health(ready=True, was_ready=True, asked=health.asked + 1)


def fail(
    check: Healthcheck,
    health: Health,
    answer: str,
    *,
    started_at: Millis,
    now: Millis,
    took_ms: int = 0,
) -> Health:
    """Record a failure or a timeout. An assumed port only delays the start."""
    is_late = health.was_ready or now - started_at >= ASSUMED_WITHIN_MS
    if check.test[:1] == ("TCP",) and check.test[-1] == ASSUMED and is_late:
        return succeed(health)
    failed = replace(health, asked=health.asked + 1, answer=answer)
    if not _counts(check, health, started_at, now, took_ms):
        return failed
    failures = health.failures + 1
    if not is_declared(check) and now - started_at >= SETTLED_MS:
        failures = min(failures, check.retries - 1)
    ready = health.ready and failures < max(1, check.retries - 1)
    probed_ms = health.probed_ms + took_ms
    return replace(failed, failures=failures, counted_at=now, probed_ms=probed_ms, ready=ready)


def is_dead(check: Healthcheck, health: Health) -> bool:
    """Whether it is given up: as many consecutive failures as the check allows."""
    return health.failures >= max(1, check.retries)


def is_slowed(check: Healthcheck) -> bool:
    """Whether its start interval is longer than the default, so that a user has chosen it."""
    return check.start_interval_ms > Healthcheck(test=()).start_interval_ms


def first_asked_ms(check: Healthcheck) -> int:
    """When Docker asks first, at the latest."""
    slowed_ms = min(check.start_interval_ms, check.start_period_ms) if is_slowed(check) else 0
    return max(check.interval_ms, slowed_ms)


def wait_before_next(
    check: Healthcheck, health: Health, *, has_port: bool = True, age_ms: int = 0
) -> Millis:
    """The wait before the next probe. Without a port, only a long start interval can keep a command
    from disturbing the start."""
    if health.was_ready:
        is_soon = not health.ready and not is_declared(check)
        return check.start_interval_ms if is_soon else check.interval_ms
    is_starting = max(age_ms, health.asked * check.start_interval_ms) < check.start_period_ms
    if is_starting and is_slowed(check) and not has_port:
        return Millis(min(check.start_interval_ms, check.start_period_ms))
    if health.asked == 0:
        return Millis(0)
    quick = QUICK_FIRST_MS * 2 ** min(health.asked - 1, QUICK_DOUBLINGS_MAX)
    return Millis(max(QUICK_FIRST_MS, min(quick, check.start_interval_ms, check.interval_ms)))


def is_declared(check: Healthcheck) -> bool:
    """Whether the manifest or the image has this check."""
    return check.start_period_ms != UNTIL_FIRST_SUCCESS_MS


def _counts(
    check: Healthcheck, health: Health, started_at: Millis, now: Millis, took_ms: int
) -> bool:
    if health.was_ready:
        is_often = not health.ready and not is_declared(check)
        return not is_often or now - (health.counted_at or 0) >= check.interval_ms
    over = started_at + check.start_period_ms
    # Docker begins each interval when a probe has ended, also the last one of the start period.
    probed_ms = health.probed_ms + took_ms * (2 if check.start_period_ms else 1)
    by_docker = over + (health.failures + 1) * check.interval_ms + probed_ms
    return now >= by_docker and now - max(over, health.counted_at or over) >= check.interval_ms
