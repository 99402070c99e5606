"""What nodes that run processes lack: images, and volumes of file servers and plugins.

Such a node mounts nothing, so it only has a volume if it reports a folder of that name. On any
other one, a task would start without its data.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from controlplane.state.former_revisions import last_done
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, Service, State
from orb.ids import ServiceKey
from orb.spec import MountKind, ServiceSpec, TaskSpec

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
    """Keeps global services that need their image off nodes that run processes, during one pass."""

    state: State
    suitability: Suitability
    _answers: dict[ServiceKey, bool] = field(default_factory=dict)

    def leaves_out(self, service: Service, node: Node) -> bool:
        """Whether the service, or one whose container it joins, could only fail on the node."""
        if node.facts.runtime != PROCESSES:
            return False
        if service.key not in self._answers:
            self._answers[service.key] = any(map(self._is_for_engines, self._joined(service)))
        return self._answers[service.key]

    def _joined(self, service: Service) -> list[Service]:
        """The service, and those whose containers it joins."""
        ties = self.state.ties.get(service.key.owner)
        follows = {} if ties is None else ties.follows
        names = [service.key.service]
        for name in names:
            names += [one for one in follows.get(name, ()) if one not in names]
        found = (self.state.services.get(ServiceKey(*service.key.owner, one)) for one in names[1:])
        return [service, *filter(None, found)]

    def _is_for_engines(self, service: Service) -> bool:
        """Not if it has just lost its command, or no engine suits it. Its release must then fail
        and say why, instead of stopping replicas or starting none."""
        task = service.spec.task
        if not needs_image(task):
            return False
        good = last_good(self.state, service.key)
        if good is not None and not needs_image(good.task):
            return False
        engines = (one for one in self.state.nodes.values() if one.facts.runtime != PROCESSES)
        return any(self.suitability.suits(task.placement, one.name) for one in engines)


def last_good(state: State, key: ServiceKey) -> ServiceSpec | None:
    """The service in the newest release of its app that was done."""
    app = state.apps.get(key.owner)
    good = None if app is None else last_done(state, app.key, app.release + 1)
    specs = () if good is None else good.spec.services
    return next((one for one in specs if one.name == key.service), None)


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
