"""Finds the anonymous volumes that a container needs, and those in which earlier containers keep
data."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from posixpath import join, normpath
from typing import Any, Final

from agent.runtime.containers.body import LABEL_REPLICA
from orb.ids import ReplicaKey
from orb.spec import Mount, MountKind
from orb.volumes import is_nameless, keeps_data, nameless
from orb.work import Assignment

_ENGINES_OWN: Final = re.compile("[0-9a-f]{64}")
"""The engine's names of anonymous volumes, which older agents used."""

Container = Mapping[str, Any]
"""A container as the engine lists or inspects it."""


def nameless_data(
    assignment: Assignment, declared: Iterable[str], joined: Iterable[str]
) -> Sequence[Mount]:
    """The anonymous mounts that hold data. *declared* are the volumes of the image. Excluded are
    those that a mount or file of the manifest covers, or that are *joined* from other
    containers."""
    container = assignment.spec.container
    taken = {normpath(each) for each in (*joined, *container.tmpfs)}
    taken.update(normpath(mount.target) for mount in container.mounts)
    taken.update(normpath(grant.target) for grant in container.files)
    folders = [each for each in dict.fromkeys(map(normpath, declared)) if each not in taken]
    added = (Mount(kind=MountKind.ANONYMOUS, target=folder) for folder in folders)
    found = (*container.mounts, *added)
    return [each for each in found if each.kind is MountKind.ANONYMOUS and keeps_data(each.target)]


def with_names(assignment: Assignment, mounts: Sequence[Mount]) -> Assignment:
    """The task with a volume of its replica for each of these mounts."""
    container = assignment.spec.container
    named = [
        replace(mount, kind=MountKind.VOLUME, source=nameless(assignment.replica, mount.target))
        for mount in mounts
    ]
    others = (mount for mount in container.mounts if mount not in mounts)
    container = replace(container, mounts=(*others, *named))
    return replace(assignment, spec=replace(assignment.spec, container=container))


def data_at(container: Container, folder: str) -> str:
    """The path on the node of the anonymous volume that a container mounts at *folder*; empty:
    none."""
    return next((str(m["Source"]) for m in _nameless(container) if m["Destination"] == folder), "")


def kept_in(container: Container) -> tuple[str, ...]:
    """The folders of a container with data in anonymous volumes: its own, and those of others that
    it may write to by `volumes_from`."""
    mounts = (*_nameless(container), *_of_others(container))
    return tuple(sorted({str(mount["Destination"]) for mount in mounts}))


def _of_others(container: Container) -> Iterator[Mapping[str, Any]]:
    if (container.get("HostConfig") or {}).get("VolumesFrom"):
        for mount in container.get("Mounts") or ():
            if mount.get("RW") and is_nameless(mount.get("Name") or ""):
                yield mount


def replica_of(container: Container) -> ReplicaKey | None:
    """The replica that a container belongs to; None: unknown."""
    labels = (container.get("Config") or container).get("Labels") or {}
    words = str(labels.get(LABEL_REPLICA, "")).split("/")
    if len(words) != 4 or not words[3].isdigit():
        return None
    return ReplicaKey(words[0], words[1], words[2], int(words[3]))


def kept_by_engine(container: Container) -> Mapping[str, str]:
    """Data that the engine deletes with the container, created by an older agent: the path on the
    node for each folder."""
    mounts = (each for each in _nameless(container) if is_named_by_engine(each))
    return {str(mount["Destination"]): str(mount["Source"]) for mount in mounts}


def is_named_by_engine(mount: Mapping[str, Any]) -> bool:
    """Whether a mount has a volume that was created as an anonymous one."""
    return bool(_ENGINES_OWN.fullmatch(mount.get("Name") or ""))


def _nameless(container: Container) -> list[Mapping[str, Any]]:
    replica = replica_of(container)
    if replica is None:
        return []
    return [
        mount
        for mount in _with_absolute_paths(container.get("Mounts") or ())
        if mount["Type"] == "volume"
        and keeps_data(mount["Destination"])
        and (
            is_named_by_engine(mount)
            or mount["Name"].endswith(nameless(replica, mount["Destination"]))
        )
    ]


def _with_absolute_paths(mounts: Sequence[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    """The mounts of a container. The engine mounts `VOLUME data` of an image at `/data`, but below
    one that the container has at `/data` itself."""
    there = {mount["Destination"] for mount in mounts}
    for mount in mounts:
        place = join("/", mount["Destination"])
        if place == mount["Destination"]:
            yield mount
        elif place not in there:
            yield {**mount, "Destination": place}
