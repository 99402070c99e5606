"""Whether a node could take a service of a manifest that has not been applied yet."""

from controlplane.state.diffs import by_name
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, State, Task
from orb.ids import AppKey
from orb.resources import Resources
from orb.spec import AppSpec, ServiceSpec


class Places:
    """The nodes of a state, for a new *spec* of an app. In doubt, a node takes the service."""

    def __init__(self, state: State, app: AppKey, spec: AppSpec) -> None:
        self.state, self.spec, self.suitability = state, spec, Suitability(state.nodes)
        self._app, self._wanted = app, by_name(spec)
        self._priority = max((one.priority for one in spec.services), default=0)
        """Services that must be on one node share the highest of their priorities."""
        self._why_no_node: dict[str, str] = {}

    def why_no_node(self, new: ServiceSpec) -> str:
        """The objection of the first node, if all nodes have one; else empty."""
        if new.name not in self._why_no_node:
            nodes = self.state.nodes.values()
            reasons = (self.objection(new, node, is_open=node.schedulable) for node in nodes)
            first = next(reasons, "")
            self._why_no_node[new.name] = first if first and all(reasons) else ""
        return self._why_no_node[new.name]

    def objection(self, new: ServiceSpec, node: Node, *, is_open: bool) -> str:
        """Why the node takes no task of the service; empty if it may."""
        if not is_open:
            return f"{node.name} takes no tasks now"
        if node.facts.disk_full:
            return f"the disk of {node.name} is {node.facts.disk_fault}"
        if not self.suitability.suits(new.task.placement, node.name):
            return f"{node.name} does not satisfy its constraints or platform"
        needs = new.task.reservations
        if not needs.fits(node.facts.capacity):
            return f"it reserves more than {node.name} has"
        if not needs.fits(node.facts.capacity - self._held(node)):
            return f"{node.name} has too little room left"
        return ""

    def _held(self, node: Node) -> Resources:
        """What the tasks reserve that stay on the node, and that the app could not displace."""
        staying = (task for task in self.state.tasks_at(node.name) if self._stays(task))
        firm = (task for task in staying if task.priority >= self._priority)
        return sum((self.state.spec_of(task).reservations for task in firm), Resources())

    def _stays(self, task: Task) -> bool:
        service = self.state.services.get(task.replica.owner)
        if not task.wanted or service is None or service.spec.is_job:
            return False
        if service.key.owner != self._app:
            return True
        wanted = self._wanted.get(service.key.service)
        if wanted is None or not wanted.task.runs_as(self.state.spec_of(task)):
            return False
        return wanted.is_global or task.replica.number <= wanted.replicas
