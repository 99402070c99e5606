"""Chooses the task for a command while a release replaces the tasks of its service.

A script that runs a migration right after `up -d` means the new version, as with Compose.
"""

from typing import Final, NamedTuple

from controlplane.api.look import Look
from controlplane.api.names import Asked, other_data, replicas_of, resolve, running
from controlplane.state import releases
from controlplane.state.former_revisions import data_of, is_outgoing
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Service, State, Task
from orb.errors import Conflict
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import NodeStatus, ReleaseStatus, TaskState

AWAITED_MS: Final = Millis(120_000)
"""For this time after its release, commands begin to wait for a new version. Later ones run in the
old one, with a warning: a release that is stuck must not hold up its repair."""
_STOPPED: Final = frozenset({ReleaseStatus.PAUSED, ReleaseStatus.FAILED})


class Target(NamedTuple):
    """The *task* for a command; a *warning* if the caller may mean another one."""

    task: Task
    warning: str


class Awaited(NamedTuple):
    """The caller should ask again, until a task of this *revision* runs."""

    why: str
    revision: int


def target_of(look: Look, asked: Asked, *, may_wait: bool, awaited: int = 0) -> Target | Awaited:
    """The target, or what to wait for. A caller that has *awaited* a revision never gets an older
    one. Raises NotFound, InvalidInput, Conflict."""
    found = _found(look, asked, may_wait=may_wait, awaited=awaited)
    if isinstance(found, Target) and found.task.revision < awaited:
        raise _refusal(found.task.replica.owner, "was replaced before it ran")
    return found


def _found(look: Look, asked: Asked, *, may_wait: bool, awaited: int) -> Target | Awaited:
    state, service = look.state, _named_service(look.state, asked)
    if service is not None and awaited:
        _check_comes(state, asked, service, awaited)
        if (new := _newest(state, asked, service)) is not None:
            return Target(new, "")
    if service is not None and _is_replaced(state, service):
        new = _newest(state, asked, service)
        if new is not None and (new.ready or new.served_since is None):
            return Target(new, "")
        if new is None and may_wait and (awaited or 0 <= look.now - service.since < AWAITED_MS):
            why = (
                f"waiting until {service.key.service} runs the version of release {service.release}"
            )
            return Awaited(why, service.revision)
    task = running(look, asked)
    return Target(task, other_data(state, asked, task) or _outdated(state, task))


def _check_comes(state: State, asked: Asked, service: Service, awaited: int) -> None:
    """Raise Conflict if the version was taken back, or has stopped before a task of it ran."""
    kept = state.releases[service.key.owner]
    causes = filter(None, map(kept.get, (service.release, service.revision)))
    if service.revision != awaited and any(one.restores for one in causes):
        raise _refusal(service.key, "was rolled back or undone")
    if _status(state, service) in _STOPPED and _newest(state, asked, service) is None:
        raise _refusal(service.key, "has failed or is paused")


def _refusal(key: ServiceKey, why: str) -> Conflict:
    return Conflict(
        f"the command was not started: the new version of {key.service} {why}",
        remedy=f"`orbctl rollout history {key.app}` has the cause",
    )


def _status(state: State, service: Service) -> ReleaseStatus | None:
    release = releases.current(state, service.key.owner)
    return None if release is None else release.status


def _named_service(state: State, asked: Asked) -> Service | None:
    """The service that the name stands for; None for a replica, or an app with several."""
    key = resolve(state, asked).key
    if isinstance(key, AppKey) and len(names := state.services_of_app.get(key, ())) == 1:
        key = ServiceKey(*key, *names)
    return state.services[key] if isinstance(key, ServiceKey) else None


def _is_replaced(state: State, service: Service) -> bool:
    """Whether a release may be starting its tasks. During steps, the old version stays."""
    if _status(state, service) is not ReleaseStatus.ROLLING:
        return False
    has_replicas = service.spec.replicas > 0 or service.spec.is_global
    is_apart = service.spec.is_job or is_outgoing(state, service.key) or is_in_steps(service)
    return has_replicas and not is_apart


def _newest(state: State, asked: Asked, service: Service) -> Task | None:
    """A task of the newest revision that runs. It need not be ready: it may lack that migration.
    If replicas have their own data, only the first one counts."""
    keys = sorted(replicas_of(state, asked))
    has_data = service.is_stateful or data_of(service.spec.task)
    tasks = (task for key in (keys[:1] if has_data else keys) for task in state.tasks_in(key))
    runs = (task for task in tasks if task.wanted and task.state is TaskState.RUNNING)
    new = (task for task in runs if task.revision == service.revision and _answers(state, task))
    return min(new, key=lambda task: (not task.ready, task.replica, task.id), default=None)


def _answers(state: State, task: Task) -> bool:
    node = None if task.node is None else state.nodes.get(task.node)
    return node is not None and node.status is NodeStatus.READY


def _outdated(state: State, task: Task) -> str:
    service = state.services.get(task.replica.owner)
    if service is None or task.revision == service.revision:
        return ""
    if _status(state, service) in _STOPPED and not is_in_steps(service):
        return (
            f"the command runs in the old version of {task.replica.name}: the release has failed "
            "or is paused"
        )
    if not _is_replaced(state, service):
        return ""
    return (
        f"the command runs in the old version of {task.replica.name}, and ends when release "
        f"{service.release} replaces that: `orbctl wait` waits for the new one"
    )
