"""Replicas: what each stores about its former tasks."""

from dataclasses import replace
from typing import Final

from controlplane.state import (
    colocation,
    finishing,
    homes,
    indexes,
    last_uses,
    left_folders,
    lone_databases,
    own_copies,
    taken_over,
    unused_folders,
)
from controlplane.state.commands import (
    TASKS_PER_COMMAND_MAX,
    Answer,
    Applied,
    ReapReplicas,
    Refused,
)
from controlplane.state.drafts import changed
from controlplane.state.kept_folders import has_better_copy
from controlplane.state.last_tasks import PERIODIC_RULES, is_periodic, not_run_on, only_asked
from controlplane.state.left_data import creates_named_volume, node_with_external
from controlplane.state.lost_work import is_awaited
from controlplane.state.stamp import Stamp
from controlplane.state.tables import (
    ATTEMPTS_COUNTED_MAX,
    FAILURES_PER_REPLICA_MAX,
    Release,
    Replica,
    Service,
    State,
    Task,
)
from orb.ids import NodeName, ReplicaKey, ServiceKey, TaskId
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.spec import RestartCondition
from orb.work import Report

HEALTHY_AFTER_MS: Final = 10 * 60 * 1_000
"""A task that was ready for this long clears the failures of its replica when it ends."""
LACKING_NODES_MAX: Final = 20
"""Nodes without a path that are recorded for a replica; the oldest are dropped first."""

LOOKS_FREELY_RULES: Final = 3
"""Since these rules, looking for a path on a node uses up no attempt of the restart policy."""

NO_TASK: Final = TaskId(0)
NEEDS_A_START_RULES: Final = 3
"""Since these rules, a node does not become the home of a replica if no container could start."""
SHARES_NEW_DATA_RULES: Final = 3
"""Since these rules, new replicas that share data get one home."""
BEGINS_ANEW_RULES: Final = 3
"""Since these rules, a replica that returns after scaling down starts like a new one."""
FOLLOWS_OTHER_APPS_RULES: Final = 3
"""Since these rules, an existing replica also goes to the node where another app left its data."""
STARTS_STOPPED_RULES: Final = 3
"""Since these rules, applying an unchanged app starts replicas that their policy gave up."""
RETRIES_ANEW_RULES: Final = 3
"""Since these rules, a release that continues a paused one clears the failures that paused it."""
KEEPS_FAILURES_RULES: Final = 3
"""Since these rules, a good task clears failures even if it is no longer ready at its end, but not
those of a newer revision or of work with `max_attempts`."""
COUNTS_ALL_ATTEMPTS_RULES: Final = 2
"""Since these rules, as many failures are stored as `max_attempts` needs."""

_PLACED: Final = (TaskState.ASSIGNED, TaskState.PREPARING)
_MADE: Final = (TaskState.STARTING, TaskState.RUNNING)


def occupy(state: State, key: ReplicaKey, home: NodeName | None, *, is_restart: bool) -> None:
    """Add a new task to the replica, which is created if missing. Its own former data takes
    precedence over *home*, where another app left data, except for a global service."""
    old = state.replicas.get(key)
    is_own = state.rules < homes.OTHER_APPS_RULES or state.services[key.owner].spec.is_global
    replica = old or left_folders.restored(state, Replica(key=key, home=home if is_own else None))
    newest = state.services[key.owner].spec.task
    if replica.home is None and state.ties:
        taken = taken_over.node_of(state, key, newest) if old is None else None
        replica = replace(replica, home=taken or colocation.shared_home(state, key))
    if replica.home is None and old is None and not _shares_new_data(state, key):
        former = homes.from_before(state, key)
        replica = replace(replica, home=own_copies.node_of(state, key, newest) or former or home)
    if replica.home is None and old is not None and state.rules >= FOLLOWS_OTHER_APPS_RULES:
        replica = replace(replica, home=home)
    if replica.home is None and (found := last_uses.node_of(state, key, newest)) is not None:
        replica = replace(replica, home=found)
    if replica.home is None and old is None and _shares_new_data(state, key):
        named = home if creates_named_volume(newest) and _comes_first(state, key) else None
        replica = replace(replica, home=node_with_external(state, key) or named)
    if is_restart:
        replica = replace(replica, restarts=replica.restarts + 1)
    if replica is not old:
        indexes.put_replica(state, replica)


def _shares_new_data(state: State, key: ReplicaKey) -> bool:
    """Whether another replica with the same data has just been created. That determines the node:
    a volume of that name elsewhere belongs to other replicas."""
    if state.rules < SHARES_NEW_DATA_RULES or not state.ties:
        return False
    return any(other in state.replicas for other in colocation.sharing(state, key))


def _comes_first(state: State, key: ReplicaKey) -> bool:
    """Whether no replica with the same data has a lower number, whose copy would count."""
    return all(other.number >= key.number for other in colocation.sharing(state, key))


def note(
    state: State,
    stamp: Stamp,
    before: Task,
    after: Task,
    *,
    is_to_blame: bool = True,
    is_attempt: bool = True,
) -> None:
    """Update the home and the failures of a replica after a change of its task."""
    if before.desired is not Desired.RUN or after.state is before.state:
        return
    old = state.replicas.get(after.replica)
    if old is None:
        return
    replica = _with_home(state, old, after, is_unseen=not is_to_blame)
    if after.ended and replica.failures and _clears_failures(state, stamp, before):
        replica = replace(replica, failures=(), failed_on=())
    has_failed = after.ended and is_to_blame and is_attempt and _counts_as_failure(state, after)
    if has_failed and _is_wanted_revision(state, after):
        replica = _with_failure(state, replica, stamp, after)
    if replica is not old:
        indexes.put_replica(state, replica)


def _with_home(state: State, replica: Replica, task: Task, *, is_unseen: bool) -> Replica:
    """The replica with the node of its first data as its home. While the first container starts,
    this may still change: if it never runs, there is no data."""
    has_run = is_unseen or _may_have_run(state, task) or state.rules < NEEDS_A_START_RULES
    is_first = replica.home is None and _has_data(state, task) and not has_better_copy(state, task)
    if is_first and (has_run or not task.ended):
        is_certain = has_run or _had_volumes(state, task)
        replica = replace(replica, home=task.node, home_since=NO_TASK if is_certain else task.id)
        _share_home(state, replica)
    elif replica.home_since and has_run and task.node == replica.home:
        return _settled(state, replica, has_data=True)
    elif replica.home_since == task.id and task.ended:
        return _settled(state, replica, has_data=False)
    return replica


def _share_home(state: State, replica: Replica) -> None:
    """Give replicas that share data with this one the same home."""
    for key in colocation.sharing(state, replica.key) if state.ties else ():
        other = state.replicas.get(key)
        if other is not None and other.home is None and not _starts_apart(state, key, replica.home):
            shared = replace(other, home=replica.home, home_since=replica.home_since)
            indexes.put_replica(state, shared)


def _starts_apart(state: State, key: ReplicaKey, home: NodeName | None) -> bool:
    """Whether its task is about to create data on another node, which then becomes its home. It was
    placed before a release made the replica share a volume."""
    return state.rules >= SHARES_NEW_DATA_RULES and any(
        task.wanted and task.state in _PLACED and task.node != home and _gets_data(state, task)
        for task in state.tasks_in(key)
    )


def _may_have_run(state: State, task: Task) -> bool:
    """Whether its container may have written data. One that could not be created or started, for
    example because a port is in use, has not. Commands after the start may fail later."""
    if task.abandoned or task.state not in {TaskState.STARTING, TaskState.FAILED}:
        return True
    has_started = task.started_at is not None or task.exit_code is not None
    has_failed = task.state is TaskState.FAILED
    return has_started or (has_failed and bool(state.spec_of(task).container.post_start))


def _had_volumes(state: State, task: Task) -> bool:
    """Whether the node had the volumes before the first task of the replica there."""
    names = homes.tracked_volumes(task.replica.owner, state.spec_of(task))
    node = None if task.node is None else state.nodes.get(task.node)
    if node is None or not {*names} <= {*node.facts.volumes}:
        return False
    return all(
        other.node != node.name or other.id == task.id for other in state.tasks_in(task.replica)
    )


def _settled(state: State, replica: Replica, *, has_data: bool) -> Replica:
    """The replica once it is known whether its home *has data*. If not, it may go to another node,
    with those that share the volumes."""
    for key in colocation.sharing(state, replica.key) if state.ties else ():
        other = state.replicas.get(key)
        if other is not None and other.home_since == replica.home_since:
            indexes.put_replica(state, _with_certain_home(other, has_data=has_data))
    return _with_certain_home(replica, has_data=has_data)


def _with_certain_home(replica: Replica, *, has_data: bool) -> Replica:
    return replace(replica, home=replica.home if has_data else None, home_since=NO_TASK)


def are_failing(state: State, stamp: Stamp, service: ServiceKey) -> bool:
    """Whether a task of the service failed recently."""
    since = stamp.now - HEALTHY_AFTER_MS
    return any(at > since for each in state.replicas_in(service) for at in each.failures)


def forgive(state: State, service: ServiceKey) -> None:
    """Clear the failures of a service, for a new revision."""
    for replica in state.replicas_in(service):
        _forgive(state, replica)


def forgive_for_retry(state: State, before: Release | None, now: Release) -> None:
    """Clear the failures that paused the release *before*, if the one *now* tries that version
    again. The service may be down until it has failed again, which a long back-off would delay."""
    if before is None or before.status is not ReleaseStatus.PAUSED or not before.failed_replica:
        return
    if now.status is ReleaseStatus.ROLLING and state.rules >= RETRIES_ANEW_RULES:
        forgive(state, ServiceKey(*now.app, before.failed_replica.partition("/")[0]))


def _forgive(state: State, replica: Replica) -> None:
    if replica.failures or replica.lacks:
        cleared = replace(replica, failures=(), failed_on=(), lacks=())
        indexes.put_replica(state, replace(cleared, found_paths=(), missing_paths=()))


def begin_anew(state: State, old: Service, now: Service) -> None:
    """Reset replicas that are added again by scaling up: earlier work and failures do not count.
    They may have been kept for their data or output."""
    is_global = old.spec.is_global or now.spec.is_global
    if state.rules < BEGINS_ANEW_RULES or is_global or now.spec.replicas <= old.spec.replicas:
        return
    for replica in state.replicas_in(now.key):
        if not old.spec.replicas < replica.key.number <= now.spec.replicas:
            continue
        reset(state, replica)


def start_stopped(state: State, service: Service) -> int:
    """Let the replicas start again that failed and that the restart policy may have given up;
    returns how many. Completed work is not repeated."""
    policy, is_limited = service.spec.restart, limits_attempts(service)
    if state.rules < STARTS_STOPPED_RULES or not (is_limited or policy.ends_if_lost):
        return 0
    stopped = [
        each
        for each in state.replicas_in(service.key)
        if _has_stopped(state, each) and (is_limited or state.tasks_in(each.key)[-1].abandoned)
    ]
    for replica in stopped:
        reset(state, replica)
    return len(stopped)


def _has_stopped(state: State, replica: Replica) -> bool:
    """Whether the last task of its newest revision failed, and nothing runs in its place or has
    completed the work."""
    service, tasks = state.services[replica.key.owner], state.tasks_in(replica.key)
    is_wanted = service.spec.is_global or _is_wanted(state, replica.key)
    if not is_wanted or any(not task.ended for task in tasks):
        return False
    by_itself = [
        task
        for task in tasks
        if task.revision == service.revision
        and task.desired is Desired.RUN
        and task.state is not TaskState.LOST
    ]
    return bool(by_itself) and all(_counts_as_failure(state, task) for task in by_itself)


def reset(state: State, replica: Replica) -> None:
    """Make the replica start like a new one: its earlier work and failures do not count."""
    _forgive(state, replica)
    for task in state.tasks_in(replica.key):
        if task.ended and task.desired is Desired.RUN:
            indexes.put_task(state, changed(task, desired=Desired.STOP))


def has_only_looked(state: State, task: Task, report: Report) -> bool:
    """Whether the task has found that one more node lacks its paths. That is no attempt: its
    program has not run, and a node only creates a folder once the others are known to lack it."""
    has_run = task.started_at is not None or task.exit_code is not None
    return report.path_missing and task.ended and not has_run and _looks_freely(state, task)


def _looks_freely(state: State, task: Task) -> bool:
    replica = state.replicas.get(task.replica)
    if state.rules < LOOKS_FREELY_RULES or replica is None:
        return False
    return task.node not in replica.lacks and len(replica.lacks) < LACKING_NODES_MAX


def has_few_attempts(state: State, task: Task) -> bool:
    """Whether a missing path on its node would use up one of a limited number of attempts. At its
    home, the path may be the `device` of a volume, for which no first look is free."""
    service, replica = state.services.get(task.replica.owner), state.replicas.get(task.replica)
    if service is None or replica is None or not limits_attempts(service):
        return False
    is_once = service.spec.restart.condition is RestartCondition.NONE
    asked = (not_run_on if is_once else only_asked)(replica, state.tasks_in(task.replica))
    is_asked = task.node in asked and not (is_once and service.spec.is_job)
    return replica.home == task.node or not (is_asked or _looks_freely(state, task))


def limits_attempts(service: Service) -> bool:
    """Whether its restart policy allows only a number of attempts."""
    policy = service.spec.restart
    return policy.condition is RestartCondition.NONE or policy.attempts_max > 0


def reap(state: State, command: ReapReplicas) -> Answer:
    """Delete unwanted replicas without running tasks, and their ended tasks."""
    if len(command.replicas) > TASKS_PER_COMMAND_MAX:
        return Refused(f"more than {TASKS_PER_COMMAND_MAX} replicas in one command")
    known = (key for key in dict.fromkeys(command.replicas) if key in state.replicas)
    unwanted = (key for key in known if not _is_wanted(state, key))
    gone = [key for key in unwanted if all(task.ended for task in state.tasks_in(key))]
    deleted = [state.replicas[key] for key in gone]
    unused_folders.note_deleted(state, deleted)
    left_folders.remember_removed(state, deleted)
    lone_databases.remember_peers(state, gone)
    for key in gone:
        for task in state.tasks_in(key):
            indexes.drop_task(state, task)
        indexes.drop_replica(state, key)
    return Applied(number=len(gone), changed=bool(gone))


def _has_data(state: State, task: Task) -> bool:
    """Whether its container was created with local data, which ties the replica to the node."""
    return (task.state in _MADE or bool(task.container_id)) and _gets_data(state, task)


def _gets_data(state: State, task: Task) -> bool:
    service = state.services.get(task.replica.owner)
    if service is not None and homes.has_other_data(state, service, task):
        return False
    return homes.ties_to_node(state, task)


def _counts_as_failure(state: State, task: Task) -> bool:
    """Whether it failed, or ended successfully although its service should keep running."""
    service = state.services.get(task.replica.owner)
    if service is None or task.state is not TaskState.STOPPED:
        return task.state is TaskState.FAILED
    is_a_run = state.rules >= PERIODIC_RULES and is_periodic(service.spec)
    return not (is_a_run or finishing.is_meant_to_end(service.spec, task))


def _clears_failures(state: State, stamp: Stamp, task: Task) -> bool:
    if state.rules >= KEEPS_FAILURES_RULES:
        if not _is_wanted_revision(state, task):
            return False
        service = state.services[task.replica.owner]
        is_work = service.spec.is_job or is_awaited(state, service)
        if is_work and service.spec.restart.attempts_max:
            return False  # long work that keeps failing would be repeated for ever
        if task.was_ready_ms >= HEALTHY_AFTER_MS:
            return True
    return task.ready_since is not None and stamp.now - task.ready_since >= HEALTHY_AFTER_MS


def _is_wanted_revision(state: State, task: Task) -> bool:
    service = state.services.get(task.replica.owner)
    return service is not None and task.revision in {service.revision, service.opened}


def _failures_kept(state: State, task: Task) -> int:
    """The number of stored failures: enough for the allowed attempts and the back-off."""
    if state.rules < COUNTS_ALL_ATTEMPTS_RULES:
        return FAILURES_PER_REPLICA_MAX
    attempts = state.services[task.replica.owner].spec.restart.attempts_max
    return min(max(FAILURES_PER_REPLICA_MAX, attempts + 1), ATTEMPTS_COUNTED_MAX)


def _with_failure(state: State, replica: Replica, stamp: Stamp, task: Task) -> Replica:
    """If there are too many, one that is no attempt goes first, or none would ever be the last."""
    node, kept = task.node or NodeName(""), _failures_kept(state, task)
    times, nodes = [*replica.failures, stamp.now], [*replica.failed_on, node]
    if len(times) > kept and state.rules >= LOOKS_FREELY_RULES:
        asked = only_asked(replica, state.tasks_in(replica.key))
        first = next((index for index, one in enumerate(nodes[:-1]) if one in asked), 0)
        del times[first], nodes[first]
    return replace(replica, failures=tuple(times[-kept:]), failed_on=tuple(nodes[-kept:]))


def _is_wanted(state: State, key: ReplicaKey) -> bool:
    service = state.services[key.owner]
    return not service.spec.is_global and key.number <= service.spec.replicas
