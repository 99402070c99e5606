"""Guards work that ends, such as a migration, against being stopped halfway and repeated."""

from collections.abc import Callable, Collection, Iterator
from typing import Final

from controlplane.api.nodes import listed
from controlplane.state import diffs, externals, release_tasks
from controlplane.state.commands import SetSecret
from controlplane.state.lost_work import ABANDONS_RULES
from controlplane.state.one_time_tasks import is_tied
from controlplane.state.tables import State
from orb.contents import digest_of
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import TaskState
from orb.one_time_work import awaited, looks_like_work
from orb.spec import AppSpec, Condition, RestartCondition, ServiceSpec

_ENDS_WITH_NODE: Final = (
    'with `restart: "no"`, a task is not replaced after the loss of its node unless Orb finds a '
    "port in it or its image. Give a server or worker `restart: always`, and work that must not "
    "run twice `deploy.mode: replicated-job`"
)
_STARTS_AGAIN: Final = (
    'despite `restart: "no"`, a task starts again if its node is lost while it runs. '
    "Add `deploy.mode: replicated-job` to work that must not run twice"
)
_RUNS_BESIDE: Final = (
    "if a node is silent for 15 s, its unfinished work can start again on another one while it "
    'still runs. Give work that must not run twice `restart: "no"`'
)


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
    names = _interrupted(state, command, looks_like_work)
    warning = (
        f'warning: {listed(names)}: despite `restart: "no"`, the release stops a running task and '
        "starts it again. Add `deploy.mode: replicated-job` to work that must not be interrupted"
    )
    return (warning,) if names else ()


def warnings_of_completed_work(state: State, command: SetSecret) -> Iterator[str]:
    """Warnings of work that has used the former content and is not repeated. It may have written
    that into a file or a database, where others go on using it."""
    digest = digest_of(command.content)
    for app in sorted(key for key in state.apps if key.environment == command.environment):
        spec = state.releases[app][state.apps[app].release].spec
        after = externals.with_content(spec, command.name, digest)
        for one in () if after is spec else after.services:
            old = state.services.get(ServiceKey(*app, one.name))
            if old is not None and release_tasks.that_stay(state, old, one, after):
                name = f"{app.app}.{one.name}"
                yield (
                    f"warning: {name} has completed and does not run again. If it writes the "
                    f"secret into a file or database, run `orbctl restart {name}`, and restart "
                    "the services that read it there"
                    f"{_repeated_with(state, app, after, one.name)}"
                )


def notes_on_other_secrets(state: State, app: AppKey, spec: AppSpec) -> Iterator[str]:
    """Notes on work that gets another stored secret from *spec*, and is not repeated. That may name
    another database, which then lacks its migration."""
    after = externals.resolved(state, app.environment, spec)
    if isinstance(after, str):
        return
    for one in after.services:
        old, name = state.services.get(ServiceKey(*app, one.name)), f"{app.app}.{one.name}"
        if old is not None and release_tasks.that_stay(state, old, one, after):
            yield (
                f"{name} has completed and does not run again with the other content of its "
                f"secret: `orbctl restart {name}` does that"
                f"{_repeated_with(state, app, after, one.name)}"
            )


def _repeated_with(state: State, app: AppKey, spec: AppSpec, name: str) -> str:
    """A sentence on other completed work, such as a seed, that a restart of *name* repeats."""
    _, *followers = release_tasks.with_dependents(spec, spec, (name,))
    unfinished = release_tasks.without_finished(state, app, followers)
    work = [f"{app.app}.{one}" for one in followers if one not in unfinished]
    why = "because of `restart: true` in `depends_on`"
    return f". That command also runs {listed(work)} again, {why}" if work else ""


def _interrupted(
    state: State, command: SetSecret, counts: Callable[[Collection[ServiceSpec], ServiceSpec], bool]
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
        if counts(specs[key].services, one) and _runs(state, ServiceKey(*key, one.name))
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


def _is_known_work(app: Collection[ServiceSpec], spec: ServiceSpec) -> bool:
    return spec.is_job or spec.name in awaited(app, Condition.COMPLETED)


def _runs(state: State, key: ServiceKey) -> bool:
    tasks = (task for one in state.replicas_in(key) for task in state.tasks_in(one.key))
    return any(t.wanted and t.state in {TaskState.STARTING, TaskState.RUNNING} for t in tasks)


def notes_on_repeated_work(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """What the loss of a node means for new services that may be one-time tasks or workers."""
    services = spec.services
    added = (one for one in services if ServiceKey(*app, one.name) not in state.services)
    new = [one for one in added if not one.is_global]
    work = (one for one in new if looks_like_work(services, one))
    unknown = [one for one in work if not _is_known_work(services, one)]
    is_upgraded = state.rules >= ABANDONS_RULES
    once = [one.name for one in unknown if is_upgraded and not is_tied(services, one)]
    again = [one.name for one in unknown if one.name not in once]
    needed = awaited(services, Condition.COMPLETED)
    known = (one for one in new if one.is_job or one.name in needed)
    beside = [one.name for one in known if is_upgraded and _is_repeated_elsewhere(one)]
    notes = ((once, _ENDS_WITH_NODE), (again, _STARTS_AGAIN), (beside, _RUNS_BESIDE))
    return tuple(f"{listed(names)}: {note}" for names, note in notes if names)


def _is_repeated_elsewhere(spec: ServiceSpec) -> bool:
    """Work with a named volume waits for its node."""
    is_retried = spec.restart.condition is RestartCondition.ON_FAILURE
    return is_retried and not (spec.restart.ends_if_lost or spec.task.local_volumes)
