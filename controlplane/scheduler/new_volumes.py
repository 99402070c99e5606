"""Keeps a shared volume from being created on two nodes, and others from being placed without it.

Once a task runs, homes and `last_uses` have the node of its volumes. This covers the time before,
from the pass that gives the task its node. Every unit is checked here just before it is placed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from controlplane.scheduler.data_nodes import counterparts, has_its_data
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.waiting_joiners import display_name
from controlplane.state import colocation, last_uses
from controlplane.state.last_uses import Data
from controlplane.state.other_apps import created_data
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.lifecycle import TaskState


@dataclass(slots=True)
class NewVolumes:
    """The shared volumes of tasks that have a node and do not run yet."""

    state: State
    _given: dict[Data, tuple[NodeName, ReplicaKey]] = field(default_factory=dict)
    """Those of the tasks that this pass has placed."""
    _with_data: set[ReplicaKey] = field(default_factory=set)
    """The replicas with any local data that this pass has placed."""
    _named: dict[str, ReplicaKey] = field(default_factory=dict)
    """The volumes with the same name in all apps, of the tasks that this pass has placed."""
    _compared: dict[PlacementRequest, int] = field(default_factory=dict)
    """How many of those there were at the last turn of a group; each task may get a turn."""

    def note_named(self, tasks: Sequence[TaskId]) -> None:
        """Record that the tasks have a node."""
        for task in (self.state.tasks[name] for name in tasks):
            for data in created_data(self.state, task):
                self._named.setdefault(data, task.replica)

    def why_other_app_is_first(self, request: PlacementRequest) -> str:
        """Why the tasks wait for the next pass, which leads them to the node that this one has
        given to a volume of theirs; empty if they need not."""
        if request.home is not None or self._compared.get(request, 0) == len(self._named):
            return ""
        self._compared[request] = len(self._named)
        for task in (self.state.tasks[one] for one in request.undecided_tasks):
            for other in filter(None, map(self._named.get, created_data(self.state, task))):
                if other.owner.owner != task.replica.owner.owner:
                    return f"waits for {display_name(other)}, which starts with the same volume"
        return ""

    def note(self, tasks: list[TaskId], node: NodeName) -> None:
        """Record that the tasks go to the node."""
        for task in (self.state.tasks[name] for name in tasks):
            if has_its_data(self.state, task):
                self._with_data.add(task.replica)
            for data in self._shared(task):
                self._given.setdefault(data, (node, task.replica))

    def why_it_waits(self, unit: PlacementRequest) -> str:
        """Why the unit could get another node than a volume that is about to be created for it;
        empty if it could not."""
        if unit.replica is None:
            return ""
        is_free = unit.home is None and bool(self._with_data)
        for other in colocation.group(self.state, unit.replica) if is_free else ():
            if other in self._with_data and other.number == unit.replica.number:
                return f"goes where {display_name(other)} runs, which has no node yet"
        for task in (self.state.tasks[name] for name in unit.undecided_tasks):
            for data in self._shared(task):
                if unit.home and last_uses.has_copy(self.state, task.replica, data, unit.home):
                    continue
                users = dict(self._starting(task.replica, data))
                if users and unit.home not in users:
                    node, other = next(iter(users.items()))
                    return (
                        f"waits for {display_name(other)}, which starts on {node} with the volume "
                        f"{data.name} that it shares with {task.replica.name}"
                    )
        return ""

    def _shared(self, task: Task) -> Iterator[Data]:
        ties = self.state.ties.get(task.replica.owner.owner)
        if ties is not None and task.replica.service in ties.shares:
            yield from last_uses.named(task.replica, self.state.spec_of(task))

    def _starting(self, key: ReplicaKey, data: Data) -> Iterator[tuple[NodeName, ReplicaKey]]:
        if data in self._given:
            yield self._given[data]
            return
        for other in counterparts(self.state, key):
            for task in self.state.tasks_in(other):
                if task.node and task.state < TaskState.RUNNING and data in self._shared(task):
                    yield task.node, other
