"""Isolates errors of reconcilers: one bad app does not stop the others. Also splits large commands.

A decision that fails because of one app is repeated without that app. No command of the leader
names more objects than one step of the log should carry.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from controlplane.state.commands import (
    TASKS_PER_COMMAND_MAX,
    AssignTasks,
    CreateTasks,
    LoseTasks,
    ReapReplicas,
    ReapTasks,
    Single,
    StopTasks,
)
from controlplane.state.tables import State
from orb.ids import AppKey, Millis, ReplicaKey

LEFT_OUT_MS: Final = Millis(30_000)
"""How long an app is excluded from a decision that failed because of it."""


THINGS_PER_COMMAND_MAX: Final = 2_000
"""Tasks or replicas that one command of the leader names; a larger one is split."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedDecision:
    """A decision that raises an error because of a bug."""

    decision: str
    """The name of the reconciler, or `scheduler`."""
    app: AppKey | None
    """The app whose records cause the error; None if it occurs without any app."""
    error: Exception
    at: Millis

    @property
    def words(self) -> str:
        """The message for people."""
        error = f"{type(self.error).__name__}: {self.error}"
        if self.app is None:
            return f"internal error in the decision {self.decision!r} ({error}): please report it"
        return (
            f"internal error: the decision {self.decision!r} fails for {self.app.app} in "
            f"{self.app.environment} and skips it ({error}): please report it"
        )


class Isolation:
    """Remembers which apps are excluded from which decision. Only the leader keeps this data."""

    def __init__(self, report: Callable[[FailedDecision], None]) -> None:
        self._report = report
        self._faults: dict[tuple[str, AppKey | None], FailedDecision] = {}

    def faults(self) -> Sequence[FailedDecision]:
        """The decisions that fail now."""
        return tuple(self._faults.values())

    def clear(self) -> None:
        """Drop all data when this server no longer leads."""
        self._faults.clear()

    def run[T](
        self, name: str, decision: Callable[[State], T], state: State, now: Millis, nothing: T
    ) -> T:
        """The result of *decision*; if it fails, its result without the apps that cause that; or
        *nothing*, if it also fails without any app."""
        out = [
            fault.app
            for (about, _), fault in self._faults.items()
            if about == name and fault.app is not None and now - fault.at < LEFT_OUT_MS
        ]
        looked_at = without(state, out) if out else state
        try:
            result = decision(looked_at)
        except Exception as error:  # noqa: BLE001 - whatever it is, it must not stop other decisions
            found = self._try_without(name, decision, looked_at, now, error)
            return nothing if found is None else found
        self._forget(name, out)
        return result

    def _try_without[T](
        self, name: str, decision: Callable[[State], T], state: State, now: Millis, error: Exception
    ) -> T | None:
        try:
            decision(without(state, apps_in(state)))
        except Exception as general:  # noqa: BLE001 - no app is to blame
            self._note(FailedDecision(decision=name, app=None, error=general, at=now))
            return None
        guilty = dict(_guilty(decision, state, sorted(apps_in(state))))
        for app, why in guilty.items():
            self._note(FailedDecision(decision=name, app=app, error=why, at=now))
        try:
            return decision(without(state, guilty))
        except Exception:  # noqa: BLE001 - it fails at several apps together only
            self._note(FailedDecision(decision=name, app=None, error=error, at=now))
            return None

    def _note(self, fault: FailedDecision) -> None:
        key = (fault.decision, fault.app)
        if key not in self._faults:
            self._report(fault)
        self._faults[key] = fault

    def _forget(self, name: str, left_out: Collection[AppKey]) -> None:
        """After a success, keep only the faults of the excluded apps."""
        if self._faults:
            self._faults = {
                key: fault
                for key, fault in self._faults.items()
                if key[0] != name or fault.app in left_out
            }


def _guilty[T](
    decision: Callable[[State], T], state: State, apps: Sequence[AppKey]
) -> Iterator[tuple[AppKey, Exception]]:
    """The apps that each cause the error by themselves, found by binary search."""
    if not apps:
        return
    others = apps_in(state).keys() - dict.fromkeys(apps).keys()
    try:
        decision(without(state, others))
    except Exception as error:  # noqa: BLE001 - it is reported with the app
        if len(apps) == 1:
            yield apps[0], error
            return
        middle = len(apps) // 2
        yield from _guilty(decision, state, apps[:middle])
        yield from _guilty(decision, state, apps[middle:])


def apps_in(state: State) -> Mapping[AppKey, None]:
    """All apps with records in the state, including deleted ones that still have tasks."""
    return dict.fromkeys([*state.apps, *(_app_of(key) for key in state.tasks_of_replica)])


def without(state: State, apps: Collection[AppKey]) -> State:
    """The state without the services and tasks of these apps, but with their reservations."""
    gone = frozenset(apps)
    tasks = state.tasks
    return replace(
        state,
        apps={key: app for key, app in state.apps.items() if key not in gone},
        releases={key: made for key, made in state.releases.items() if key not in gone},
        services={key: one for key, one in state.services.items() if key.owner not in gone},
        replicas={key: one for key, one in state.replicas.items() if _app_of(key) not in gone},
        tasks_of_replica={
            key: ids for key, ids in state.tasks_of_replica.items() if _app_of(key) not in gone
        },
        replicas_of_service={
            key: numbers
            for key, numbers in state.replicas_of_service.items()
            if key.owner not in gone
        },
        services_of_app={
            key: names for key, names in state.services_of_app.items() if key not in gone
        },
        unplaced={
            task: None for task in state.unplaced if _app_of(tasks[task].replica) not in gone
        },
        ties={key: ties for key, ties in state.ties.items() if key not in gone},
        hosted={
            host: {key: rules for key, rules in users.items() if key.owner not in gone}
            for host, users in state.hosted.items()
        },
    )


def _app_of(replica: ReplicaKey) -> AppKey:
    return AppKey(replica.environment, replica.app)


assert THINGS_PER_COMMAND_MAX <= TASKS_PER_COMMAND_MAX  # noqa: S101 - apply refuses more


def in_steps(command: Single) -> Iterator[Single]:
    """The command, split if it names too many objects."""
    if size_of(command) <= THINGS_PER_COMMAND_MAX:
        yield command
        return
    match command:
        case CreateTasks(numbers=numbers):
            yield from (replace(command, numbers=some) for some in _slices(numbers))
        case StopTasks(tasks=tasks) | LoseTasks(tasks=tasks) | ReapTasks(tasks=tasks):
            yield from (replace(command, tasks=some) for some in _slices(tasks))
        case AssignTasks(tasks=tasks, nodes=nodes):
            steps = zip(_slices(tasks), _slices(nodes), strict=True)
            yield from (replace(command, tasks=some, nodes=there) for some, there in steps)
        case ReapReplicas(replicas=replicas):
            yield from (replace(command, replicas=some) for some in _slices(replicas))
        case _:
            yield command


def size_of(command: Single) -> int:
    """The number of objects that the command names, which determines its cost."""
    match command:
        case CreateTasks(numbers=things):
            return len(things)
        case StopTasks(tasks=ids) | LoseTasks(tasks=ids) | ReapTasks(tasks=ids):
            return len(ids)
        case AssignTasks(tasks=ids):
            return len(ids)
        case ReapReplicas(replicas=keys):
            return len(keys)
        case _:
            return 1


def _slices[T](things: Sequence[T]) -> Iterator[tuple[T, ...]]:
    for start in range(0, len(things), THINGS_PER_COMMAND_MAX):
        yield tuple(things[start : start + THINGS_PER_COMMAND_MAX])
