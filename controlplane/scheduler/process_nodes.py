"""What nodes that run processes lack: images, and volumes of file servers and plugins.

Such a node mounts nothing, so it only has a volume if it reports a folder of that name. On any
other one, a task would start without its data.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from controlplane.state.tables import Node, Service, State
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


@dataclass(frozen=True)
class GlobalsWithImages:
    """Keeps global services that need their image off nodes that run processes. Without any
    engine they go there all the same, so that they fail and say why."""

    state: State

    def leaves_out(self, service: Service, node: Node) -> bool:
        """Whether the service, or one whose container it joins, could only fail on the node."""
        if node.facts.runtime != PROCESSES or not self._has_engines:
            return False
        ties = self.state.ties.get(service.key.owner)
        follows = {} if ties is None else ties.follows
        names = [service.key.service]
        for name in names:
            names += [one for one in follows.get(name, ()) if one not in names]
        found = (self.state.services.get(ServiceKey(*service.key.owner, one)) for one in names[1:])
        return any(needs_image(one.spec.task) for one in (service, *found) if one is not None)

    @cached_property
    def _has_engines(self) -> bool:
        return any(node.facts.runtime != PROCESSES for node in self.state.nodes.values())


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
