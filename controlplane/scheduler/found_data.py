"""Ties replicas to the anonymous volumes that they had before the servers lost their data
(controlplane.state.found_volumes). On another node, they would start empty."""

from collections.abc import Iterable, Mapping
from functools import cache, cached_property, partial

from controlplane.scheduler.amounts import listed
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.state import colocation, found_volumes
from controlplane.state.former_folders import covered
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, State
from orb.ids import NodeName, ReplicaKey, ServiceKey
from orb.lifecycle import Availability, TaskState
from orb.spec import TaskSpec
from orb.volumes import nameless


class FoundData:
    """The nodes with such volumes, for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._suitability = Suitability(state.nodes)
        self._runs_without_data = cache(partial(_runs_without_data, state))

    def lead(self, waiting: Iterable[PlacementRequest]) -> None:
        """Give requests without a home that node, or a reason to wait. A marked replica must have a
        request of its own."""
        state = self._state
        for request in waiting if state.used_on else ():
            if request.home is not None or request.blocked or request.current_nodes:
                continue
            task = state.tasks[request.tasks[0]]
            group = colocation.group(state, task.replica) if request.replica else ()
            marked = [one for one in (task.replica, *group) if found_volumes.node_of(state, one)]
            if not marked:
                continue
            members = {one: state.services[one.owner].spec.task for one in group}
            members[task.replica] = state.spec_of(task)
            if not any(self._seeks_other_data(*one) for one in members.items()):
                found = (self._nodes(one, members) for one in marked)
                if nodes := next(filter(None, found), None):
                    _tie(request, nodes)

    def _seeks_other_data(self, key: ReplicaKey, spec: TaskSpec) -> bool:
        """Whether named volumes or bound folders decide: the anonymous ones may be much older."""
        replica = self._state.replicas.get(key)
        is_searching = replica is not None and bool(replica.missing_paths)
        return is_searching or bool(spec.local_volumes)

    def _nodes(self, key: ReplicaKey, members: Mapping[ReplicaKey, TaskSpec]) -> list[Node]:
        """The nodes that suit all *members*, and have a volume that the replica would get."""
        state = self._state
        if state.services[key.owner].spec.is_job or self._runs_without_data(key.owner):
            return []
        replaced = tuple(nameless(key, folder) for folder in covered(members[key], state.rules))
        names = {name for name, one in self._volumes.get(key, ()) if not one.endswith(replaced)}
        return [
            state.nodes[name]
            for name in sorted(names)
            if all(self._suitability.suits(spec.placement, name) for spec in members.values())
        ]

    @cached_property
    def _volumes(self) -> dict[ReplicaKey, list[tuple[NodeName, str]]]:
        found: dict[ReplicaKey, list[tuple[NodeName, str]]] = {}
        for node in self._state.nodes.values():
            for volume in node.facts.volumes:
                if (key := found_volumes.replica_of(volume)) is not None:
                    found.setdefault(key, []).append((node.name, volume))
        return found


def _runs_without_data(state: State, key: ServiceKey) -> bool:
    """Whether a running task shows that the service has no anonymous volumes, so that those on the
    nodes are of a former image. An agent of 0.1 tells neither them nor its machine."""
    service = state.services[key]
    tasks = (task for one in state.replicas_in(key) for task in state.tasks_in(one.key))
    running = (one for one in tasks if one.wanted and one.state is TaskState.RUNNING)
    nodes = (one.node for one in running if one.node and one.revision == service.revision)
    return not service.keeps and any(state.nodes[name].facts.machine for name in nodes)


def _tie(request: PlacementRequest, nodes: list[Node]) -> None:
    node, *others = [one for one in nodes if one.availability is Availability.ACTIVE] or nodes
    if others:
        request.blocked = (
            f"its anonymous volumes are on {listed([one.name for one in nodes])}, and Orb cannot "
            "tell which are the newest: until it runs, cordon all of these but the right one"
        )
        return
    request.home, request.home_reason = node.name, f"its anonymous volumes are on {node.name}"
    if node.facts.disk_full or node.name in request.avoid:
        fault = f"whose disk is {node.facts.disk_fault}"
        request.blocked = (
            f"{request.home_reason}, {fault if node.facts.disk_full else 'where it cannot start'}: "
            f"repair that, or start it empty with the constraint `node.hostname != {node.name}`"
        )
