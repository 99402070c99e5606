"""Chooses another volume of the engine where the one with the usual name does not fit a manifest.

The engine never changes the driver and options of a volume: a new address of an NFS server or
another disk would have no effect, and data would go on to the former place.
"""

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final

import docker.errors

from agent.runtime.containers.body import ENDS_KEPT, FILE_NAME_MAX, LABEL_OWNER, Owner
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.mounts import OwnVolumes
from agent.runtime.containers.volume_places import Volume, is_folder_of_ours, is_stored_by_engine
from orb.spec import MountKind, VolumeSpec
from orb.work import Assignment

LOCAL: Final = "local"
"""The engine's own driver. Others are plugins, whose volumes other nodes may reach."""
DIGITS: Final = 8
"""The length of the digest in a name."""
NEVER: Final = "0001-"
"""How the engine's time starts for what has not happened, as after a wrong address of a disk."""

_Place = tuple[str, Mapping[str, str]]
"""What determines where the data of a volume is: the driver and its options."""


async def with_fitting_volumes(
    engine: Engine, owner: Owner, assignment: Assignment, names: OwnVolumes
) -> Assignment:
    """The task with the names of volumes that have the driver and options of its manifest. Raises
    RuntimeFailure."""
    container, mounts = assignment.spec.container, []
    for mount in container.mounts:
        volume = mount.volume or VolumeSpec(name=mount.source)
        if mount.kind is MountKind.VOLUME and not volume.external:
            usual = names.called(mount)
            name = await _fitting(engine, owner, assignment, volume, usual)
            if name != usual:
                volume = replace(volume, outside_name=name)
                mount = replace(mount, volume=volume)  # noqa: PLW2901 - the same mount
        mounts.append(mount)
    container = replace(container, mounts=tuple(mounts))
    return replace(assignment, spec=replace(assignment.spec, container=container))


async def _fitting(
    engine: Engine, owner: Owner, assignment: Assignment, volume: VolumeSpec, usual: str
) -> str:
    """The engine's name for a volume."""
    if volume.driver not in {"", LOCAL}:
        if volume.outside_name:
            return usual
        # Older agents put the name of the node into that of the volume, or left out the driver.
        for older in (usual, _on_all_nodes(owner, assignment, volume, "")):
            there = await _inspect(engine, older)
            if there and there["Driver"].startswith(volume.driver):
                return older
        return _on_all_nodes(owner, assignment, volume, f"{volume.driver} ")
    found = await _inspect(engine, usual)
    wanted = (LOCAL, volume.driver_opts)
    if found is None or not _is_of_cluster(found, owner):
        return usual
    if volume.outside_name and not volume.driver_opts:
        return usual  # another app may have declared the place of the data that they share
    as_created = (found["Driver"], found.get("Options"))
    if wanted in (as_created, _place(found)) or await _has_served(engine, usual, wanted):
        return usual
    digest = sha256(json.dumps(sorted(volume.driver_opts.items())).encode()).hexdigest()
    return f"{usual[: FILE_NAME_MAX - DIGITS - 1]}-{digest[:DIGITS]}"


def _is_of_cluster(volume: Volume, owner: Owner) -> bool:
    """Whether an agent has created it, perhaps under a former name of its node."""
    return str((volume.get("Labels") or {}).get(LABEL_OWNER)).startswith(f"{owner.cluster}/")


def _on_all_nodes(owner: Owner, assignment: Assignment, volume: VolumeSpec, driver: str) -> str:
    """The name of a plugin's volume: a replica that moves to another node finds its data there."""
    app = assignment.replica.owner.owner
    full = f"{driver}{app.environment}.{app.app}.{volume.name}"
    digest = sha256(full.encode()).hexdigest()[:DIGITS]
    return f"orb-{owner.cluster[:6]}-{digest}-{f'{app.app}-{volume.name}'[-ENDS_KEPT:]}"


def _place(volume: Volume) -> _Place:
    is_plain = is_folder_of_ours(volume) or is_stored_by_engine(volume)
    options = {} if is_plain else volume["Options"]
    return str(volume["Driver"]), options


async def _has_served(engine: Engine, name: str, wanted: _Place) -> bool:
    """Whether a container of an older agent uses the volume although it wanted another place. Its
    data is here, so it stays."""
    api = await engine.connect()
    users = await engine.read(api.containers, all=True, filters={"volume": name})
    for user in users:
        try:
            seen = await engine.read(api.inspect_container, user["Id"])
        except docker.errors.NotFound:
            continue
        has_run = not seen["State"]["StartedAt"].startswith(NEVER)
        if has_run and wanted in _wanted_by(seen, name):
            return True
    return False


def _wanted_by(container: Mapping[str, Any], name: str) -> Iterator[_Place]:
    """The places that a container has asked for when it was created with a volume."""
    for mount in container["HostConfig"].get("Mounts") or ():
        if mount.get("Source") == name:
            driver = (mount.get("VolumeOptions") or {}).get("DriverConfig") or {}
            yield driver.get("Name") or LOCAL, driver.get("Options") or {}


async def _inspect(engine: Engine, name: str) -> Volume | None:
    api = await engine.connect()
    try:
        found: Volume = await engine.read(api.inspect_volume, name)
    except docker.errors.NotFound:
        return None
    return found
