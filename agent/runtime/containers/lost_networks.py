"""Notices running containers that have lost their network. Their health checks may still succeed.

`docker restart` gives a container new namespaces, and those that had joined it stay in the former
ones. If the agent sees the end in between, the servers replace them all; but it may miss that.
"""

import contextlib
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import docker.errors

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.observed import millis_of
from agent.runtime.docker_endpoints import networks_of

DISCONNECTED: Final = (
    "its container was disconnected from all networks: `docker network connect` it again, or "
    "restart the service"
)
LEFT_BEHIND: Final = "the container that it joins was restarted from outside"
_JOINED: Final = {"NetworkMode": "net", "IpcMode": "ipc"}
"""The namespace by the engine's setting. Joined processes end with the container."""


async def with_losses(engine: Engine, inspected: Mapping[str, Any], running: Running) -> Running:
    """The task of an inspected container that runs, with what it has lost."""
    if running.has_network and not networks_of(inspected):
        return replace(running, is_disconnected=True, remark=DISCONNECTED)
    for setting, kind in _JOINED.items():
        other = str(inspected["HostConfig"].get(setting)).partition("container:")[2]
        if other and await _has_left(engine, other, running, kind):
            return replace(running, fault=LEFT_BEHIND)
    return running


async def _has_left(engine: Engine, other: str, running: Running, kind: str) -> bool:
    """Whether the *other* container has started later, in another namespace. One sign is not
    enough: a clock may be set back, and a program may create a namespace."""
    with contextlib.suppress(RuntimeFailure, docker.errors.NotFound, OSError):
        api = await engine.connect()
        state = (await engine.read(api.inspect_container, other))["State"]
        is_later = (millis_of(state["StartedAt"]) or 0) > (running.started_at or 0)
        return is_later and _namespace(state["Pid"], kind) != _namespace(running.pid, kind)
    return False


def _namespace(pid: int, kind: str) -> Path:
    return Path(f"/proc/{pid}/ns/{kind}").readlink()
