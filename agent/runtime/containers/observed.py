"""Translates what the Docker Engine and the kernel report of a container into the state of a task.

The engine's OOM flag is set by the first kill of any process and stays set. So the kernel's count
of such kills is read too.

An engine that is killed while it starts a container leaves processes that it does not know: it then
reports the container as `created`, and removes it without them. They would keep running beside the
next task, on the same volumes, so they are killed.
"""

import asyncio
import contextlib
import datetime as dt
import json
import os
import signal
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import docker.errors

from agent.lifecycle import EXIT_KILLED
from agent.runtime.base import STOP_GRACE_MS, Running, RuntimeFailure
from agent.runtime.cgroups import ROOT
from agent.runtime.containers.anonymous_volumes import kept_in, replica_of
from agent.runtime.containers.engine import Engine, closing
from agent.runtime.containers.event_lines import (
    actions_in,
    ended_alone,
    has_died,
    has_got_only_quit,
    has_run_out,
    was_forced,
)
from agent.runtime.containers.host_config import bound_ports, remark_on_routed
from agent.runtime.containers.no_restarts import bar_start, end_restarts
from agent.runtime.containers.plugin_volumes import folders_only_here
from agent.runtime.docker_endpoints import networks_of
from orb.clock import SystemClock
from orb.ids import Millis, TaskId
from orb.logs import Logger
from orb.spec import Healthcheck

log = Logger("docker")

CHILD_KILLED: Final = "a process in it was killed for lack of memory during its run"
EXACT_MAX: Final = 10
"""Above this number only the first digit of the count is reported: each new text is a new
report."""
BEFORE_S: Final = 30
"""A process that is killed for lack of memory may need this long to end: it frees all its memory,
and the machine is busy."""
AFTER_S: Final = 1
"""The engine may report such a kill this much after the end of the container."""
READ_S: Final = 5
"""The time limit for reading events."""
LATE_S: Final = 30
"""For this long after an end, the agent also waits for events that are yet to come."""
EVENTS_BYTES_MAX: Final = 256 * 1024
EVENTS_KEPT: Final = 256
"""The engine keeps this many events, of all containers, images and networks together."""


async def seen_of(
    engine: Engine,
    inspected: Mapping[str, Any],
    task: TaskId,
    address: str,
    healthcheck: Healthcheck | None,
) -> Running:
    """The state of the container; for a killed one also the cause. Raises NotFound if somebody is
    removing it: the engine takes a while, and does not show its exit code any more."""
    if inspected["State"]["Status"] == "removing":
        raise docker.errors.NotFound("the container is being removed")
    await end_restarts(engine, inspected)
    await bar_start(engine, inspected)
    running = running_of(inspected, task, address, healthcheck)
    is_limited = bool(inspected["HostConfig"].get("Memory"))
    return await with_cause(engine, running, running.stop_signal, is_limited=is_limited)


def running_of(
    inspected: Mapping[str, Any], task: TaskId, address: str, healthcheck: Healthcheck | None
) -> Running:
    """The task of an inspected container; its ports answer on *address*."""
    state = inspected["State"]
    ended = state["Status"] in {"exited", "dead"}
    code = int(state["ExitCode"])
    remark = (remark_on_kills(inspected) or remark_on_routed(inspected)) if state["Running"] else ""
    has_lost_child = ended and state["OOMKilled"] and code != EXIT_KILLED
    return Running(
        task=task,
        container_id=inspected["Id"],
        started=state["Status"] != "created",
        running=bool(state["Running"]),
        exit_code=code if ended else None,
        # A killed child process also sets the flag; the task then ends with another exit code.
        oom_killed=bool(state["OOMKilled"]) and code == 137,
        error=str(state["Error"]) or (CHILD_KILLED if has_lost_child else ""),
        remark=remark,
        started_at=millis_of(state["StartedAt"]),
        finished_at=millis_of(state["FinishedAt"]) if ended else None,
        image_id=inspected["Image"],
        ports=bound_ports(inspected, address),
        image_healthcheck=healthcheck,
        keeps=tuple(sorted({*kept_in(inspected), *folders_only_here(inspected)})),
        pid=int(state["Pid"]),
        pid_container=str(inspected["HostConfig"].get("PidMode")).partition("container:")[2],
        has_network=_has_network(inspected["HostConfig"]["NetworkMode"]),
        sources=tuple(
            str(mount["Source"]) for mount in inspected.get("Mounts") or () if mount.get("Source")
        ),
        stop_grace_ms=grace_ms_of(inspected["Config"]),
        stop_signal=str(inspected["Config"].get("StopSignal") or ""),
        replica=replica_of(inspected),
    )


def running_as_listed(
    listed: Mapping[str, Any],
    task: TaskId,
    before: Running | None,
    why: str,
    *,
    may_answer: bool = False,
) -> Running:
    """The task of a container that the engine lists but cannot inspect; *before* is its last known
    state. An ended one still counts as running if the engine *may_answer* soon."""
    ended = {"created"} if may_answer else {"created", "exited", "dead"}
    is_up = listed["State"] not in ended or bool(may_answer and before and before.running)
    remark = f"the Docker Engine cannot show its container: {why or 'it takes too long'}"
    known = before or Running(
        task=task,
        container_id=listed["Id"],
        started=listed["State"] != "created",
        running=is_up,
        image_id=listed["ImageID"],
        replica=replica_of(listed) if kept_in(listed) else None,
    )
    return replace(known, running=is_up, remark=remark, error="" if is_up else remark)


def addresses_of(container: Mapping[str, Any]) -> list[str]:
    """The addresses at which the node reaches a listed container."""
    if container["HostConfig"]["NetworkMode"] == "host":
        return ["127.0.0.1"]
    networks = networks_of(container).values()
    return [network["IPAddress"] for network in networks if network["IPAddress"]]


async def reached_at(engine: Engine, found: Mapping[str, Any]) -> list[str]:
    """The addresses at which the node reaches a container: those of the container whose network
    it joins."""
    other = str(found["HostConfig"]["NetworkMode"]).partition("container:")[2]
    if not other:
        return addresses_of(found)
    api = await engine.connect()
    joined = await engine.read(api.containers, filters={"id": other})
    return addresses_of(joined[0]) if joined else []


async def network_of(engine: Engine, container: str) -> Path | None:
    """The kernel's files about the network of a container; None if it is gone. Raises
    RuntimeFailure."""
    api = await engine.connect()
    with contextlib.suppress(docker.errors.NotFound):
        inspected = await engine.read(api.inspect_container, container)
        return Path(f"/proc/{inspected['State']['Pid']}/net")
    return None


def grace_ms_of(config: Mapping[str, Any]) -> Millis:
    """The grace period in the configuration of a container."""
    seconds = config.get("StopTimeout")
    return STOP_GRACE_MS if seconds is None else Millis(int(seconds) * 1_000)


def _has_network(mode: str) -> bool:
    """Whether the container has its own network, not that of the node or another container."""
    return mode not in {"host", "none"} and not mode.startswith("container:")


def millis_of(text: str) -> Millis | None:
    """Parse the engine's time with nanoseconds; its zero time means never."""
    if not text or text.startswith("0001-"):
        return None
    stamp = dt.datetime.fromisoformat(text[:19] + "+00:00")
    fraction = text[19:].strip("Z").lstrip(".")[:3].ljust(3, "0")
    return Millis(int(stamp.timestamp()) * 1_000 + int(fraction or 0))


def end_orphans(container: str) -> None:
    """Kill the processes in the control group of a removed container."""
    for process in Path("/proc").iterdir():
        if not process.name.isdigit():
            continue
        with contextlib.suppress(OSError):
            if container.encode() in (process / "cgroup").read_bytes():
                os.kill(int(process.name), signal.SIGKILL)
                log.warning(
                    "a process is still running without its container: it is killed",
                    pid=process.name,
                )


def remark_on_kills(inspected: Mapping[str, Any], root: Path = ROOT) -> str:
    """A remark about killed processes in a running container."""
    pid, identity = int(inspected["State"]["Pid"]), str(inspected["Id"])
    killed = kills(pid, identity, root) if pid > 1 else 0
    if not killed:
        return ""
    shown = str(killed)
    if killed > EXACT_MAX:
        shown = f"more than {killed // 10 ** (len(shown) - 1) * 10 ** (len(shown) - 1) - 1}"
    processes = "process in it was" if killed == 1 else "processes in it were"
    limit = int(inspected["HostConfig"].get("Memory") or 0)
    where = f"its limit of {limit >> 20}M" if limit else "the node has"
    return f"{shown} {processes} killed for using more memory than {where}"


def kills(pid: int, container: str, root: Path = ROOT, proc: Path = Path("/proc")) -> int:
    """The kernel's count of OOM kills in the container; 0 if unknown."""
    try:
        lines = (proc / str(pid) / "cgroup").read_text().splitlines()
    except OSError:
        return 0
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if container not in path or controllers not in {"", "memory"}:
            continue
        if container and not controllers:  # in version 2, a group counts for its subgroups too
            above, _, below = path.partition(container)
            path = above + container + below.partition("/")[0]
        group = root / controllers / path.lstrip("/")
        for name in ("memory.events", "memory.oom_control"):
            try:
                words = (group / name).read_text().split()
            except OSError:
                continue
            if "oom_kill" in words:
                return int(words[words.index("oom_kill") + 1])
    return 0


async def with_cause(
    engine: Engine, running: Running, stop_signal: str = "", *, is_limited: bool = False
) -> Running:
    """The state of an ended container, with the cause from the engine's events: it may have been
    killed by someone long after one of its processes was killed for lack of memory, or stopped.
    *stop_signal* is that of the container; *is_limited*: its memory is. Raises RuntimeFailure."""
    if running.finished_at is None:
        return running
    end = running.finished_at // 1_000
    try:
        is_out = await _is_out_of_memory(engine, running, end, is_limited=is_limited)
        is_stopped = None if is_out else await _is_stopped(engine, running, end, stop_signal)
    except TimeoutError:
        return running
    except RuntimeFailure as failure:
        if failure.temporary:  # the engine is just ending, and has perhaps stopped the container
            raise
        return running
    return replace(running, oom_killed=is_out, stopped=is_stopped)


async def _is_out_of_memory(
    engine: Engine, running: Running, end: int, *, is_limited: bool
) -> bool:
    """Whether a container ended for lack of memory."""
    if running.oom_killed:
        return has_run_out(await _events(engine, running, end - BEFORE_S))
    if not is_limited or running.exit_code != EXIT_KILLED:
        return False
    # A busy engine may set its flag only after it has shown the end.
    told = await _events(engine, running, end - BEFORE_S, is_enough=was_forced)
    return "oom" in actions_in(told) and has_run_out(told)


async def _is_stopped(engine: Engine, running: Running, end: int, stop_signal: str) -> bool | None:
    """Whether something stopped a container; None: probably not, but its exit code is not 0."""
    began = end if running.started_at is None else running.started_at // 1_000
    if began > end:  # the clock was set back, and the engine would refuse the question
        began = 0
    if running.exit_code == 0:
        told = await _events(engine, running, began, is_enough=has_died)
        if not has_got_only_quit(told, stop_signal):
            return await _was_stopped(engine, told, stop_signal)
    # Many programs end with another code when they are stopped. An earlier signal, such as one that
    # asks for a report, has not ended them.
    lately = max(began, end - running.stop_grace_ms // 1_000 - BEFORE_S)
    told = await _events(engine, running, lately, is_enough=has_died)
    if await _was_stopped(engine, told, stop_signal):
        return True
    return None if running.exit_code != 0 else False


async def _was_stopped(engine: Engine, told: str, stop_signal: str) -> bool:
    """Whether something has stopped an ended container, by its events. If the event of its end is
    missing, the engine was restarted, or has dropped it because of many others; then the container
    probably ended by itself."""
    if has_died(told):
        return not ended_alone(told, stop_signal)
    soon = SystemClock().now() // 1_000 + 1  # includes all events up to now
    everything = await _read_events(engine, {"since": "0", "until": str(soon)})
    count = len(actions_in(everything.decode(errors="replace")))
    return len(everything) < EVENTS_BYTES_MAX and count < EVENTS_KEPT


async def _events(
    engine: Engine, running: Running, since: int, is_enough: Callable[[str], bool] | None = None
) -> str:
    """The events around the end of a container, one per line; until that *is_enough*, or
    else until AFTER_S after the end, or until now: the engine may have noted the end late."""
    end = (running.finished_at or 0) // 1_000
    now = SystemClock().now() / 1_000
    awaited = max(end, min(end + LATE_S, int(now))) + AFTER_S + 1
    names = ["oom", "die", "kill"]
    query = {
        "since": str(since),
        "until": f"{max(awaited, now):.3f}",
        "filters": json.dumps({"container": [running.container_id], "event": names}),
    }
    return (await _read_events(engine, query, is_enough)).decode(errors="replace")


async def was_paused(engine: Engine, container: str, since: Millis) -> bool:
    """Whether a container is paused, or was at some time since then; False if the engine cannot
    show it. Raises RuntimeFailure(temporary=True)."""
    api = await engine.connect()
    try:
        if (await engine.read(api.inspect_container, container))["State"]["Paused"]:
            return True
        query = {
            "since": f"{since / 1_000:.3f}",
            "until": f"{SystemClock().now() / 1_000:.3f}",
            "filters": json.dumps({"container": [container], "event": ["unpause"]}),
        }
        return bool(await _read_events(engine, query))
    except docker.errors.NotFound, TimeoutError:
        return False
    except RuntimeFailure as failure:
        if failure.temporary:
            raise
        return False


async def _read_events(
    engine: Engine, query: Mapping[str, str], is_enough: Callable[[str], bool] | None = None
) -> bytes:
    told = b""
    async with asyncio.timeout(READ_S):
        reader, writer = await engine.open("GET", "/events", query, None)
        async with closing(writer):
            try:
                while more := await reader.read(EVENTS_BYTES_MAX - len(told)):
                    told += more
                    if is_enough and is_enough(told.decode(errors="replace")):
                        break
            except OSError as error:
                why = f"the Docker Engine closed the connection: {error}"
                raise RuntimeFailure(why, temporary=True) from error
    return told
