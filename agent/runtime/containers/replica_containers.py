"""Finds the containers of a replica, with the places of their data on the node."""

from collections.abc import Sequence

import docker.errors

from agent.runtime.containers.anonymous_volumes import Container, kept_by_engine
from agent.runtime.containers.body import LABEL_OWNER, LABEL_REPLICA, Owner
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
        await _with_paths(engine, each)
        for each in found
        if not await has_labels_of_image(each, images)
    ]
    return sorted(ours, key=lambda each: -int(each["Created"]))


async def _with_paths(engine: Engine, listed: Container) -> Container:
    """The engine lists a `VOLUME` of the image without its path: only an inspection has it."""
    if all(kept_by_engine(listed).values()):
        return listed
    api = await engine.connect()
    try:
        inspected = await engine.read(api.inspect_container, listed["Id"])
    except docker.errors.NotFound:
        return listed
    if inspected["HostConfig"].get("VolumesFrom"):  # the data may be another replica's
        return listed
    return {**listed, "Mounts": inspected["Mounts"]}
