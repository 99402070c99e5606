"""Finds anonymous volumes of which only their nodes know, as after the servers were restored from
an older copy."""

from dataclasses import replace
from functools import cached_property

from controlplane.scheduler.placement_request import Demand
from controlplane.state.tables import State, Task
from orb.lifecycle import NodeStatus, TaskState
from orb.volumes import is_nameless


class AnonymousData:
    """The anonymous volumes that nodes report, for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state

    def volume_of(self, task: Task) -> str:
        """The full name of one of its replica, if the task is the first one or follows one that a
        ready node no longer has; else empty."""
        key = task.replica
        is_first = len(self._state.tasks_of_replica[key]) == 1
        if not (is_first or self._follows_missing_task(task)) or not self._volumes:
            return ""
        return self._volumes.get(f"{key.environment}.{key.app}.{key.service}.{key.number}", "")

    def _follows_missing_task(self, task: Task) -> bool:
        """Whether the last placed task was lost on a node that answers. It may have been replaced
        since the copy, which knows no anonymous volumes of agents of 0.1."""
        tasks = reversed(self._state.tasks_in(task.replica))
        last = next((each for each in tasks if each.node), None)
        if last is None or last.node is None or last.state is not TaskState.LOST:
            return False
        node = self._state.nodes.get(last.node)
        return node is not None and node.status is NodeStatus.READY

    @cached_property
    def _volumes(self) -> dict[str, str]:
        """One volume of each replica, by `environment.app.service.number`."""
        names = (name for node in self._state.nodes.values() for name in node.facts.volumes)
        return {name.rpartition(".")[0]: name for name in sorted(filter(is_nameless, names))}


def preferring(demand: Demand, volume: str) -> Demand:
    """The demand with a preference for nodes that have *volume*, unless it has named volumes."""
    return replace(demand, volumes=(volume,)) if volume and not demand.volumes else demand
