"""Which unchanged tasks a release replaces, and which changed ones it keeps.

`depends_on: restart` replaces tasks, and so do other anonymous volumes by `volumes_from`. A
completed task that runs once is not repeated because of a changed stored secret.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from controlplane.state import diffs, externals, indexes
from controlplane.state.drafts import changed
from controlplane.state.finishing import is_meant_to_end, may_still_finish
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import Desired, TaskState
from orb.spec import AppSpec, MountKind, RestartCondition, ServiceSpec

STAYS_FINISHED_RULES: Final = 2
"""Since these rules, a changed stored secret does not repeat completed work."""
OUTLIVES_OLD_RULES: Final = 3
"""Since these rules, that also holds while a former task of the replica has not ended yet."""
TAKES_VOLUMES_RULES: Final = 3
"""Since these rules, a service restarts if it gets other anonymous volumes by `volumes_from`."""


def that_stay(state: State, old: Service, spec: ServiceSpec, release: AppSpec) -> tuple[Task, ...]:
    """The completed tasks of a service that *release* changes to *spec*, if only stored secrets
    differ: they also count for the new revision."""
    if state.rules < STAYS_FINISHED_RULES or old.spec.task.runs_as(spec.task):
        return ()
    if not externals.with_stored_of(release, old.spec).task.runs_as(spec.task):
        return ()
    return tuple(_finished(state, old))


def without_finished(state: State, app: AppKey, names: Iterable[str]) -> tuple[str, ...]:
    """The services that have not completed."""
    if state.rules < STAYS_FINISHED_RULES:
        return tuple(names)
    services = {name: state.services.get(ServiceKey(*app, name)) for name in names}
    return tuple(
        name
        for name, service in services.items()
        if service is None or next(_finished(state, service), None) is None
    )


def has_completed(state: State, service: Service) -> bool:
    """Whether the service has completed, and no replica of it is still at work."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    is_at_work = any(_is_at_work(state, service, task) for task in tasks)
    return not is_at_work and next(_finished(state, service), None) is not None


def count_for(state: State, tasks: Iterable[Task], revision: int) -> None:
    """Change the revision of completed tasks to a newer one."""
    for task in tasks:
        indexes.move_task(state, task, revision)


def keep_finished(state: State, service: Service, before: ServiceSpec) -> None:
    """Let completed work count for a *service* that may finish without a restart policy. It gets
    that default when the last service stops waiting for it to complete."""
    if may_still_finish(service):
        for task in list(_finished(state, changed(service, spec=before))):
            if task.state is TaskState.STOPPED and task.exit_code == 0:
                indexes.put_task(state, changed(task, finished=True))


def _finished(state: State, service: Service) -> Iterator[Task]:
    """The last task of each replica that has completed and is not run again."""
    if service.opened != service.revision:
        return
    for replica in state.replicas_in(service.key):
        tasks = state.tasks_in(replica.key)
        if tasks and not any(_is_at_work(state, service, task) for task in tasks):
            last = _last_of_newest(state, service, tasks)
            is_current = last.revision == service.revision
            if is_current and _has_succeeded(last) and is_meant_to_end(service.spec, last):
                yield last


def _last_of_newest(state: State, service: Service, tasks: Sequence[Task]) -> Task:
    """The last task of the service's newest revision if there is one: a pause of the rollout may
    have started the older revision again after it."""
    if state.rules >= OUTLIVES_OLD_RULES:
        tasks = [task for task in tasks if task.revision == service.revision] or tasks
    return tasks[-1]


def _is_at_work(state: State, service: Service, task: Task) -> bool:
    """Whether the task may still do the work of the service's newest revision. A task of an older
    one, or one that is to stop, may stay for long: on a silent node, or until it ends by itself."""
    if state.rules < OUTLIVES_OLD_RULES:
        return not task.ended
    return task.wanted and task.revision == service.revision


def _has_succeeded(task: Task) -> bool:
    """Whether the task ended by itself and successfully."""
    if task.desired is not Desired.RUN:
        return False
    return task.state is TaskState.STOPPED or (
        task.state is TaskState.FAILED and task.exit_code == 0
    )


def restarted(
    before: AppSpec | None, spec: AppSpec, named: Iterable[str], rules: int
) -> tuple[str, ...]:
    """The services that a release gives new tasks without a change, beginning with the *named*."""
    return with_dependents(before, spec, (*named, *with_other_volumes(before, spec, rules)))


def with_dependents(
    before: AppSpec | None, spec: AppSpec, restarts: Iterable[str]
) -> tuple[str, ...]:
    """*restarts*, then by name the services that restart with a dependency: one that gets new
    tasks, or one that restarts for such a reason itself."""
    named = tuple(restarts)
    old = {} if before is None else diffs.by_name(before)
    renewed: dict[str, None] = dict.fromkeys(named)
    for service in spec.services:
        was = old.get(service.name)
        if was is not None and was.task != service.task:
            renewed[service.name] = None
    found: dict[str, None] = {}
    waiting = list(renewed)
    while waiting:
        changed = waiting.pop()
        for service in spec.services:
            follows = any(each.restart and each.service == changed for each in service.depends_on)
            if follows and service.name in old and service.name not in renewed:
                renewed[service.name] = found[service.name] = None
                waiting.append(service.name)
    return (*named, *sorted(found))


def with_other_volumes(before: AppSpec | None, spec: AppSpec, rules: int) -> tuple[str, ...]:
    """The unchanged services that get other anonymous volumes by `volumes_from` of one that may
    end. They only follow a container that runs, and only named volumes and binds are part of their
    own spec."""
    if before is None or rules < TAKES_VOLUMES_RULES:
        return ()
    old, new = diffs.by_name(before), diffs.by_name(spec)
    kept = [one for one in spec.services if one.name in old]
    givers = {one.name for one in kept if _may_end(one) and _differ(old[one.name], one)}
    users = (one for one in kept if givers and not givers.isdisjoint(_sources(new, one)))
    return tuple(one.name for one in users if one.task.runs_as(old[one.name].task))


def _may_end(spec: ServiceSpec) -> bool:
    ends = spec.is_job or spec.may_finish or spec.restart.condition is not RestartCondition.ANY
    return ends and bool(spec.replicas or spec.is_global)


def _differ(*specs: ServiceSpec) -> bool:
    """Whether the two versions have anonymous volumes at different paths."""
    mounts = (spec.task.container.mounts for spec in specs)
    old, new = ({m.target for m in each if m.kind is MountKind.ANONYMOUS} for each in mounts)
    return old != new


def _sources(services: Mapping[str, ServiceSpec], user: ServiceSpec) -> set[str]:
    """The services whose mounts it has, directly or through others."""
    found: set[str] = set()
    waiting = [user]
    while waiting:
        for text in waiting.pop().task.container.volumes_from:
            name = text.partition(":")[0]
            if name in services and name not in found:
                found.add(name)
                waiting.append(services[name])
    return found
