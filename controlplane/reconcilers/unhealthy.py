"""Decides which tasks with a failed health check are stopped: not all of a service at once.

If all replicas fail together, the cause is most likely a dependency. Stopping them would remove
what still answers and repair nothing. So they keep running, one is replaced as a test, and the
others follow once the new one is healthy.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from controlplane.reconcilers.replica_tasks import repeats_work
from controlplane.scheduler.data_nodes import home_of_group
from controlplane.state.cordons import keeps_data_users
from controlplane.state.finishing import is_meant_to_end
from controlplane.state.former_revisions import earlier_spec, last_done
from controlplane.state.homes import has_local_data
from controlplane.state.last_tasks import (
    attempts,
    ended_by_itself,
    gets_no_next_task,
    has_completed_work,
    has_succeeded,
    runs_once,
)
from controlplane.state.lost_work import is_awaited
from controlplane.state.shares import is_in_steps
from controlplane.state.suitability import Suitability
from controlplane.state.tables import (
    ATTEMPTS_COUNTED_MAX,
    ENDED_TASKS_PER_REPLICA_MAX,
    Replica,
    Service,
    State,
    Task,
)
from orb.data_folders import database_mounts, keeps_changes_in_memory
from orb.ids import Millis, ServiceKey, TaskId
from orb.lifecycle import Availability, NodeStatus, ReleaseStatus, TaskState
from orb.spec import Condition, Healthcheck, MountKind, RestartCondition, TaskSpec

TRIAL_MS: Final = Millis(5 * 60_000)
"""How long a replacement may take to become healthy before another replica is tried."""
PAUSE_MS: Final = Millis(60_000)
"""The minimum time between two such tests."""
FILL_MS: Final = Millis(5 * 60_000)
"""How long a new revision may fail while it prepares its data, before it is rolled back."""
SETTLE_MS: Final = Millis(15_000)
"""How long a second failing replica is kept while the first is replaced, if no health check defines
how soon the others would fail too."""


def to_end(
    state: State, service: Service, failing: Mapping[TaskId, Millis], now: Millis
) -> Iterator[Task]:
    """The tasks of a service that should stop. *failing* has the times of their failures."""
    wanted = _wanted(state, service)
    given_up = [
        task
        for task in wanted
        if task.id in failing
        and not _prepares_data(state, service, task, Millis(now - failing[task.id]))
        and not _has_foreign_check(state, service, task)
    ]
    new = [task for task in given_up if is_unproven(state, service, task)]
    yield from new
    old = [task for task in given_up if task not in new]
    saved = (task for task in old if not has_unsaved_data(state, service, task))
    replaceable = (task for task in saved if not _cannot_leave(state, service, task))
    proven = sorted(
        (task for task in replaceable if _would_be_replaced(state, service, task)),
        key=lambda task: (failing[task.id], task.id),
    )
    if not proven:
        return  # nothing would replace them, and they may recover
    others = [task for task in wanted if task.id not in failing]
    is_replacing = any(_is_recent_replacement(task, now) for task in others)
    if any(_serves(state, task) for task in others):
        # Only these are at fault; but the others may be about to fail too.
        for place, task in enumerate(proven):
            is_first = place == 0 and not is_replacing
            if is_first or now - failing[task.id] >= _settle_ms(state.spec_of(task)):
                yield task
        return
    since = failing[proven[0].id]
    if len(wanted) == 1:
        is_due = not likely_causes(state, service) or now - since >= TRIAL_MS
    else:
        is_due = not is_replacing and not _has_replaced_recently(state, service, old, now)
    began = min(since, proven[0].unready_since or since)  # a new leader hears of it only later
    if is_due and not _has_lost_a_replica(state, service, began, now):
        yield from () if down_dependencies(state, service) else proven[:1]


def _wanted(state: State, service: Service) -> list[Task]:
    """Without the tasks that wait for room and replace no failed one: they test nothing."""
    wanted = (task for task in _tasks(state, service.key) if task.wanted)
    return [task for task in wanted if task.node or _follows_failure(state, task)]


def _follows_failure(state: State, task: Task) -> bool:
    with_node = [one for one in state.tasks_in(task.replica) if one.node]
    return bool(with_node) and ended_by_itself(with_node[-1])


def lacks_room(state: State, task: Task) -> bool:
    """Whether the task has served, and its data is on a node with a full disk. It may have changes
    that only its memory keeps, as Redis does, and its successor could not start."""
    node = None if task.node is None else state.nodes.get(task.node)
    service = state.services.get(task.replica.owner)
    if node is None or service is None or task.served_since is None or not node.facts.disk_full:
        return False
    return _has_data(state, service, task)


def _has_data(state: State, service: Service, task: Task) -> bool:
    return has_local_data(state, service) or bool(database_mounts(state.spec_of(task)))


def has_unsaved_data(state: State, service: Service, task: Task) -> bool:
    """Whether a stop may lose confirmed changes. Redis fails its check when it is busy or cannot
    save, and just then it does not end in order."""
    is_in_memory = task.served_since is not None and keeps_changes_in_memory(state.spec_of(task))
    return is_in_memory and _has_data(state, service, task)


def recovery_ms(spec: TaskSpec) -> Millis:
    """How long such a task gets to save its data and pass its check once there is room."""
    return Millis(PAUSE_MS + _settle_ms(spec))


def is_unproven(state: State, service: Service, task: Task) -> bool:
    """Whether the task's revision is not proven yet: the release must then learn of the failure."""
    app = state.apps.get(service.key.owner)
    if service.spec.is_job:
        return True
    release = None if app is None else state.releases[app.key].get(app.release)
    if release is None or release.status is ReleaseStatus.DONE:
        return False
    # A release may be held, or wait for other services, for days. Steps still watch a Redis.
    is_held = release.status is not ReleaseStatus.ROLLING
    is_spared = has_unsaved_data(state, service, task) and not is_in_steps(service)
    if _has_lasted(service, task) and (is_held or is_spared):
        return False
    return task.revision == service.revision == release.number


def _has_lasted(service: Service, task: Task) -> bool:
    """Whether the task had served for `monitor` before it failed."""
    if task.served_since is None or task.unready_since is None:
        return False
    return task.unready_since - task.served_since >= service.spec.update.monitor_ms


def _cannot_leave(state: State, service: Service, task: Task) -> bool:
    """Whether a drain or a change of labels has not moved the task. Its node takes no next one."""
    node = None if task.node is None else state.nodes.get(task.node)
    if node is None:
        return False
    suits = Suitability(state.nodes).suits(state.spec_of(task).placement, node.name)
    if suits and node.availability is not Availability.DRAINING:
        return False
    if (home := home_of_group(state, task.replica)) is not None:
        return home == node.name and not (suits and keeps_data_users(state, node))
    if any(one.wanted and one.node is None for one in state.tasks_in(task.replica)):
        return True
    return not runs_once(service.spec) and (service.stops_first or bool(task.beside))


def _would_be_replaced(state: State, service: Service, task: Task) -> bool:
    """Whether the restart policy of its own revision allows another attempt, now or later."""
    is_old = task.revision != service.revision
    spec = (earlier_spec(state, service, task.revision) if is_old else None) or service.spec
    if spec.restart.condition is RestartCondition.NONE:
        return False
    allowed = min(spec.restart.attempts_max, ATTEMPTS_COUNTED_MAX - 1)
    if is_old or not allowed or spec.restart.window_ms:
        return True
    return len(attempts(state.replicas[task.replica], state.tasks_in(task.replica))) < allowed


def down_dependencies(state: State, service: Service) -> list[ServiceKey]:
    """The services that it requires and that are down, if its attempts never return. Other likely
    causes may themselves wait for this service. Work that it awaits, and services without replicas,
    are not expected to run."""
    policy, app = service.spec.restart, service.key.owner
    if not policy.attempts_max or policy.window_ms:
        return []
    required = (
        state.services.get(ServiceKey(*app, one.service))
        for one in service.spec.depends_on
        if one.required and one.condition is not Condition.COMPLETED
    )
    return [
        one.key
        for one in filter(None, required)
        if (one.spec.replicas or one.spec.is_global) and _has_no_healthy(state, one.key)
    ]


def _prepares_data(state: State, service: Service, task: Task, failing_ms: Millis) -> bool:
    """Whether the task may still create, repair or convert data in its volumes. A database that is
    stopped meanwhile starts again, or never recovers. Only a revision that can be rolled back is
    stopped."""
    container = state.spec_of(task).container
    kept = [one for one in container.mounts if one.kind is not MountKind.TMPFS]
    writes = bool(container.volumes_from) or not all(mount.read_only for mount in kept)
    if task.served_since is not None or not writes:
        return False
    return failing_ms < FILL_MS or not _can_be_rolled_back(state, service, task)


def _has_foreign_check(state: State, service: Service, task: Task) -> bool:
    """Whether work that is meant to end has never passed a check that may not be meant for it. A
    migration often has that of the web service, by their image, a YAML anchor or `extends`."""
    spec = state.spec_of(task)
    if task.served_since is not None:
        return False
    is_known = _is_known_to_end(state, service)
    if not (is_known or _may_be_one_time(state, service)):
        return False
    if _check(spec) is None:
        return True
    sharers = _sharers(state, service, spec)
    # Workers that only share a check among themselves look like one-time tasks at first.
    return any(is_known or not _may_be_one_time(state, one) for one in sharers)


def _is_known_to_end(state: State, service: Service) -> bool:
    return service.spec.is_job or is_awaited(state, service)


def _sharers(state: State, service: Service, spec: TaskSpec) -> Iterator[Service]:
    """The services of its app that declare the same check and are not known to end."""
    app, check = service.key.owner, _check(spec)
    for name in state.services_of_app.get(app, ()):
        one = state.services[ServiceKey(*app, name)]
        if _check(one.spec.task) == check and not _is_known_to_end(state, one):
            yield one


def _check(spec: TaskSpec) -> tuple[str, ...] | Healthcheck | None:
    """The test, or the times for that of the image."""
    return spec.healthcheck.test if spec.healthcheck else spec.healthcheck_times


def _may_be_one_time(state: State, service: Service) -> bool:
    """Whether its tasks may end for good, and nothing shows that it is a server or a worker."""
    spec = service.spec
    if not repeats_work(service) or spec.task.ports or spec.ingress:
        return False
    if is_awaited(state, service, Condition.HEALTHY):
        return False
    return not any(_was_worker(state, service, one) for one in state.replicas_in(service.key))


def _was_worker(state: State, service: Service, replica: Replica) -> bool:
    """Whether the replica has served since it last completed. Older servers forget that task after
    many restarts, but a release that is done has seen it."""
    for task in reversed(state.tasks_in(replica.key)):
        if has_succeeded(task) or task.served_since is not None:
            return not has_succeeded(task)
    app = state.apps[service.key.owner]
    good = last_done(state, app.key, app.release + 1)
    was_done = good is not None and service.revision <= good.number
    return was_done and replica.restarts > ENDED_TASKS_PER_REPLICA_MAX


def _can_be_rolled_back(state: State, service: Service, task: Task) -> bool:
    app = state.apps.get(service.key.owner)
    release = None if app is None else state.releases[app.key].get(app.release)
    if release is None or release.status is not ReleaseStatus.ROLLING or release.automatic:
        return False
    is_new = task.revision == service.revision == release.number
    return is_new and last_done(state, release.app, release.number) is not None


def fail_together(state: State, service: Service) -> bool:
    """Whether all replicas were healthy once but fail now, and some still run. A service with one
    replica only counts if something that it needs is down."""
    wanted = _wanted(state, service)
    running = [task for task in wanted if task.state is TaskState.RUNNING]
    had = [task for task in running if task.served_since is not None and _has_engine(state, task)]
    if not had or any(task.ready or is_unproven(state, service, task) for task in running):
        return False
    return len(wanted) > 1 or bool(likely_causes(state, service))


def _has_engine(state: State, task: Task) -> bool:
    """Whether the engine of the task answers. If not, the task may have ended with it."""
    node = None if task.node is None else state.nodes.get(task.node)
    return node is None or not node.facts.trouble


def serves(state: State, service: Service) -> bool:
    """Whether one of its replicas is healthy."""
    return any(_serves(state, task) for task in _tasks(state, service.key))


def likely_causes(state: State, service: Service) -> Sequence[str]:
    """The services of its app that it needs and that have no healthy or completed replica: those in
    `depends_on`, and those that its container's settings name."""
    declared = [one.service for one in service.spec.depends_on]
    told = _words(service.spec.task)
    named = (name for name in state.services_of_app.get(service.key.owner, ()) if name in told)
    found = dict.fromkeys([*declared, *named])
    found.pop(service.key.service, None)
    return [name for name in found if _has_no_healthy(state, ServiceKey(*service.key.owner, name))]


def _settle_ms(spec: TaskSpec) -> Millis:
    """The time in which all replicas fail again if they have the same cause."""
    check: Healthcheck | None = spec.healthcheck
    return SETTLE_MS if check is None else Millis(check.interval_ms + check.timeout_ms)


def _words(spec: TaskSpec) -> frozenset[str]:
    """Words that may be host names, in the health check, the environment and the command."""
    container, check = spec.container, spec.healthcheck
    texts = [
        *(() if check is None else check.test),
        *container.environment.values(),
        *(container.entrypoint or ()),
        *(container.command or ()),
    ]
    return frozenset(word for text in texts for word in _HOST.findall(text))


_HOST: Final = re.compile(r"(?<![\w.-])[A-Za-z0-9_-]+(?![\w-])")


def _has_no_healthy(state: State, key: ServiceKey) -> bool:
    service = state.services.get(key)
    if service is None or service.spec.is_job:
        return False
    if service.spec.autoscale is not None and not service.spec.replicas:
        return False  # a request would wake it
    lasts = (task for one in state.replicas_in(key) for task in state.tasks_in(one.key)[-1:])
    if any(has_succeeded(task) and is_meant_to_end(service.spec, task) for task in lasts):
        return False
    return not any(_serves(state, task) for task in _tasks(state, key))


def _tasks(state: State, service: ServiceKey) -> list[Task]:
    return [task for one in state.replicas_in(service) for task in state.tasks_in(one.key)]


def _serves(state: State, task: Task) -> bool:
    node = None if task.node is None else state.nodes.get(task.node)
    is_there = node is not None and node.status is NodeStatus.READY
    return task.wanted and task.ready and is_there


def _is_recent_replacement(task: Task, now: Millis) -> bool:
    """Whether the task is a replacement that has not been healthy yet."""
    return task.served_since is None and now - task.created_at < TRIAL_MS


def _has_lost_a_replica(state: State, service: Service, failing_since: Millis, now: Millis) -> bool:
    """Whether a replica is between two attempts, or has had its last one, and only fails since this
    failure or just before. The successor of another might fail too. An older attempt counts only
    while a likely cause lasts, unless it was the last one and began since this failure."""
    began = failing_since - PAUSE_MS
    for replica in state.replicas_in(service.key):
        tasks = state.tasks_in(replica.key)
        if not tasks or any(task.wanted for task in tasks):
            continue
        last = tasks[-1]
        is_done = repeats_work(service) and has_completed_work(service.spec, last)
        if not ended_by_itself(last) or is_done or last.since <= began:
            continue
        if any(began - TRIAL_MS < at <= began for at in replica.failures):
            continue  # it has a cause of its own
        is_recent = 0 <= now - last.since < TRIAL_MS
        has_given_up = last.created_at > began and gets_no_next_task(state, service, replica.key)
        if is_recent or has_given_up or likely_causes(state, service):
            return True
    return False


def _has_replaced_recently(
    state: State, service: Service, proven: Sequence[Task], now: Millis
) -> bool:
    """Whether a replica was replaced recently and its new task fails too or ended soon."""
    ended = (at for one in state.replicas_in(service.key) for at in one.failures[-1:])
    return any(_is_recent_replacement(task, now) for task in proven) or any(
        now - at < PAUSE_MS for at in ended
    )
