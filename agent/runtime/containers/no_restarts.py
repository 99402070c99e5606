"""Keeps the engine from starting the container of an ended task again.

It would run beside its successor, on the same data. The agent stops such a container, but a
database has begun its recovery by then: its lock holds only inside of one container.
"""

from collections.abc import Mapping
from typing import Any, Final, cast

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.docker_endpoints import NO_START, is_barred, networks_of
from orb.logs import Logger

NO_RESTARTS: Final = "no"
"""The restart policy of all tasks: Orb itself replaces them."""

log = Logger("docker")


async def end_restarts(engine: Engine, inspected: Mapping[str, Any]) -> None:
    """Turn off a restart policy that somebody has given the container of a task. With `always`, an
    engine that restarts also starts ended ones, beside their successors on the same volumes."""
    policy = (inspected["HostConfig"].get("RestartPolicy") or {}).get("Name")
    if policy in {None, "", NO_RESTARTS}:
        return
    log.warning("Orb restarts tasks: turns off a restart policy", container=inspected["Name"])
    api, off = await engine.connect(), cast("Any", {"Name": NO_RESTARTS})
    try:
        await engine.change(api.update_container, inspected["Id"], restart_policy=off)
    except RuntimeFailure as failure:  # the next inspection tries again
        log.warning("a restart policy cannot be turned off", why=failure)


async def bar_start(engine: Engine, inspected: Mapping[str, Any]) -> None:
    """Make `docker start` fail for an ended container with writable mounts, as a backup script
    runs it after `docker stop`. The container gets a network that does not exist, and keeps its
    output. One that joins the network of another container cannot get any."""
    writes = any(mount.get("RW") for mount in inspected.get("Mounts") or ())
    has_ended = inspected["State"]["Status"] == "exited"
    if not (has_ended and writes and networks_of(inspected)) or is_barred(inspected):
        return
    api = await engine.connect()
    try:
        await engine.read(api.connect_container_to_network, inspected["Id"], NO_START)
    except (RuntimeFailure, docker.errors.NotFound) as failure:  # it runs again, or is gone
        log.warning("an ended container can be started again", name=inspected["Name"], why=failure)
