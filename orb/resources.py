"""Amounts of a machine's resources, as integers so that sums are exact."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import cast


@dataclass(frozen=True, slots=True)
class Resources:
    """CPU in thousandths of a core, memory in bytes, devices by kind (`gpu`, `nvidia.com/gpu`, …).

    Only a difference can be negative. A kind with the count 0 is omitted, so equal amounts compare
    equal.
    """

    milli_cpus: int = 0
    memory_bytes: int = 0
    devices: Mapping[str, int] = field(default_factory=dict)

    def __add__(self, other: Resources) -> Resources:
        return _made(
            self.milli_cpus + other.milli_cpus,
            self.memory_bytes + other.memory_bytes,
            _sum(self.devices, other.devices, 1) if self.devices or other.devices else self.devices,
        )

    def __sub__(self, other: Resources) -> Resources:
        return _made(
            self.milli_cpus - other.milli_cpus,
            self.memory_bytes - other.memory_bytes,
            _sum(self.devices, other.devices, -1)
            if self.devices or other.devices
            else self.devices,
        )

    def at_most(self, other: Resources) -> Resources:
        """The smaller amount of each resource."""
        both = ((kind, min(n, other.devices.get(kind, 0))) for kind, n in self.devices.items())
        return _made(
            min(self.milli_cpus, other.milli_cpus),
            min(self.memory_bytes, other.memory_bytes),
            {kind: count for kind, count in both if count},
        )

    def at_least(self, other: Resources) -> Resources:
        """The larger amount of each resource."""
        return self + other - self.at_most(other)

    def fits(self, room: Resources) -> bool:
        """Whether this amount fits into *room*."""
        return (
            self.milli_cpus <= room.milli_cpus
            and self.memory_bytes <= room.memory_bytes
            and all(count <= room.devices.get(kind, 0) for kind, count in self.devices.items())
        )

    def fits_beside(self, held: Resources, whole: Resources) -> bool:
        """Whether this amount fits into *whole* in addition to *held*."""
        if self.devices:
            return self.fits(whole - held)
        return (
            self.milli_cpus + held.milli_cpus <= whole.milli_cpus
            and self.memory_bytes + held.memory_bytes <= whole.memory_bytes
        )


class _Draft:
    """Has the same layout as Resources, so that it can be converted into one."""

    __slots__ = ("devices", "memory_bytes", "milli_cpus")
    milli_cpus: int
    memory_bytes: int
    devices: Mapping[str, int]


def _made(milli_cpus: int, memory_bytes: int, devices: Mapping[str, int]) -> Resources:
    """Create an instance of a frozen class in a third of the usual time: sums are frequent."""
    draft = _Draft()
    draft.milli_cpus = milli_cpus
    draft.memory_bytes = memory_bytes
    draft.devices = devices
    draft.__class__ = Resources  # type: ignore[assignment] # both have the same slots
    return cast("Resources", draft)


def _sum(left: Mapping[str, int], right: Mapping[str, int], sign: int) -> dict[str, int]:
    kinds = sorted({**left, **right})
    counts = {kind: left.get(kind, 0) + sign * right.get(kind, 0) for kind in kinds}
    return {kind: count for kind, count in counts.items() if count}
