"""Views of replicas; the main task of a replica determines its view."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from controlplane.api.closed_databases import doubt_about, shows_ready
from controlplane.api.look import Filter, Look, reported
from controlplane.reconcilers.next_steps import Next, next_step
from controlplane.scheduler.preempt import why_displaced
from controlplane.state.last_tasks import without_outlived
from controlplane.state.tables import State, Task
from orb.cluster import ReplicaView, TaskView
from orb.errors import InvalidInput
from orb.ids import Millis, ReplicaKey
from orb.lifecycle import Desired, NodeStatus, TaskState

NO_TASK_YET: Final = "it has no task yet"


class StateReason(NamedTuple):
    """The reason for the state of a task or replica."""

    message: str
    """The text for people; empty if the state explains itself."""
    cause: str
    """The message without times; empty for conditions that pass by themselves."""


TRIED_AGAIN: Final = "it is tried again"
NO_REASON: Final = StateReason("", "")


def replicas(look: Look, wanted: Filter) -> Iterator[ReplicaView]:
    """The requested replicas, by name, including those of deleted services that still run.

    Each view is made when it is consumed. Raises InvalidInput for an invalid name.
    """
    number = number_of(wanted.name)
    for key in _keys(look.state, wanted):
        if number is None or key.number == number:
            try:
                view = replica_view(look, key)
            except Exception as error:  # noqa: BLE001 - one faulty record must not hide the others
                view = _without_details(key, reported(error, f"{key.app}.{key.name}"))
            if wanted.node in {"", view.node}:
                yield view


def _without_details(key: ReplicaKey, message: str) -> ReplicaView:
    return ReplicaView(
        environment=key.environment,
        app=key.app,
        service=key.service,
        replica=key.number,
        name=key.name,
        state="unknown",
        ready=False,
        node="",
        task="",
        container_id="",
        message=message,
    )


def number_of(name: str) -> int | None:
    """The number in `3` or `web/3`; None for an empty name. Raises InvalidInput."""
    text = name.rpartition("/")[2]
    if not text:
        return None
    if not (text.isascii() and text.isdigit()):
        raise InvalidInput(f"{name!r} is not a replica", remedy="write it as web/3")
    return int(text[:9])


def replica_view(look: Look, key: ReplicaKey) -> ReplicaView:
    """The view of one replica."""
    state = look.state
    task = main_task(state, state.tasks_in(key))
    replica = state.replicas.get(key)
    restarts = 0 if replica is None else replica.restarts
    if task is None:
        return _without_task(look, key, restarts)
    word = _state_reason(look, key, task)
    return ReplicaView(
        environment=key.environment,
        app=key.app,
        service=key.service,
        replica=key.number,
        name=key.name,
        state=state_word(task),
        ready=shows_ready(look, task) and task.wanted,
        node=task.node or "",
        task=str(task.id),
        container_id=task.container_id,
        started_at=task.started_at,
        restarts=restarts,
        release=task.revision,
        message=word.message,
        cause=word.cause,
        ports=() if task.ended else task.ports,
        image=state.spec_of(task).container.image,
        exit_code=task.exit_code,
    )


def main_task(state: State, tasks: Iterable[Task]) -> Task | None:
    """The task that represents its replica: the one that has been ready for longest, preferably
    wanted and on a node that answers; else the newest one, preferably wanted and still running."""
    return max(without_outlived([*tasks]), key=partial(_rank, state), default=None)


def message_of(look: Look, task: Task) -> str:
    """The message of `state_reason`."""
    return state_reason(look, task).message


def state_reason(look: Look, task: Task) -> StateReason:
    """The reason for the state of the task."""
    if task.state is TaskState.NEW:
        why = look.pending.get(task.id, "")
        before = why_displaced(look.state, task.replica)
        waits = StateReason(why or "it waits for the scheduler", why)
        return _joined(StateReason(before, why and before), waits)
    if task.ended:
        return StateReason(task.message, task.message)
    said = (task.stop_reason if task.desired is Desired.STOP else "") or task.message
    if task.state is TaskState.STOPPING and task.message not in said:
        said += f"; {task.message}"  # why its node cannot end it yet
    return _joined(StateReason(said, said), _note_on_silent_node(look, task))


def _joined(*words: StateReason) -> StateReason:
    return StateReason(*("; ".join(filter(None, parts)) for parts in zip(*words, strict=True)))


def _note_on_silent_node(look: Look, task: Task) -> StateReason:
    """A note that the data is old, if the task's node is silent."""
    node = None if task.node is None else look.state.nodes.get(task.node)
    if node is None or node.status is NodeStatus.READY:
        return NO_REASON
    ago = max(0, look.now - look.heard.get(node.name, node.status_since)) // 1000
    silent = f"node {node.name} is {node.status.name.lower()}"
    if doubt := doubt_about(look, task):
        return StateReason(f"it {doubt}", f"it {doubt}")
    return StateReason(f"as last heard {ago} s ago, {silent}", silent)


def _state_reason(look: Look, key: ReplicaKey, task: Task) -> StateReason:
    """The reason for the task's state; for an unwanted task also what its replica does next."""
    said = state_reason(look, task)
    if task.wanted:
        return said
    following = _reason_for(_next(look, key))
    if said.cause and following.cause == TRIED_AGAIN:
        following = StateReason(following.message, "")
    return _joined(said, following)


def _reason_for(following: Next) -> StateReason:
    return StateReason(following.words, TRIED_AGAIN if following.is_timed else following.words)


def next_of(look: Look, key: ReplicaKey) -> str:
    """What a replica without a wanted task waits for; empty if there is nothing to report."""
    return _next(look, key).words


def _next(look: Look, key: ReplicaKey) -> Next:
    return next_step(look.survey, key)


def state_word(task: Task) -> str:
    """The state as it is shown to people."""
    if task.desired is Desired.STOP and not task.ended:
        return TaskState.STOPPING.name.lower()
    return "pending" if task.state is TaskState.NEW else task.state.name.lower()


def task_views(look: Look, tasks: Sequence[Task]) -> tuple[TaskView, ...]:
    """The tasks of a replica, newest first."""
    return tuple(_task_view(look, task) for task in sorted(tasks, key=lambda t: -t.id))


def _task_view(look: Look, task: Task) -> TaskView:
    return TaskView(
        task=str(task.id),
        state=state_word(task),
        desired=task.desired.name.lower(),
        ready=shows_ready(look, task),
        node=task.node or "",
        release=task.revision,
        image=look.state.spec_of(task).container.image,
        container_id=task.container_id,
        created_at=task.created_at,
        started_at=task.started_at,
        finished_at=task.finished_at,
        exit_code=task.exit_code,
        oom_killed=task.oom_killed,
        reason=task.reason,
        placed=task.placed,
        stop_reason=task.stop_reason,
        message=message_of(look, task),
        ports=() if task.ended else task.ports,
    )


def _rank(state: State, task: Task) -> tuple[bool, bool, Millis, bool, bool, int, int]:
    is_ready = task.ready and not task.ended
    node = None if task.node is None else state.nodes.get(task.node)
    answers = node is not None and node.status is NodeStatus.READY
    ready_for = Millis(-(task.ready_since or 0)) if is_ready else Millis(0)
    serves = is_ready and task.wanted and answers
    revision = task.revision if task.ended else 0
    return serves, is_ready, ready_for, task.wanted, not task.ended, revision, task.id


def _without_task(look: Look, key: ReplicaKey, restarts: int) -> ReplicaView:
    service, waits = look.state.services.get(key.owner), _reason_for(_next(look, key))
    return ReplicaView(
        environment=key.environment,
        app=key.app,
        service=key.service,
        replica=key.number,
        name=key.name,
        state="pending",
        ready=False,
        node="",
        task="",
        container_id="",
        restarts=restarts,
        release=0 if service is None else service.revision,
        message=waits.message or NO_TASK_YET,
        cause=waits.cause,
        image="" if service is None else service.spec.task.container.image,
    )


def _keys(state: State, wanted: Filter) -> list[ReplicaKey]:
    keys = {key: None for key in state.replicas if wanted.takes(*key[:3])}
    for key in state.tasks_of_replica:
        if key not in state.replicas and wanted.takes(*key[:3]) and _runs_on(state, key):
            keys[key] = None
    return sorted(keys)


def _runs_on(state: State, key: ReplicaKey) -> bool:
    return any(not task.ended for task in state.tasks_in(key))
