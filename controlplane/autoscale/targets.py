"""How much CPU and memory one replica should use."""

from typing import Final

from orb.spec import TaskSpec

OF_CPU_LIMIT: Final = 0.85
"""The highest target, as a share of the limit. Replicas are only added when they certainly use a
tenth more than the target, and the limit must allow that."""
PERIOD_US: Final = 100_000
"""The kernel's default of `cpu_period`."""


def cpu_target(share: float | None, task: TaskSpec) -> float | None:
    """In thousandths of a core; None without a *share* of the reservation."""
    if share is None:
        return None
    kernel, target = task.container.kernel, share * task.reservations.milli_cpus
    quota = 1000 * kernel.cpu_quota_us / (kernel.cpu_period_us or PERIOD_US)
    limit = task.limits.milli_cpus or quota
    return min(target, OF_CPU_LIMIT * limit) if limit > 0 else target


def memory_target(share: float | None, task: TaskSpec) -> float | None:
    """In bytes. The limit does not lower it: many programs fill their memory without any load."""
    return None if share is None else share * task.reservations.memory_bytes
