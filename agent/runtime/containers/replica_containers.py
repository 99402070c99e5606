"""Finds the containers of a replica, with the places of their data on the node."""

from collections.abc import Mapping, Sequence
from typing import Any

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.anonymous_volumes import Container, is_named_by_engine, kept_by_engine
from agent.runtime.containers.body import LABEL_OWNER, LABEL_REPLICA, LABEL_TASK, Owner
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.tasks import has_labels_of_image
from orb.ids import ReplicaKey


async def containers_of(engine: Engine, owner: Owner, replica: ReplicaKey) -> Sequence[Container]:
    """The containers of a replica, newest first, without those of images that `docker commit` has
    made of them. Raises RuntimeFailure."""
    api, images = await engine.connect(), Images(engine)
    labels = [
        f"{LABEL_OWNER}={owner.label}",
        f"{LABEL_REPLICA}={replica.environment}/{replica.app}/{replica.name}",
    ]
    found = await engine.read(api.containers, all=True, filters={"label": labels})
    ours = [
        await _with_own_data(engine, each)
        for each in found
        if not await has_labels_of_image(each, engine, images)
    ]
    return sorted(ours, key=_turn, reverse=True)


def _turn(listed: Container) -> tuple[int, int]:
    """Higher for a later container. The number of its task comes first: clocks are set back."""
    task = listed["Labels"].get(LABEL_TASK, "")
    return int(task) if task.isdecimal() else 0, int(listed["Created"])


async def _with_own_data(engine: Engine, listed: Container) -> Container:
    """The container without mounts that only look like anonymous volumes of its own."""
    if not kept_by_engine(listed):
        return listed
    mounts = []
    for mount in listed["Mounts"]:
        if not is_named_by_engine(mount):
            mounts.append(mount)
        elif await _is_own(engine, listed, mount["Name"]):
            mounts.append({**mount, "Source": mount["Source"] or await _path(engine, mount)})
    return {**listed, "Mounts": mounts}


async def _is_own(engine: Engine, listed: Container, volume: str) -> bool:
    """Whether the engine has created the volume for this container, and no task uses it as an
    external one. Later containers have it by `volumes_from`."""
    api = await engine.connect()
    users = await engine.read(api.containers, all=True, filters={"volume": volume})
    if not users or users[-1]["Id"] != listed["Id"]:  # the engine lists the newest first
        return False
    tasks = (each for each in users if LABEL_OWNER in (each.get("Labels") or {}))
    return not any([await _asks_for(engine, each, volume) for each in tasks])


async def _asks_for(engine: Engine, listed: Container, volume: str) -> bool:
    """Whether a container has named the volume. A damaged one must not block its replica."""
    api = await engine.connect()
    try:
        inspected = await engine.read(api.inspect_container, listed["Id"])
    except (RuntimeFailure, docker.errors.NotFound) as failure:
        if isinstance(failure, RuntimeFailure) and failure.temporary:
            raise
        return False
    return any(one.get("Source") == volume for one in inspected["HostConfig"].get("Mounts") or ())


async def _path(engine: Engine, mount: Mapping[str, Any]) -> str:
    """The engine lists a `VOLUME` of the image without its path. Empty: the volume is gone."""
    api = await engine.connect()
    try:
        return str((await engine.read(api.inspect_volume, mount["Name"]))["Mountpoint"])
    except docker.errors.NotFound:
        return ""
