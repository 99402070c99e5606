"""What nodes that run processes lack: images, and volumes of file servers and plugins.

Such a node mounts nothing, so it only has a volume if it reports a folder of that name. On any
other one, a task would start without its data.
"""

from collections.abc import Sequence
from typing import Final

from controlplane.state.tables import Node
from orb.ids import ServiceKey
from orb.spec import MountKind, TaskSpec

PROCESSES: Final = "process"
"""The runtime that mounts nothing."""


def needs_image(spec: TaskSpec) -> bool:
    """Whether the task only has the command of its image, so that it cannot run as a process."""
    return not (spec.container.entrypoint or spec.container.command)


def lacks_engine(node: Node, spec: TaskSpec) -> bool:
    """Whether the node runs processes, and the task needs its image."""
    return node.facts.runtime == PROCESSES and needs_image(spec)


def remote_volumes(service: ServiceKey, spec: TaskSpec) -> tuple[str, ...]:
    """The full names of the task's volumes of file servers and plugins."""
    return tuple(
        f"{service.environment}.{service.app}.{mount.source}"
        for mount in spec.container.mounts
        if mount.kind is MountKind.VOLUME and not mount.is_local
    )


def missing_on(node: Node, volumes: Sequence[str]) -> str:
    """The first of these remote volumes that the node cannot provide; empty if there is none."""
    if node.facts.runtime != PROCESSES:
        return ""
    return next((volume for volume in volumes if volume not in node.facts.volumes), "")
