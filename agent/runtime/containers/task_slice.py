"""Gives the containers of tasks a systemd slice of their own.

An engine with the systemd driver puts containers into `system.slice`. There, each service of the
machine has a CPU weight of 100, and a task without a reservation one of 4. In their own slice, all
tasks together weigh as much as all services, as they do with the other driver.
"""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.engine_settings import command_of_engine, config_of, values_of
from orb.logs import Logger

SLICE: Final = "orb.slice"
UNITS: Final = "run/systemd/system"
UNIT: Final = "[Unit]\nDescription=Tasks of Orb\nDefaultDependencies=no\n"
"""With the default dependencies, a shutdown begins with SIGTERM to all processes in the slice,
before the agent has ended and the engine can send the `stop_signal`."""
SERVICES: Final = "sys/fs/cgroup/system.slice"
LIMITS: Final = ("cpu.max", "cpuset.cpus", "cpuset.mems", "io.max", "memory.high", "memory.max")
NO_SLICE: Final = "the task gets little CPU beside busy services: it has no slice"

log = Logger("docker")


async def in_slice(
    engine: Engine, body: Mapping[str, Any], root: Path = Path("/")
) -> Mapping[str, Any]:
    """The body of a new container, with the slice unless somebody has chosen another place."""
    host = body["HostConfig"]
    if "CgroupParent" in host or not await define_slice(engine, root):
        return body
    return {**body, "HostConfig": {**host, "CgroupParent": SLICE}}


async def define_slice(engine: Engine, root: Path = Path("/")) -> bool:
    """Define the slice until the next boot if tasks are to use it; return whether they are."""
    if not engine.host.startswith("unix://") or not await asyncio.to_thread(_is_left_to_us, root):
        return False
    try:
        info = await engine.read((await engine.connect()).info)
    except RuntimeFailure as failure:
        if failure.temporary:
            raise
        log.warning(NO_SLICE, why=failure)
        return False
    is_systemd = (info.get("CgroupDriver"), info.get("CgroupVersion")) == ("systemd", "2")
    if not is_systemd or "name=rootless" in (info.get("SecurityOptions") or ()):
        return False
    try:
        _define(root / UNITS / SLICE)
    except OSError as error:
        log.warning(NO_SLICE, why=error)
        return False
    return True


def _is_left_to_us(root: Path) -> bool:
    """Whether the agent sees systemd and the engine, and no task would escape the operator's
    limits: those of the engine's `cgroup-parent`, or of `system.slice`."""
    if not (root / UNITS).is_dir() or not (words := command_of_engine(root / "proc")):
        return False
    if any(values_of(words, "--cgroup-parent")) or config_of(words, root).get("cgroup-parent"):
        return False
    return not any(_is_limit(root / SERVICES / name) for name in LIMITS)


def _is_limit(file: Path) -> bool:
    try:
        return file.read_text().split()[:1] not in ([], ["max"])
    except OSError:  # its controller is not in use
        return False


def _define(unit: Path) -> None:
    """systemd reads the file when the slice is first used; an empty one would forbid the slice."""
    if not unit.exists():
        partial = unit.with_name(f".{unit.name}.partial")
        partial.write_text(UNIT)
        partial.chmod(0o644)
        partial.replace(unit)
