"""Corrects the engine's list of containers.

On a full disk the engine cannot store the start or the end of a container. It then goes on listing
it as created or running, with its former addresses, while an inspection shows the real state.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Final

import docker.errors

from agent.runtime.base import Running, RuntimeFailure
from agent.runtime.containers.engine import Engine

MAY_RUN: Final = ("created", "running", "paused", "restarting")
"""The states in which the engine can list a running container."""
INSPECTION_SECONDS_MAX: Final = 1.0
"""After this time the list counts: an inspection waits for a start, and DNS queries for this."""


async def still_runs(engine: Engine, listed: Mapping[str, Any]) -> bool:
    """Whether a container that is listed as running or paused has not ended. Raises
    RuntimeFailure(temporary=True)."""
    if listed["State"] not in {"running", "paused"}:
        return False
    api = await engine.connect()
    try:
        inspected = await engine.read(api.inspect_container, listed["Id"])
    except docker.errors.NotFound:
        return False
    except RuntimeFailure as failure:
        if failure.temporary:
            raise
        return True  # a damaged one: only the list tells
    return bool(inspected["State"]["Running"])


async def really_running(
    engine: Engine, listed: Sequence[Mapping[str, Any]], shown: Mapping[str, Running]
) -> list[Mapping[str, Any]]:
    """The *listed* containers that run, with their present addresses. Only those are inspected
    that were *shown* in another state."""
    found = await asyncio.gather(*(_if_running(engine, one, shown) for one in listed))
    return [one for one in found if one is not None]


async def _if_running(
    engine: Engine, listed: Mapping[str, Any], shown: Mapping[str, Running]
) -> Mapping[str, Any] | None:
    runs, before = listed["State"] != "created", shown.get(listed["Id"])
    if before is None or before.running == runs:
        return listed if runs else None
    try:
        async with asyncio.timeout(INSPECTION_SECONDS_MAX):
            api = await engine.connect()
            inspected = await engine.read(api.inspect_container, listed["Id"])
    except docker.errors.NotFound:
        return None
    except RuntimeFailure, TimeoutError:
        return listed if runs else None
    if not inspected["State"]["Running"]:
        return None
    return {**listed, "NetworkSettings": inspected["NetworkSettings"]}
