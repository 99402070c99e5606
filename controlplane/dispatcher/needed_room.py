"""Finds the replaced tasks whose room another task waits for. Their requests must not last long."""

from typing import Final

from controlplane.state.suitability import Suitability
from controlplane.state.tables import State, Task
from orb.ids import Millis, NodeName, TaskId

ROOM_MS: Final = Millis(5_000)
"""A task that has found no node for this long needs room."""


class NeededRoom:
    """Remembers since when tasks have waited for a node, while somebody asks."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._since: dict[TaskId, Millis] = {}
        self._waiting: list[Task] | None = None
        """One task of each kind that needs room; None if that has to be read again."""
        self._of_node: dict[NodeName, bool] = {}

    def look_again(self) -> None:
        """Drop the answers: the state or the time has changed."""
        self._waiting = None
        self._of_node.clear()

    def is_held_by(self, task: Task, now: Millis) -> bool:
        """Whether a task of its service needs room, or another one that would fit on its node."""
        waiting = self._waiting = self._read(now) if self._waiting is None else self._waiting
        if any(one.replica.owner == task.replica.owner for one in waiting):
            return True
        if not waiting or task.node is None or task.node not in self._state.nodes:
            return False
        if task.node not in self._of_node:
            self._of_node[task.node] = self._would_fit(waiting, task.node)
        return self._of_node[task.node]

    def _read(self, now: Millis) -> list[Task]:
        state = self._state
        self._since = {task: self._since.get(task, now) for task in state.unplaced}
        late = (state.tasks[task] for task, at in self._since.items() if now - at >= ROOM_MS)
        return [*{(t.replica.owner, t.revision, self._home(t)): t for t in late}.values()]

    def _would_fit(self, waiting: list[Task], node: NodeName) -> bool:
        """Whether one of them lacks only the room of the tasks that are stopping there."""
        state, suitability = self._state, Suitability(self._state.nodes)
        whole, held = state.nodes[node].facts.capacity, state.reserved[node]
        staying = held
        for task in state.tasks_at(node):
            staying = staying if task.wanted else staying - state.spec_of(task).reservations
        specs = (state.spec_of(one) for one in waiting if self._home(one) in {None, node})
        return any(
            spec.reservations.fits_beside(staying, whole)
            and not spec.reservations.fits_beside(held, whole)
            and suitability.suits(spec.placement, node)
            for spec in specs
        )

    def _home(self, task: Task) -> NodeName | None:
        replica = self._state.replicas.get(task.replica)
        return None if replica is None else replica.home
