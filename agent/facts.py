"""What this machine has and uses: CPUs, memory, disk, devices, platform."""

import asyncio
import os
import re
import secrets
import shutil
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import accumulate
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from agent.runtime.base import Runtime
from orb.durable_files import write_durably
from orb.ids import AppKey, NodeName
from orb.logs import Logger
from orb.mount_table import MountEntry, mount_entries, mount_table
from orb.resources import Resources
from orb.version import VERSION
from orb.volumes import is_nameless
from orb.work import NodeFacts, Usage

ARCHITECTURES: Final = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}
"""The kernel's names, and those of Docker and Go."""
GPU: Final = "gpu"
BOOT: Final = Path("/proc/sys/kernel/random/boot_id")
"""The boot ID: Linux generates a new one at each boot."""
VOLUMES_BYTES_MAX: Final = 48 * 1024
"""The limit for the names of volumes: a server rejects a node whose facts exceed 64 KiB."""
OUTSIDE_VOLUMES_MAX: Final = 200
"""The limit for the volumes that others have created; they share the bytes with those of Orb."""
OUTSIDE_BYTES_MIN: Final = 8 * 1024
"""The bytes that they get however many volumes Orb has."""
USE_EVERY_READS: Final = 360
"""How often the apps with tasks here are counted: once an hour."""
APPS_COUNTED_MAX: Final = 1_000
"""Apps whose hours are kept; those with the fewest are dropped first, unless they are here."""
VOLUME_BYTES: Final = 8
CHARACTER_BYTES: Final = 4
"""The size that a server counts for each volume, and for each character of its name."""
FREE_BYTES_MIN: Final = 16 * 1024 * 1024
"""A disk with less free space counts as full: a new container, or its program, does not start."""
FREE_INODES_MIN: Final = 200
"""So does one with fewer free inodes: the engine needs dozens for each container."""
ROOT_EVERY_READS: Final = 60
"""How often the engine is asked for its folder, which is slow and rarely changes."""
FILE: Final = "runtime-facts.json"
"""The file in the agent's folder with the last answer of the runtime."""
_FOLDER: Final = re.compile(r"[0-9a-f]{8}")
_NVIDIA: Final = re.compile(r"nvidia[0-9]+")

log = Logger("facts")


@dataclass(frozen=True, slots=True, kw_only=True)
class Offer:
    """Facts set in the configuration; zero or empty: use the detected value."""

    name: NodeName
    address: str
    labels: Mapping[str, str] = field(default_factory=dict)
    cpus: int = 0
    memory_bytes: int = 0
    devices: Mapping[str, int] = field(default_factory=dict)
    ips: Callable[[], tuple[str, ...]] = tuple
    """Returns the addresses from which the machine may connect to other nodes."""


class _Answer(msgspec.Struct, frozen=True):
    """What the runtime has answered, and where."""

    machine: str
    runtime: str
    version: str
    volumes: tuple[str, ...]
    outside_volumes: tuple[str, ...] = ()
    hours: dict[str, int] = {}
    """How long each `environment.app` with volumes has had tasks here."""


class MachineFacts:
    """Reads the facts of this machine; *data* is a folder on the disk to measure, and *apps*
    returns those with tasks here. *is_other_full* measures further disks that new tasks need."""

    def __init__(
        self,
        offer: Offer,
        runtime: Runtime,
        data: Path,
        apps: Callable[[], Iterable[AppKey]] = tuple,
        is_other_full: Callable[[], bool] = bool,
    ) -> None:
        self._offer = offer
        self._apps = apps
        self._is_other_full = is_other_full
        self._runtime = runtime
        self._data = data
        self._machine = machine_identity(data)
        self._left_out = 0
        self._kept = _saved(data)
        self._hours = Counter(self._kept.hours if self._kept else {})
        self._folders: tuple[str, ...] = ()
        """Folders on the disks of the containers."""
        self._reads = self._disk_bytes = 0

    async def read(self) -> NodeFacts:
        """Return the current facts. Raises RuntimeFailure while the runtime does not answer."""
        version_here, volumes = await self._runtime.facts()
        if self._reads % USE_EVERY_READS == 0:
            here_now = self._present().intersection(map(_app_of, volumes))
            longest = dict(self._hours.most_common(APPS_COUNTED_MAX))
            self._hours = Counter(longest | {app: self._hours[app] + 1 for app in here_now})
        others = self._runtime.outside_volumes[:OUTSIDE_VOLUMES_MAX]
        told = self._told(volumes, first=_fitting(others, OUTSIDE_BYTES_MIN))
        outside = _fitting([*told, *others])
        here = (self._machine, self._runtime.name, version_here)
        answer = _Answer(*here, told, tuple(sorted(outside[len(told) :])), dict(self._hours))
        self._keep(answer)
        folders = await self._written_folders()
        is_read_only = await asyncio.to_thread(_is_any_read_only, folders)
        is_other_full = await asyncio.to_thread(self._is_other_full)
        is_full = is_read_only or any(map(lacks_room, folders))
        return replace(
            await self._with(answer),
            disk_full=is_full or is_other_full,
            disk_read_only=is_read_only,
            only_other_disk_full=is_other_full and not is_full,
        )

    async def _written_folders(self) -> tuple[Path, ...]:
        """The folders that a new container and its configs are written to."""
        images = self._runtime.images
        if images is not None and self._reads % ROOT_EVERY_READS == 0:
            self._folders = await images.folders()
        self._reads += 1
        return (*map(Path, self._folders), self._data)

    async def last(self) -> NodeFacts | None:
        """The facts with the last answer that this runtime gave an earlier agent; None if there is
        none since the machine has booted: its containers ended with the last boot."""
        answer, here = _saved(self._data), (self._machine, self._runtime.name)
        if answer is None or not self._machine or (answer.machine, answer.runtime) != here:
            return None
        return await self._with(answer)

    def _keep(self, answer: _Answer) -> None:
        """Save the answer for the next agent. Without it, that agent waits for the runtime."""
        if answer == self._kept:
            return
        path = self._data / FILE
        partial = path.with_suffix(".partial")
        with suppress(OSError):  # the store of the tasks reports a full disk
            partial.write_bytes(msgspec.json.encode(answer))
            partial.replace(path)
            self._kept = answer

    async def _with(self, answer: _Answer) -> NodeFacts:
        system = os.uname()
        with suppress(OSError):  # the folder's disk is gone: keep the last value
            self._disk_bytes = shutil.disk_usage(self._data).total
        return NodeFacts(
            name=self._offer.name,
            address=self._offer.address,
            os=system.sysname.lower(),
            arch=ARCHITECTURES.get(system.machine, system.machine),
            capacity=await asyncio.to_thread(self._capacity),
            disk_bytes=self._disk_bytes,
            labels=dict(self._offer.labels),
            runtime=answer.runtime,
            runtime_version=answer.version,
            agent_version=VERSION,
            kernel=system.release,
            volumes=answer.volumes,
            outside_volumes=answer.outside_volumes,
            machine=answer.machine,
            ips=self._offer.ips(),
        )

    def _present(self) -> set[str]:
        return {".".join(app) for app in self._apps()}

    def _told(self, volumes: Sequence[str], first: Sequence[str]) -> tuple[str, ...]:
        """As many volumes as servers accept beside the *first* ones. They show on which node the
        data of a returning service is. Those of apps that are here go first, then of those that
        were for long: deleted previews of branches leave thousands. Named ones go before others."""
        is_room = len(_fitting([*first, *volumes])) == len(first) + len(volumes)
        present = set() if is_room else self._present()

        def rank(volume: str) -> tuple[bool, bool, int, bool, str]:
            app, has_no_name = _app_of(volume), is_nameless(volume)
            is_here = app in present
            return not is_here, is_here and has_no_name, -self._hours[app], has_no_name, volume

        ordered = sorted(volumes, key=rank)
        count = len(_fitting([*first, *ordered])) - len(first)
        left = sum(not is_nameless(one) or _app_of(one) in present for one in ordered[count:])
        if left and left != self._left_out:
            log.warning("this machine has too many volumes to report all of them", left_out=left)
        self._left_out = left
        return tuple(sorted(ordered[:count]))

    def _capacity(self) -> Resources:
        cpus = self._offer.cpus or len(os.sched_getaffinity(0))
        memory = self._offer.memory_bytes or meminfo(Path("/proc/meminfo"))["MemTotal"]
        devices = self._offer.devices or _devices(Path("/dev"))
        counts = {kind: count for kind, count in sorted(devices.items()) if count}
        return Resources(cpus * 1000, memory, counts)


def _saved(data: Path) -> _Answer | None:
    try:
        return msgspec.json.decode((data / FILE).read_bytes(), type=_Answer)
    except OSError, msgspec.DecodeError:
        return None


def _app_of(volume: str) -> str:
    return ".".join(volume.split(".", 2)[:2])


def _fitting(volumes: Sequence[str], limit: int = VOLUMES_BYTES_MAX) -> Sequence[str]:
    """The first volumes, as many as servers accept."""
    sizes = accumulate(VOLUME_BYTES + CHARACTER_BYTES * len(volume) for volume in volumes)
    return volumes[: sum(size <= limit for size in sizes)]


def machine_identity(data: Path, boot: Path = BOOT) -> str:
    """An identity that is unique to this agent: the machine's boot ID and the ID of the data
    folder.

    Machines that were cloned with the folder have different boot IDs. A restarted agent keeps both.
    """
    path = data / "machine"
    try:
        folder = path.read_text(errors="replace").strip() if path.exists() else ""
        if not _FOLDER.fullmatch(folder):  # an older agent may have left an empty file
            folder = secrets.token_hex(4)
            write_durably(path, f"{folder}\n".encode())
        booted = boot.read_text().strip().replace("-", "")
    except OSError:
        return ""  # then the servers cannot detect a clone of this machine
    return f"{booted[:12]}-{folder}"


def meminfo(path: Path) -> Mapping[str, int]:
    """The kernel's memory table, in bytes."""
    table = {}
    for line in path.read_text().splitlines():
        name, _, amount = line.partition(":")
        number, _, unit = amount.strip().partition(" ")
        table[name] = int(number) * (1024 if unit == "kB" else 1)
    return table


def _is_any_read_only(folders: Iterable[Path]) -> bool:
    """Whether one of the folders is on a file system that takes no writes. Those of an engine that
    this agent does not see are left out."""
    mounts = {mount.point: mount for mount in mount_entries(mount_table())}
    for folder in filter(os.path.isdir, folders):
        real = folder.resolve()
        points = (str(path) for path in (real, *real.parents))
        mount = next((mounts[point] for point in points if point in mounts), None)
        if mount is not None and takes_no_writes(mount):
            return True
    return False


def takes_no_writes(mount: MountEntry) -> bool:
    """The file system decides: a mount may be read-only for this agent alone. A root that was
    mounted read-only is immutable, and the engine writes elsewhere; errors leave the mount's flags
    as they were. Newer kernels mark ext4 with `emergency_ro` instead of `ro`."""
    options = mount.options.split(",")
    is_immutable = mount.point == "/" and "ro" in mount.flags.split(",")
    return "emergency_ro" in options or ("ro" in options and not is_immutable)


def lacks_room(folder: Path, enough_share: float | None = None) -> bool:
    """With *enough_share* of its size free, a small disk has room too. File systems without a
    limit report no size."""
    try:
        space = shutil.disk_usage(folder)
        needed = min(FREE_BYTES_MIN, space.total * enough_share) if enough_share else FREE_BYTES_MIN
        return (space.total > 0 and space.free < needed) or _lacks_inodes(folder, enough_share)
    except OSError:  # the engine is on another machine
        return False


def _lacks_inodes(folder: Path, enough_share: float | None) -> bool:
    """File systems without a limit report no inodes, or -1 free ones. Raises OSError."""
    disk = os.statvfs(folder)
    needed = min(FREE_INODES_MIN, disk.f_files * enough_share) if enough_share else FREE_INODES_MIN
    return disk.f_files > 0 and 0 <= disk.f_favail < needed


def _devices(directory: Path) -> Mapping[str, int]:
    """The devices that tasks can reserve: one GPU for each `nvidia<number>`."""
    names = [path.name for path in directory.iterdir()] if directory.is_dir() else []
    return {GPU: sum(1 for name in names if _NVIDIA.fullmatch(name))}


class _Ticks(NamedTuple):
    busy: int
    total: int


class UsageMeter:
    """Reads usage; CPU usage covers the time since the previous reading."""

    def __init__(self, data: Path, proc: Path = Path("/proc")) -> None:
        self._data = data
        self._proc = proc
        self._last = _Ticks(0, 0)
        self._disk_bytes = 0

    def read(self, tasks: int) -> Usage:
        """Return the current usage; *tasks* run on this machine."""
        memory = meminfo(self._proc / "meminfo")
        with suppress(OSError):  # the folder was deleted: keep the last value
            self._disk_bytes = shutil.disk_usage(self._data).used
        return Usage(
            milli_cpus=self._milli_cpus(),
            memory_bytes=memory["MemTotal"] - memory["MemAvailable"],
            disk_bytes=self._disk_bytes,
            tasks=tasks,
        )

    def _milli_cpus(self) -> int:
        last, self._last = self._last, self._ticks()
        passed = self._last.total - last.total
        if passed <= 0:
            return 0
        cpus = os.cpu_count() or 1
        return round(1000 * cpus * (self._last.busy - last.busy) / passed)

    def _ticks(self) -> _Ticks:
        """Ticks of all CPUs since the start: user nice system idle iowait irq softirq steal."""
        with (self._proc / "stat").open() as file:
            numbers = [int(word) for word in file.readline().split()[1:9]]
        idle = numbers[3] + numbers[4]
        return _Ticks(sum(numbers) - idle, sum(numbers))
