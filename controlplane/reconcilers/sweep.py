"""Finds the replicas that need work, in one loop over all tasks; nearly all are at rest."""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from controlplane.reconcilers.replica_tasks import Place, place
from controlplane.state.shares import is_in_steps
from controlplane.state.suitability import Suitability
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Service, State, Task
from orb.ids import Millis, NodeName, ServiceKey, TaskId
from orb.lifecycle import RUN, RUNNING, TERMINAL, Availability, NodeStatus
from orb.spec import REPLICAS_MAX, Placement

PROVE_MS: Final = Millis(2_000)
"""How long a task without a health check must run before it counts as proven."""

NONE_RESTS: Final = 0
"""A revision that no task has. In steps, no replica is at rest: each may need a second task."""


@dataclass(frozen=True, slots=True)
class SweepResult:
    """The result of the loop."""

    orphans: list[Task] = field(default_factory=list)
    """Tasks whose service or replica no longer exists."""
    unsettled: dict[ServiceKey, list[Place]] = field(default_factory=dict)
    """The replicas of each service that may need work, by number."""
    filled: dict[ServiceKey, int] = field(default_factory=dict)
    """How many wanted numbers of each replicated service have had a task."""


@dataclass(slots=True)
class _Expected:
    """What a replica at rest looks like."""

    service: Service
    revision: int
    is_global: bool
    replicas: int
    placement: Placement | None
    """The constraints; None if every node suits."""
    filled: int = 0


def sweep(state: State, now: Millis, suitability: Suitability) -> SweepResult:
    """Skip the replicas at rest: a wanted number with a short history and a single wanted task, of
    the right revision, that has been ready for a while on a node where it may stay."""
    swept, tasks = SweepResult(), state.tasks
    expectations: dict[tuple[str, ...], _Expected] = {
        k: _expected(each) for k, each in state.services.items()
    }
    settled_nodes, proven = _settled_nodes(state), now - PROVE_MS
    for key, ids in state.tasks_of_replica.items():
        expected = expectations.get(key[:3])
        if expected is None:
            swept.orphans.extend(tasks[task] for task in ids)
            continue
        if key.number <= expected.replicas:
            expected.filled += 1
            task = tasks[next(iter(ids))] if len(ids) == 1 else _only_living(tasks, ids)
            if (
                task is not None
                and task.state is RUNNING
                and task.ready_since is not None
                and task.ready_since <= proven
                and task.desired is RUN
                and task.revision == expected.revision
                and task.node is not None
                and task.node in settled_nodes
                and (not expected.is_global or state.replicas[key].home == task.node)
                and (expected.placement is None or suitability.suits(expected.placement, task.node))
            ):
                continue
        _keep(swept, state, expected, [tasks[task] for task in ids], now)
    for places in swept.unsettled.values():
        places.sort(key=lambda each: each.number)
    swept.filled.update(
        (expected.service.key, expected.filled) for expected in expectations.values()
    )
    return swept


def _expected(service: Service) -> _Expected:
    spec = service.spec
    limit = REPLICAS_MAX if spec.is_global else spec.replicas
    placement = spec.task.placement
    is_picky = bool(placement.constraints or placement.platform)
    revision = NONE_RESTS if is_in_steps(service) else service.revision
    return _Expected(service, revision, spec.is_global, limit, placement if is_picky else None)


def _settled_nodes(state: State) -> dict[NodeName, None]:
    """The nodes that answer and are not being drained."""
    return {
        name: None
        for name, node in state.nodes.items()
        if node.status is NodeStatus.READY and node.availability is not Availability.DRAINING
    }


def _only_living(tasks: dict[TaskId, Task], ids: Collection[TaskId]) -> Task | None:
    """The only task that has not ended; None if there are several or the history is long."""
    if len(ids) > 1 + ENDED_TASKS_PER_REPLICA_MAX:
        return None
    living = [task for task in map(tasks.__getitem__, ids) if task.state not in TERMINAL]
    return living[0] if len(living) == 1 else None


def _keep(
    swept: SweepResult, state: State, expected: _Expected, tasks: list[Task], now: Millis
) -> None:
    """Add the replica to the result, or its tasks if an earlier service of that name had them."""
    key = tasks[0].replica
    replica = state.replicas.get(key)
    if replica is None:
        expected.filled -= key.number <= expected.replicas
        swept.orphans.extend(tasks)
    else:
        found = place(expected.service, replica, tasks, now)
        swept.unsettled.setdefault(expected.service.key, []).append(found)
