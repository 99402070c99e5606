"""Explains placements: why a task is on its node, why it waits, and where a new spec would go."""

from dataclasses import dataclass

from controlplane.scheduler.choice import place
from controlplane.scheduler.explain import Refusal, refusal, why_there
from controlplane.scheduler.one_pass import Pass
from controlplane.scheduler.pending import placement_requests
from controlplane.scheduler.place import Scheduler
from controlplane.scheduler.placement_request import Demands, PlacementRequest
from controlplane.state.commands import AssignTasks
from controlplane.state.tables import State, Task
from orb.ids import NodeName, ServiceKey, TaskId
from orb.spec import DEFAULT_ENVIRONMENT, ServiceSpec


@dataclass(frozen=True, slots=True)
class Explanation:
    """An explanation for one task, or for all tasks of a spec."""

    text: str
    nodes: tuple[NodeName, ...] = ()
    """The present or expected node of each task that has one."""
    waiting: int = 0
    """The number of tasks without a node."""
    refusal: Refusal | None = None
    """Why they have no node, if none has room now."""

    def __str__(self) -> str:
        return self.text


def explain_task(state: State, task: TaskId) -> Explanation:
    """Why the task is on its node, or why it waits. Raises KeyError for an unknown task."""
    subject = state.tasks[task]
    if subject.node is not None:
        return Explanation(f"on {subject.node}: {_why_placed(subject)}", (subject.node,))
    if not subject.wanted:
        return Explanation("it needs no node: it has ended, or was told to stop")
    waiting = placement_requests(state, Demands())
    now = Scheduler().begin(state, waiting)
    now.run(waiting)
    return _of_pending(
        now,
        next(request for request in waiting if task in (*request.tasks, *request.companion_tasks)),
        task,
    )


def _why_placed(task: Task) -> str:
    return task.placed or "it was placed before reasons were kept"


def _of_pending(now: Pass, request: PlacementRequest, task: TaskId) -> Explanation:
    for command in now.commands:
        if isinstance(command, AssignTasks) and task in command.tasks:
            node = command.nodes[command.tasks.index(task)]
            return Explanation(f"about to go to {node}: {command.why}", (node,))
    waits = now.pending[task]
    no = refusal(now.room, request)
    return Explanation(waits, waiting=1, refusal=no)


def explain_spec(state: State, spec: ServiceSpec, service: ServiceKey | None = None) -> Explanation:
    """Where the replicas of *spec* would be placed now, after all waiting tasks.

    Nothing is preempted for them. *service* determines their neighbours; without it, the spec
    counts as a new service.
    """
    key = service or ServiceKey(DEFAULT_ENVIRONMENT, "", spec.name)
    scheduler, demands = Scheduler(), Demands()
    waiting = placement_requests(state, demands)
    now = scheduler.begin(state, waiting)
    now.run(waiting)
    demand = demands.of((key, 0), spec.task)
    names = now.room.candidates.names
    if spec.is_global:
        wanted = [PlacementRequest(key, spec.priority, demand, home=name) for name in names]
    else:
        wanted = [PlacementRequest(key, spec.priority, demand)]
    rows: list[int] = []
    whys: list[str] = []
    no: Refusal | None = None
    for request in wanted:
        count = 1 if spec.is_global else spec.replicas
        placed = place(now.room, request, count)
        rows += placed
        if placed:
            whys = [why_there(now.room, request, placed)]
        if len(placed) < count:
            no = refusal(now.room, request)
    total = len(names) if spec.is_global else spec.replicas
    return _of_spec(total, [names[row] for row in rows], whys, no)


def _of_spec(total: int, nodes: list[NodeName], whys: list[str], no: Refusal | None) -> Explanation:
    waiting = total - len(nodes)
    parts = [f"{len(nodes)} of {total} would be placed"]
    if whys:
        parts.append(whys[0])
    if no is not None:
        parts.append(str(no))
    return Explanation(
        ": ".join(parts[:2]) + "".join(f"; {part}" for part in parts[2:]), tuple(nodes), waiting, no
    )
