"""Finds anonymous volumes that tie no replica to their nodes, but that a task may use: those of a
former image, and those that only nodes know, as after a restore of the servers."""

from dataclasses import replace
from functools import cached_property

from controlplane.scheduler.placement_request import Demand
from controlplane.state import last_uses
from controlplane.state.expected_folders import has_run
from controlplane.state.tables import State, Task
from orb.lifecycle import NodeStatus, TaskState
from orb.volumes import is_nameless, nameless


class AnonymousData:
    """The anonymous volumes that nodes report, for one pass."""

    def __init__(self, state: State) -> None:
        self._state = state

    def volume_of(self, task: Task) -> str:
        """The full name of one of its replica, if the task is the first one, has a new image, or
        follows one that a ready node no longer has; else empty."""
        return self._unrecorded(task) or self._of_former_image(task)

    def _of_former_image(self, task: Task) -> str:
        """A new image may declare a volume that the last good one lacked."""
        key, spec = task.replica, self._state.spec_of(task)
        folders = last_uses.of_last_image(self._state, key, spec) if self._state.used_on else []
        if not folders or has_run(self._state, key, spec):
            return ""
        return f"{key.environment}.{key.app}.{nameless(key, folders[0])}"

    def _unrecorded(self, task: Task) -> str:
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
