"""Old and new versions during a release that changes or reverses who joins whom."""

from collections.abc import Iterable

from controlplane.reconcilers.replica_tasks import Place
from controlplane.state import colocation
from controlplane.state.tables import State, Task
from orb.colocation import joined_by
from orb.ids import ReplicaKey, TaskId


def former_joiners(state: State, places: Iterable[Place]) -> dict[TaskId, list[Task]]:
    """The ready tasks that join others than their newest revision does, by joined task."""
    found: dict[TaskId, list[Task]] = {}
    for task in (task for place in places for task in place.wanted):
        if task.beside and task.ready and colocation.joins_as_before(state, task):
            for joined in task.beside:
                found.setdefault(joined, []).append(task)
    return found


def closes_circle(state: State, place: Place, beside: tuple[TaskId, ...]) -> bool:
    """Whether a task that is created for these would join others instead, and be surplus there."""
    key = place.replica.key
    return any(colocation.is_barred_for(state, state.tasks[one], key) for one in beside)


def has_none_to_join(state: State, place: Place, revision: int) -> bool:
    """Whether an older *revision* joins a replica that is updated, and now joins this one. Each
    would wait for the other to start, unless a replica between them still joins as before."""
    spec = state.specs.get((place.service.key, revision))
    names = joined_by(spec.container) if spec else ()
    found = [place.replica.key] if names else []
    for key in found:
        others = (one for one in colocation.followers(state, key) if one not in found)
        found += [one for one in others if _joins_as_newest(state, one)]
    return any(key.service in names for key in found)


def _joins_as_newest(state: State, key: ReplicaKey) -> bool:
    tasks = state.tasks_in(key)
    present = [task for task in tasks if task.wanted] or tasks[-1:]
    return bool(present) and not any(colocation.joins_as_before(state, task) for task in present)
