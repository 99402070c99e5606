"""Measures the whole machine, and the disks that hold given folders."""

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from agent.facts import meminfo
from agent.metrics.kernel import read, traffic
from orb.clock import Clock
from orb.metrics import UNKNOWN, DiskMetrics, NodeMetrics
from orb.mount_table import MountEntry, is_local, mount_entries, mount_of, mount_table

SOME: Final = re.compile(r"some avg10=([0-9.]+)")
VIRTUAL: Final = "/sys/devices/virtual/net"
"""The folder of virtual interfaces: bridges, veth pairs, loopback."""

PACKED: Final = frozenset({"erofs", "iso9660", "squashfs"})
"""File systems that nobody can write to. They never have free space."""
DISKS_MAX: Final = 100
"""Disks in a report; further ones are left out."""


class _Reading(NamedTuple):
    seconds: float
    busy: int
    total: int
    """Of all CPUs, in ticks."""
    received: int
    sent: int


class NodeReader:
    """Keeps the counters of the previous reading."""

    def __init__(self, clock: Clock, proc: Path = Path("/proc"), virtual: str = VIRTUAL) -> None:
        self._clock = clock
        self._proc = proc
        self._virtual = virtual
        self._last: _Reading | None = None

    def read(self, folders: Iterable[str]) -> NodeMetrics:
        """The figures since the previous reading, and the disks that hold *folders*. The first
        reading has no rates."""
        now = self._look()
        before, self._last = self._last or now, now
        seconds = max(0.001, now.seconds - before.seconds)
        ticks = now.total - before.total
        busy = max(0, now.busy - before.busy) / ticks if ticks > 0 else 0.0
        memory = meminfo(self._proc / "meminfo")
        return NodeMetrics(
            cpu_millis=int(busy * 1000 * (os.cpu_count() or 1)),
            memory_bytes=max(0, memory["MemTotal"] - memory["MemAvailable"]),
            load=float((read(f"{self._proc}/loadavg") or "0").split()[0]),
            cpu_pressure=self._pressure("cpu"),
            memory_pressure=self._pressure("memory"),
            io_pressure=self._pressure("io"),
            received_bytes_s=int(max(0, now.received - before.received) / seconds),
            sent_bytes_s=int(max(0, now.sent - before.sent) / seconds),
            disks=disks_of(folders, self._proc),
        )

    def _look(self) -> _Reading:
        words = (read(f"{self._proc}/stat") or "cpu 0").partition("\n")[0].split()
        ticks = [int(word) for word in words[1:9]]  # user time already includes the time of guests
        busy = sum(ticks) - sum(ticks[3:5])  # idle, and waiting for disks
        received, sent = traffic(f"{self._proc}/net/dev", self._interfaces())
        return _Reading(self._clock.monotonic(), busy, sum(ticks), received, sent)

    def _interfaces(self) -> frozenset[str]:
        """The hardware interfaces; on a machine without any, those with a route out of it. So
        traffic through a bridge is not counted twice."""
        names = {line.partition(":")[0].strip() for line in self._lines("net/dev")[2:]}
        try:
            names.difference_update(os.listdir(self._virtual))  # noqa: PTH208 - faster: only names are needed
        except OSError:
            names.clear()
        routes = map(str.split, self._lines("net/route")[1:])
        return frozenset(names or {words[0] for words in routes if words[1] == "00000000"})

    def _lines(self, name: str) -> list[str]:
        return (read(f"{self._proc}/{name}") or "").splitlines()

    def _pressure(self, name: str) -> float:
        found = SOME.search(read(f"{self._proc}/pressure/{name}") or "")
        return float(found[1]) if found else UNKNOWN


def disks_of(folders: Iterable[str], proc: Path = Path("/proc")) -> tuple[DiskMetrics, ...]:
    """The local disks that hold the folders, in that order."""
    found: dict[str, DiskMetrics] = {}
    for mount in local_mounts(folders, proc):
        if mount.device in found:
            continue
        if len(found) < DISKS_MAX and (disk := _read(mount.point)) is not None:
            found[mount.device] = disk
    return tuple(found.values())


def local_mounts(folders: Iterable[str], proc: Path) -> list[MountEntry]:
    """The mounts of local disks that hold the folders, in that order."""
    mounts = {mount.point: mount for mount in mount_entries(mount_table(proc))}
    found = dict.fromkeys(mount_of(folder, mounts) for folder in dict.fromkeys(folders))
    return [mount for mount in found if mount and is_local(mount) and not _is_packed(mount)]


def _is_packed(mount: MountEntry) -> bool:
    """An overlay that nobody can write to, such as composefs, reports the space of its image."""
    return mount.kind in PACKED or (mount.kind == "overlay" and mount.options.startswith("ro,"))


def _read(point: str) -> DiskMetrics | None:
    try:
        disk = os.statvfs(point)
    except OSError:
        return None
    return DiskMetrics(
        path=point.encode(errors="replace").decode(),
        total_bytes=disk.f_blocks * disk.f_frsize,
        free_bytes=disk.f_bavail * disk.f_frsize,
        used_inodes_share=max(0.0, 1 - disk.f_ffree / disk.f_files) if disk.f_files else 0.0,
    )
