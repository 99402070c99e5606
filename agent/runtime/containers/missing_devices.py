"""Decides whether a replica tries other nodes at once if one of its devices is missing."""

import contextlib
import re
from typing import Final

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.tasks import ENDED, TaskContainers
from orb.host_paths import is_everywhere
from orb.ids import ReplicaKey
from orb.spec import MountKind
from orb.work import Assignment

_NO_DEVICE: Final = re.compile(r'adding custom device "(.+)": (?:no such file|not a device node)')


class MissingDevices:
    """The devices that the *containers* of an engine do not get."""

    def __init__(self, engine: Engine, containers: TaskContainers) -> None:
        self._engine = engine
        self._containers = containers
        self._unplugged: dict[ReplicaKey, int] = {}
        """The release in which a replica has lost a device. Its container is soon removed."""

    async def explained(self, failure: RuntimeFailure, assignment: Assignment) -> RuntimeFailure:
        """The same failure, with a clear message if a device is missing. The servers then avoid
        this node until the next release. A pulled plug must not cause that: the replica or its
        sidecars may have files here, and the device may be back in a moment."""
        found, container = _NO_DEVICE.search(str(failure)), assignment.spec.container
        if found is None:
            return failure
        has_files = bool(container.volumes_from) or any(
            one.kind is MountKind.VOLUME
            or (one.kind is MountKind.BIND and not is_everywhere(one.source))
            for one in container.mounts
        )
        if not has_files and await self._had(assignment.replica, found[1]):
            self._unplugged[assignment.replica] = assignment.release
        stays = has_files or self._unplugged.get(assignment.replica) == assignment.release
        return RuntimeFailure(f"the device {found[1]} is not on this node", path_missing=not stays)

    async def _had(self, replica: ReplicaKey, path: str) -> bool:
        """Whether an ended container of the replica is known to have run with the device."""
        with contextlib.suppress(RuntimeFailure, docker.errors.NotFound):
            api, listed = await self._engine.connect(), await self._containers.of_replica(replica)
            for identity in (one["Id"] for one in listed if one["State"] in ENDED):
                found = await self._engine.read(api.inspect_container, identity)
                devices = found["HostConfig"].get("Devices") or ()
                if any(one["PathOnHost"] == path for one in devices):
                    return True
        return False
