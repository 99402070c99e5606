"""Guards work that ends, such as a migration, against being stopped halfway and repeated."""

from collections.abc import Callable, Iterator

from controlplane.api.nodes import listed
from controlplane.reconcilers.replica_tasks import is_asked_for_health
from controlplane.state import diffs, externals, release_tasks
from controlplane.state.commands import SetSecret
from controlplane.state.tables import State
from orb.contents import digest_of
from orb.data_folders import has_database
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import TaskState
from orb.spec import AppSpec, Condition, RestartCondition, ServiceSpec


def check_no_work_stops(state: State, command: SetSecret) -> None:
    """Raises Conflict if the new content would replace a task whose work is known to end."""
    if working := _interrupted(state, command, _is_known_work):
        raise Conflict(
            f"{command.name} is not changed: that would stop {listed(working)} halfway, and start "
            "the work from the beginning",
            remedy="try again when it has ended, or add --interrupt",
        )


def warnings_of_stopped_work(state: State, command: SetSecret) -> tuple[str, ...]:
    """A warning if it replaces tasks that only look like such work. A refusal would never end for
    a worker."""
    names = _interrupted(state, command, _looks_like_work)
    warning = (
        f'warning: {listed(names)}: despite `restart: "no"`, the release stops a running task and '
        "starts it again. Add `deploy.mode: replicated-job` to work that must not be interrupted"
    )
    return (warning,) if names else ()


def _interrupted(
    state: State, command: SetSecret, counts: Callable[[AppSpec, ServiceSpec], bool]
) -> list[str]:
    """The running services that the new content replaces, of those that *counts* selects."""
    digest = digest_of(command.content)
    stored = state.secrets.get((command.environment, command.name))
    if stored is None or stored.digest == digest:
        return []
    specs = {
        key: state.releases[key][app.release].spec
        for key, app in state.apps.items()
        if key.environment == command.environment
    }
    return [
        f"{key.app}.{one.name}"
        for key in sorted(specs)
        for one in _renewed(specs[key], command.name, digest)
        if counts(specs[key], one) and _runs(state, ServiceKey(*key, one.name))
    ]


def _renewed(spec: AppSpec, secret: str, digest: str) -> Iterator[ServiceSpec]:
    """The services that get new tasks with this content, or because a dependency does."""
    after = externals.with_content(spec, secret, digest)
    if after is spec:
        return
    new, followers = diffs.by_name(after), release_tasks.with_dependents(spec, after, ())
    for one in spec.services:
        if one.name in followers or new[one.name].task != one.task:
            yield one


def _is_known_work(app: AppSpec, spec: ServiceSpec) -> bool:
    return spec.is_job or spec.name in _awaited(app, Condition.COMPLETED)


def _runs(state: State, key: ServiceKey) -> bool:
    tasks = (task for one in state.replicas_in(key) for task in state.tasks_in(one.key))
    return any(t.wanted and t.state in {TaskState.STARTING, TaskState.RUNNING} for t in tasks)


def _awaited(spec: AppSpec, until: Condition) -> set[str]:
    needs = (each for one in spec.services for each in one.depends_on)
    return {each.service for each in needs if each.condition is until}


def _looks_like_work(app: AppSpec, spec: ServiceSpec) -> bool:
    """Whether it is never restarted, and nothing shows that it is a server."""
    task = spec.task
    if spec.restart.condition is not RestartCondition.NONE or task.ports or spec.ingress:
        return False
    is_database = any(has_database(task, one.source, one.target) for one in task.container.mounts)
    is_checked = is_asked_for_health(task) or spec.name in _awaited(app, Condition.HEALTHY)
    return not (is_database or is_checked)


def notes_on_repeated_work(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """A note about new services that may be meant to run at most once. Nothing tells them from
    workers, which must come back after the loss of their node."""
    awaited = _awaited(spec, Condition.COMPLETED)
    new = (one for one in spec.services if ServiceKey(*app, one.name) not in state.services)
    unknown = (one for one in new if not (one.is_job or one.is_global or one.name in awaited))
    names = [one.name for one in unknown if _looks_like_work(spec, one)]
    note = (
        f'{listed(names)}: despite `restart: "no"`, a task starts again if its node is lost while '
        "it runs. Add `deploy.mode: replicated-job` to work that must not run twice"
    )
    return (note,) if names else ()
