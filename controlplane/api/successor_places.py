"""Whether a node could take a service of a manifest that has not been applied yet."""

from collections.abc import Container

from controlplane.state.diffs import by_name
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, State, Task
from orb.colocation import ties_of
from orb.ids import AppKey, NodeName
from orb.resources import Resources
from orb.spec import AppSpec, Condition, ServiceSpec


class Places:
    """The nodes of a state, for a new *spec* of an app. In doubt, a node takes the service."""

    def __init__(self, state: State, app: AppKey, spec: AppSpec) -> None:
        self.state, self.spec, self.suitability = state, spec, Suitability(state.nodes)
        self._app, self._wanted = app, by_name(spec)
        self._ties = ties_of(spec.services)
        self._promised: dict[NodeName, dict[str, Resources]] = {}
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
        if not needs.fits(node.facts.capacity - self._held(node, new)):
            return f"{node.name} has too little room left"
        return ""

    def promise(self, new: ServiceSpec, node: Node) -> None:
        """Count the service on the node from now on, unless it ends before others start."""
        if not self._ends(new):
            self._promised.setdefault(node.name, {})[new.name] = new.task.reservations

    def _ends(self, new: ServiceSpec) -> bool:
        needs = (need for one in self.spec.services for need in one.depends_on)
        is_awaited = any((n.service, n.condition) == (new.name, Condition.COMPLETED) for n in needs)
        return is_awaited or new.is_job

    def _held(self, node: Node, new: ServiceSpec) -> Resources:
        """What other successors reserve on the node, and the tasks that *new* cannot displace."""
        ties = self._ties
        tied = ties.related_services(new.name) if ties is not None and new.name in ties else ()
        priority = max(self._wanted[name].priority for name in (new.name, *tied))
        firm = (task for task in self.state.tasks_at(node.name) if task.priority >= priority)
        promised = {} if self._ends(new) else self._promised.get(node.name, {})
        others = {**promised, new.name: Resources()}
        kept = (self._kept_by(one) for one in firm if not self._is_of(one, others))
        return sum((*kept, *others.values()), Resources())

    def _is_of(self, task: Task, services: Container[str]) -> bool:
        return task.replica.owner.owner == self._app and task.replica.service in services

    def _kept_by(self, task: Task) -> Resources:
        """The room that the task or the next one of its replica will have on its node."""
        service, had = self.state.services.get(task.replica.owner), self.state.spec_of(task)
        if not task.wanted or service is None or service.spec.is_job:
            return Resources()
        if service.key.owner != self._app:
            return had.reservations
        wanted = self._wanted.get(service.key.service)
        if wanted is None or not (wanted.is_global or task.replica.number <= wanted.replicas):
            return Resources()
        spec = wanted.task
        has_data = spec.local_volumes and spec.local_volumes == had.local_volumes
        is_bound = has_data or self.suitability.count(spec.placement, 2) < 2
        stays = spec.runs_as(had) or (is_bound and spec.placement == had.placement)
        return had.reservations.at_most(spec.reservations) if stays else Resources()
