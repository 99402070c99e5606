"""Limits processes with the kernel's control groups, version 2 or 1, if the agent may create
them."""

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from orb.logs import Logger
from orb.spec import DEFAULT_RESERVATION, IDLE_RESERVATION, TaskSpec

ROOT: Final = Path("/sys/fs/cgroup")
PERIOD_US: Final = 100_000
QUOTA_US_MIN: Final = 1_000
"""The kernel rejects a smaller quota."""
CONTROLLERS_V1: Final = ("cpu", "memory")
REMOVE_TRIES_MAX: Final = 20
REMOVE_AGAIN_SECONDS: Final = 0.05
SHARES_MIN: Final = 2
SHARES_MAX: Final = 262_144
WEIGHT_MAX: Final = 10_000

log = Logger("cgroups")


class Cgroups:
    """Creates and removes one group for each task, below *owner* (cluster and node)."""

    def __init__(
        self, owner: str, root: Path = ROOT, own: Path = Path("/proc/self/cgroup")
    ) -> None:
        self._owner = owner
        self._root = root
        self._is_v2 = (root / "cgroup.controllers").exists()
        self._own = own_paths(own)
        self._warned = False

    def make(self, task: str, spec: TaskSpec) -> Sequence[Path]:
        """Create the groups that the task's processes must enter; none if that is not permitted."""
        try:
            return self._make_v2(task, spec) if self._is_v2 else self._make_v1(task, spec)
        except OSError as error:
            if (spec.limits.milli_cpus or spec.limits.memory_bytes) and not self._warned:
                self._warned = True
                log.warning("limits of CPU and memory are not enforced here", why=error)
            return ()

    def paths(self, task: str) -> Sequence[str]:
        """The existing groups of a task."""
        groups = (str(above / task) for above in self._owned())
        return list(filter(os.path.isdir, groups))

    @staticmethod
    async def remove(groups: Sequence[str]) -> None:
        """Remove groups whose processes were killed; the kernel may need a moment."""
        left = [Path(group) for group in groups]
        for _ in range(REMOVE_TRIES_MAX):
            left = [group for group in left if not _remove(group)]
            if not left:
                return
            await asyncio.sleep(REMOVE_AGAIN_SECONDS)
        log.warning("a cgroup is in use still: it is left for the next agent", groups=left)

    def sweep(self) -> None:
        """Remove empty groups that a killed agent has left. Others are in use."""
        for above in self._owned():
            for group in above.iterdir() if above.is_dir() else ():
                if group.is_dir():
                    _remove(group)

    def _owned(self) -> Sequence[Path]:
        if self._is_v2:
            return (self._root / "orb" / self._owner,)
        return [self._parent_v1(controller) for controller in CONTROLLERS_V1]

    def _make_v2(self, task: str, spec: TaskSpec) -> Sequence[Path]:
        parent = self._root / "orb" / self._owner
        parent.mkdir(parents=True, exist_ok=True)
        for above in (self._root, parent.parent, parent):
            (above / "cgroup.subtree_control").write_text("+cpu +memory")
        group = parent / task
        group.mkdir(exist_ok=True)
        shares = _shares(spec)
        weight = 1 + (shares - SHARES_MIN) * (WEIGHT_MAX - 1) // (SHARES_MAX - SHARES_MIN)
        (group / "cpu.weight").write_text(str(weight))
        if spec.limits.milli_cpus:
            (group / "cpu.max").write_text(f"{_quota_us(spec)} {PERIOD_US}")
        if spec.limits.memory_bytes:
            (group / "memory.max").write_text(str(spec.limits.memory_bytes))
        return (group,)

    def _make_v1(self, task: str, spec: TaskSpec) -> Sequence[Path]:
        cpu, memory = (self._group_v1(controller, task) for controller in CONTROLLERS_V1)
        (cpu / "cpu.shares").write_text(str(_shares(spec)))
        if spec.limits.milli_cpus:
            (cpu / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (cpu / "cpu.cfs_quota_us").write_text(str(_quota_us(spec)))
        if spec.limits.memory_bytes:
            (memory / "memory.limit_in_bytes").write_text(str(spec.limits.memory_bytes))
        return (cpu, memory)

    def _group_v1(self, controller: str, task: str) -> Path:
        if not (self._root / controller / "cgroup.procs").exists():
            raise FileNotFoundError(f"{self._root / controller} is no cgroup")
        group = self._parent_v1(controller) / task
        group.mkdir(parents=True, exist_ok=True)
        return group

    def _parent_v1(self, controller: str) -> Path:
        """The parent is the agent's own group, so that its limits also apply to the tasks."""
        above = self._root / controller
        own = above / self._own.get(controller, "")
        return (own if own.is_dir() else above) / "orb" / self._owner


def _remove(group: Path) -> bool:
    """Remove a group; return whether it is gone. A group with processes stays."""
    try:
        group.rmdir()
    except FileNotFoundError:
        return True
    except OSError:
        return False
    return True


def own_paths(file: Path) -> dict[str, str]:
    """The agent's own group for each controller of version 1."""
    found = {}
    for line in file.read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        found.update(dict.fromkeys(controllers.split(","), path.lstrip("/")))
    return found


def _shares(spec: TaskSpec) -> int:
    """The CPU weight of a task, in proportion to its reservation."""
    return max(SHARES_MIN, min(SHARES_MAX, weighed_milli_cpus(spec) * 1024 // 1000))


def weighed_milli_cpus(spec: TaskSpec) -> int:
    """The CPU reservation that determines a task's share when the CPUs are busy."""
    held = spec.reservations.milli_cpus
    return DEFAULT_RESERVATION.milli_cpus if held == IDLE_RESERVATION.milli_cpus else held


def _quota_us(spec: TaskSpec) -> int:
    return max(QUOTA_US_MIN, spec.limits.milli_cpus * PERIOD_US // 1000)
