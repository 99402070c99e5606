"""Lets replicas wait for data on nodes that still belong to a lost cluster."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from controlplane.scheduler.affinity import has_served
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.state.found_volumes import replica_of
from controlplane.state.tables import State
from orb.ids import Millis, NodeName, ReplicaKey, TaskId

UNSURE_MS: Final = Millis(30_000)
"""How long a task waits for a node that is neither refused nor registered. An agent needs some
seconds to find a new leader, and a node is registered a moment after it was accepted."""


class _Wait(NamedTuple):
    """Since when a task has no news of the node with its data; None if the node is unknown."""

    since: Millis
    node: NodeName | None = None


class ForeignData:
    """The tasks that wait for such data. Only the server that refuses an agent knows its volumes,
    so a new leader knows none at first."""

    def __init__(self, volumes: Callable[[], Mapping[str, NodeName]]) -> None:
        self._volumes = volumes
        """Returns the volumes on nodes that still belong to another cluster."""
        self._waits: dict[TaskId, _Wait] = {}
        self._passed_at = Millis(0)

    def hold_back(self, state: State, waiting: Iterable[PlacementRequest], now: Millis) -> None:
        """Let replicas without a home wait for nodes of a lost cluster that have their volumes."""
        self._begin_pass(state, now)
        foreign = self._volumes()
        anonymous = {key: name for name in foreign if (key := replica_of(name))}
        for request in waiting if foreign or self._waits else ():
            # Named volumes decide: anonymous ones may be much older.
            named = list(_on_nodes(state, request))
            names = named or [anonymous[one] for one in _new(state, request) if one in anonymous]
            was_told = self._waits.get(request.tasks[0], _Wait(now)).node is not None
            if (names or was_told) and request.home is None and not request.blocked:
                node = next((foreign[one] for one in names if one in foreign), None)
                if node is None:
                    self._without_news(state, request, now, is_named=bool(named))
                    continue
                self._waits[request.tasks[0]] = _Wait(now, node)
                request.blocked = (
                    f"waits for its data on {node}, which belongs to another cluster: if this "
                    "cluster replaces that one, run `orb-agent change-cluster` there, else stop "
                    "its agent"
                )

    def _begin_pass(self, state: State, now: Millis) -> None:
        """Drop the tasks that were placed. If another server has led until now, any of the others
        may have waited there. Those that this one knows from earlier wait once more."""
        known = {task: wait for task, wait in self._waits.items() if task in state.unplaced}
        if abs(now - self._passed_at) > UNSURE_MS:
            known = {task: _Wait(now, known.get(task, _Wait(now)).node) for task in state.unplaced}
        self._waits, self._passed_at = known, now

    def _without_news(
        self, state: State, request: PlacementRequest, now: Millis, *, is_named: bool
    ) -> None:
        """Let the tasks wait a little longer. If the node has joined, a single replica goes there;
        several only prefer the nodes with their volumes. `FoundData` leads to anonymous ones."""
        wait = self._waits.get(request.tasks[0])
        if wait is None:
            return
        if wait.node in state.nodes:
            spec = state.services[request.service].spec
            request.home = wait.node if is_named and spec.replicas == 1 else None
        elif now - wait.since < UNSURE_MS:
            request.blocked = "waits some seconds for nodes that may have its data"


def _new(state: State, request: PlacementRequest) -> Iterator[ReplicaKey]:
    """The replicas that have not served in this cluster."""
    keys = (state.tasks[one].replica for one in (*request.tasks, *request.companion_tasks))
    return (key for key in keys if not has_served(state, key))


def _on_nodes(state: State, request: PlacementRequest) -> Iterator[str]:
    """The full names of volumes with data that other nodes may not reach."""
    for task in (state.tasks[one] for one in (request.tasks[0], *request.companion_tasks)):
        app = task.replica.owner.owner
        for mount in state.spec_of(task).container.mounts:
            if mount.is_local or mount.is_of_plugin:
                yield f"{app.environment}.{app.app}.{mount.source}"
