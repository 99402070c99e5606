"""Delays the stop of tasks until those that depend on them have ended: a database outlives its app.

This applies to everything that stops tasks: `delete`, `scale`, a release, a drain. The dependencies
of a removed service are stored with its tasks (`Task.needs`), so a new leader has them too.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from functools import cache
from itertools import chain
from typing import Final

from controlplane.state.sidecars import surplus_around
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, Millis, ServiceKey, TaskId
from orb.lifecycle import Desired, TaskState

SLACK_MS: Final = Millis(5_000)
"""A dependent that has not ended this long after its time to stop hangs, or its node is silent;
tasks no longer wait for it."""
BROKEN_MS: Final = Millis(60_000)
"""A task that a release replaces no longer waits if it has not been ready for this long. A shorter
time means little: the last job of a worker may keep a database too busy for its check."""

_Stopping = Callable[[ServiceKey], Iterable[Task]]
"""Finds the stopping tasks of a service."""


class StopOrder:
    """Delays the stop of tasks while their dependents stop."""

    def __init__(self, state: State) -> None:
        self.waiting: dict[TaskId, None] = {}
        """Tasks that are to stop but still serve their dependents."""
        self.awaited: set[TaskId] = set()
        """The tasks for which those have waited at the last `expire`."""
        self._state = state
        self._needs: dict[AppKey, dict[str, frozenset[str]]] = {}
        """The dependencies of each service, by app, including removed ones while their tasks
        run."""
        self._dependents: dict[AppKey, _Dependents] = {}
        """What follows from `_needs`; dropped when those of the app change."""
        self._still_running: dict[AppKey, ServiceKey] = {}
        """The removed service that `is_stopping` found last. It is asked for each removed one."""
        self._left: dict[ServiceKey, tuple[TaskId, ...]] = {}
        """The tasks of removed services."""
        self._has_looked = False
        """Whether services that were removed before this leader's term have been read."""
        self._begun: dict[TaskId, Millis] = {}
        """Since when dependents have been stopping."""
        self._unready: dict[TaskId, Millis] = {}
        """Since when waiting tasks that a release replaces have not been ready."""
        self._expired: dict[TaskId, None] = {}
        """Tasks that no longer wait, because their dependents exceeded their time."""

    def learn(self, service: Service) -> None:
        """Record the current dependencies of a service."""
        needs = frozenset(one.service for one in service.spec.depends_on)
        self._set_needs(service.key, needs)
        self._left.pop(service.key, None)

    def _set_needs(self, key: ServiceKey, needs: frozenset[str]) -> None:
        known = self._needs.setdefault(key.owner, {})
        if known.get(key.service) != needs:
            known[key.service] = needs
            self._dependents.pop(key.owner, None)

    def is_stopping(self, app: AppKey) -> bool:
        """Whether tasks of removed services of the app still run; if not, drops these services."""
        last = self._still_running.get(app)
        if last is not None and last not in self._state.services and self._runs(last):
            return True
        gone = [
            ServiceKey(*app, name)
            for name in self._needs.get(app, ())
            if ServiceKey(*app, name) not in self._state.services
        ]
        if running := next(filter(self._runs, gone), None):
            self._still_running[app] = running
            return True
        self._still_running.pop(app, None)
        self._dependents.pop(app, None)
        for key in gone:
            del self._needs[app][key.service]
            self._left.pop(key, None)
        if not self._needs.get(app, True):
            del self._needs[app]
        return False

    def of_removed(self) -> list[Task]:
        """The newest placed task that has not ended, of each removed service."""
        self._look_for_orphans()
        found = map(self._stopping_of, self._left)
        return [max(tasks, key=lambda task: task.id) for tasks in found if tasks]

    def may_answer(self, service: ServiceKey) -> list[Task]:
        """The tasks of a service that are to stop, but still run and have served."""
        tasks = filter(_may_wait, [*self._tasks_of(service)] or self._from_before(service))
        return [one for one in tasks if one.ports and (one.ready or one.served_since is not None)]

    def holds(self, task: Task) -> bool:
        """Whether the task, which is to stop, must wait for its dependents. It then waits until
        `release`, and leaves the routes before it stops."""
        if not _may_wait(task):
            return False
        if task.id not in self.waiting and not self._is_needed(task, self._stopping_of):
            return False
        self.waiting[task.id] = None
        return True

    def release(self) -> list[Task]:
        """Tasks that no longer wait: their dependents have ended or exceeded their time."""
        if not self.waiting:
            return []
        known = self._state.tasks
        held = [known[task] for task in self.waiting if task in known]
        stopping = cache(self._stopping_of)
        self.waiting = {t.id: None for t in held if _may_wait(t) and self._is_needed(t, stopping)}
        self._begun = {task: at for task, at in self._begun.items() if task in known}
        self._expired = {task: None for task in self._expired if task in known}
        return [task for task in held if task.id not in self.waiting]

    def expire(self, now: Millis, is_held: Callable[[TaskId], bool]) -> list[Task]:
        """Tasks that are broken, or whose dependents have exceeded their time, since the last call;
        `release` then frees them. *is_held* tells whether a task has not been told to stop yet."""
        late: list[Task] = []
        unready, self._unready = self._unready, {}
        self.awaited.clear()
        stopping = cache(self._stopping_of)
        for task_id in self.waiting:
            task = self._state.tasks.get(task_id)
            if task is None or task_id in self._expired:
                continue
            others = list(self._awaited(task, stopping))
            self.awaited.update(other.id for other in others)
            for other in others:
                if other.id not in self.waiting and not is_held(other.id):
                    self._begun.setdefault(other.id, now)
            if task.successor and not task.ready:
                self._unready[task_id] = unready.get(task_id, now)
            is_broken = now - self._unready.get(task_id, now) >= BROKEN_MS
            if others and (is_broken or all(self._has_had_its_time(one, now) for one in others)):
                self._expired[task_id] = None
                late.append(task)
        return late

    def _is_needed(self, task: Task, stopping: _Stopping) -> bool:
        return task.id not in self._expired and any(True for _ in self._awaited(task, stopping))

    def _has_had_its_time(self, task: Task, now: Millis) -> bool:
        begun = self._begun.get(task.id)
        longest = self._state.spec_of(task).container.stop_ms_max
        return begun is not None and now - begun >= longest + SLACK_MS

    def _awaited(self, task: Task, stopping: _Stopping) -> Iterator[Task]:
        """The stopping tasks that need this one: its dependents, unless another task of its service
        is ready, and those of which it is a sidecar, if both are scaled down."""
        key = task.replica.owner
        for other in filter(_is_stopping, surplus_around(self._state, task)):
            if self._is_served(other.replica.owner):  # else it may wait for this one
                yield other
        if not self._has_looked:
            self._look_for_orphans()
        needs = self._needs.get(key.owner, {})
        if not any(needs.values()):
            return
        if key.owner not in self._dependents:
            self._dependents[key.owner] = _Dependents(key.owner, needs)
        dependents = self._dependents[key.owner].of(key.service)
        if dependents and not self._is_served(key):
            yield from chain.from_iterable(map(stopping, dependents))

    def _stopping_of(self, service: ServiceKey) -> list[Task]:
        return [*filter(_is_stopping, self._tasks_of(service))]

    def _runs(self, service: ServiceKey) -> bool:
        return any(not task.ended for task in self._tasks_of(service))

    def _is_served(self, service: ServiceKey) -> bool:
        return any(one.wanted and one.ready for one in self._tasks_of(service))

    def _tasks_of(self, service: ServiceKey) -> Iterator[Task]:
        state = self._state
        if service in state.services:
            for replica in state.replicas_in(service):
                yield from state.tasks_in(replica.key)
            return
        if service not in self._left:
            self._look_for_orphans()
        known = state.tasks
        left = self._left.setdefault(service, ())
        yield from (known[task] for task in left if task in known)

    def _from_before(self, service: ServiceKey) -> Iterator[Task]:
        """The tasks of a service that was removed and added again, and has no replicas yet."""
        state = self._state
        revisions = state.revisions_of_service.get(service, ())
        if any((service, revision) in state.tasks_of_spec for revision in revisions):
            for replica in state.tasks_of_replica:
                yield from state.tasks_in(replica) if replica.owner == service else ()

    def _look_for_orphans(self) -> None:
        """Read the tasks and dependencies of all removed services in one pass over the tasks."""
        self._has_looked = True
        found: dict[ServiceKey, list[TaskId]] = {}
        for replica, tasks in self._state.tasks_of_replica.items():
            if replica.owner not in self._state.services:
                found.setdefault(replica.owner, []).extend(tasks)
        for key, mine in found.items():
            self._left[key] = tuple(mine)
            if key.service not in self._needs.get(key.owner, ()):
                needs = (self._state.tasks[task].needs for task in mine)
                self._set_needs(key, frozenset(name for names in needs for name in names))


def _may_wait(task: Task) -> bool:
    """Not if it never served and a release replaces it: its dependents may wait for the repair."""
    if task.successor and not task.ready and task.served_since is None:
        return False
    return (
        task.desired is Desired.STOP and task.state is TaskState.RUNNING and task.node is not None
    )


def _is_stopping(task: Task) -> bool:
    return task.desired is Desired.STOP and not task.ended and task.node is not None


class _Dependents:
    """Searches the dependents of each service of an app once: they are asked for after each change
    of the state."""

    def __init__(self, app: AppKey, needs: Mapping[str, frozenset[str]]) -> None:
        self._needs = needs
        self._keys = {name: ServiceKey(*app, name) for name in needs}
        self._found: dict[str, list[ServiceKey]] = {}
        self._users: dict[str, set[str]] = {}
        for name, used in needs.items():
            for one in used:
                self._users.setdefault(one, set()).add(name)

    def of(self, service: str) -> list[ServiceKey]:
        """The direct and indirect dependents by name, except those in a circular dependency."""
        if service not in self._found:
            names = _reached(self._users, service)
            if service in names:
                names -= _reached(self._needs, service)
            self._found[service] = [self._keys[name] for name in sorted(names)]
        return self._found[service]


def _reached(edges: Mapping[str, AbstractSet[str]], start: str) -> set[str]:
    found: set[str] = set()
    left = [start]
    while left:
        fresh = edges.get(left.pop(), frozenset()) - found
        found.update(fresh)
        left += fresh
    return found
