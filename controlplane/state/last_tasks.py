"""Decides whether the last task of a replica is followed by another one.

The scheduler and the reconcilers must agree on this. Otherwise a reconciler stops a task for a node
that the scheduler refuses, because of a sidecar that will never run again.
"""

from collections.abc import Container, Iterable, Sequence
from operator import attrgetter
from typing import Final

from controlplane.state.bound_paths import NODES_MAX
from controlplane.state.finishing import is_meant_to_end
from controlplane.state.former_revisions import earlier_spec, retained_revision
from controlplane.state.records import Cause
from controlplane.state.tables import ATTEMPTS_COUNTED_MAX, Replica, Service, State, Task
from orb.ids import Millis, NodeName, ReplicaKey, TaskId
from orb.lifecycle import Desired, TaskState
from orb.one_time_work import is_asked_for_health
from orb.spec import RestartCondition, ServiceSpec

PERIOD_MS_MIN: Final = 5 * 60_000
"""A restart delay of this length is a schedule. Workers have shorter ones, and must not end."""
WORKED_MS: Final = 10_000
"""A task that succeeds after this long is in no crash loop, as for the Docker Engine."""
PERIODIC_RULES: Final = 3
"""Since these rules, a successful run of a periodic task is no failure."""


def gets_no_next_task(state: State, service: Service, key: ReplicaKey) -> bool:
    """Whether the replica has ended for good with the newest revision of *service*. One that has
    used up the attempts of a `window` has not: it is started again when that has passed."""
    replica, tasks = state.replicas.get(key), state.tasks_in(key)
    if replica is None or any(task.wanted for task in tasks):
        return False
    ended = [task for task in tasks if task.ended and task.revision == service.revision]
    failures = 0 if service.spec.restart.window_ms else len(attempts(replica, tasks))
    last = by_end(service, ended)[-1] if ended else None
    if last is None or not is_final(service.spec, last, failures, not_run_on(replica, tasks)):
        return False
    return has_completed_work(service.spec, last) or not _goes_on_as_before(state, service, last)


def _goes_on_as_before(state: State, service: Service, failed: Task) -> bool:
    """Whether an older version has outlasted the *failed* task of the newest one, as in a paused
    release, and is started again by its own policy. Not after the loss of its node: a sidecar that
    fits nowhere else would keep its service down."""
    older = [task for task in state.tasks_in(failed.replica) if task.revision < failed.revision]
    last = next((task for task in reversed(older) if task.served_since is not None), None)
    if last is None or last.successor or (last.ended and last.since < failed.since):
        return False
    if last.state is TaskState.LOST or retained_revision(state, service) is None:
        return False
    spec = earlier_spec(state, service, last.revision) or service.spec
    ends = [task for task in older if task.revision == last.revision and ended_by_itself(task)]
    return not is_final(spec, older[-1], 0 if spec.restart.window_ms else len(ends))


def attempts(replica: Replica, tasks: Iterable[Task]) -> Sequence[Millis]:
    """The failures that count for the restart policy. Those on other nodes that lack its paths only
    delay the next of its *tasks*: it must outlast a reboot of the node where it had them."""
    asked = only_asked(replica, tasks)
    failures = zip(replica.failures, replica.failed_on, strict=False)
    return [at for at, node in failures if node not in asked] if asked else replica.failures


def only_asked(replica: Replica, tasks: Iterable[Task]) -> set[NodeName]:
    """The nodes that lack the paths that it had on another one, and ran none of its *tasks*."""
    if not replica.lacks or replica.bound is None:
        return set()
    ran = (task.node for task in tasks if task.started_at is not None or task.exit_code is not None)
    dropped = replica.failed_on if len(replica.lacks) >= NODES_MAX else ()  # *lacks* is full
    return {*replica.lacks, *dropped}.difference(ran, [replica.bound])


def not_run_on(replica: Replica, tasks: Sequence[Task]) -> set[NodeName]:
    """`only_asked`, unless one of its *tasks* shows it to be work that ends, such as a migration.
    Like a job, that must not run hours after it was reported as failed."""
    asked = only_asked(replica, tasks)
    return set() if asked and any(t.abandoned or has_succeeded(t) for t in tasks) else asked


def is_final(spec: ServiceSpec, last: Task, failures: int, asked: Container[NodeName] = ()) -> bool:
    """Whether the *last* task has completed the work, or the restart policy allows no further
    attempt after so many *failures*. A service without restarts has not had its run on a node that
    was only *asked*; a job that is reported as failed must not run later. A missing image ends
    no other service with restarts: its registry may accept the next attempt."""
    policy = spec.restart
    if not ended_by_itself(last):
        return False
    if has_completed_work(spec, last) or (last.abandoned and policy.ends_if_lost):
        return True
    allowed = min(policy.attempts_max, ATTEMPTS_COUNTED_MAX - 1)
    if policy.condition is RestartCondition.NONE:
        return spec.is_job or last.abandoned or last.node not in asked
    return 0 < allowed < failures and (spec.is_job or not last.image_missing)


def by_end(service: Service, ended: Sequence[Task], now: Millis | None = None) -> Sequence[Task]:
    """The *ended* tasks of a replica, given oldest first, in the order in which they ended. End
    times after *now* come from a leader with another clock, and are sorted before the others,
    except those of completed work."""
    may_finish = service.may_finish and service.spec.may_finish
    if len(ended) < 2 or may_finish or runs_once(service.spec):  # these have one at a time
        return ended

    def order(task: Task) -> tuple[bool, Millis, TaskId]:
        is_known = now is None or task.since <= now
        is_done = has_completed_work(service.spec, task)
        at = max(task.since, task.created_at) if is_done else task.since  # a clock was set back
        return is_known or is_done, at, task.id

    found, newest = sorted(ended, key=order), ended[-1]
    was_replaced = found[-1].desired is Desired.STOP and found[-1].revision == newest.revision
    if was_replaced and has_completed_work(service.spec, newest):  # its predecessor stopped slowly
        found.sort(key=lambda task: task is newest)
    return found


def without_outlived(tasks: Sequence[Task]) -> list[Task]:
    """The *tasks* of a replica, oldest first, without attempts that ended before an older task that
    has served. They are younger than that one, but do not show where the replica was last. A task
    that was replaced outlives none that follow its replacement, however long it takes to stop."""
    kept: list[Task] = []
    served = None
    for task in sorted(tasks, key=attrgetter("id")):
        if served is None or not _has_outlived(served, task):
            kept.append(task)
            served = served if task.served_since is None else task
    return kept


def _has_outlived(old: Task, task: Task) -> bool:
    """Whether *old* went on after the younger *task*. Not if it was replaced by that revision or
    an earlier one, and only took long to stop."""
    if not task.ended or (old.ended and old.since <= task.since):
        return False
    if old.desired is Desired.RUN or task.served_since is None:
        return True
    if old.revision < task.revision:
        return not 0 < old.successor <= task.revision
    return task.cause is Cause.STAND_IN and task.desired is not Desired.RUN


def last_placed(state: State, key: ReplicaKey) -> Task | None:
    """The task that shows where the replica is or was last; None if none had a node."""
    tasks = without_outlived(state.tasks_in(key))
    return next((task for task in reversed(tasks) if task.node), None)


def has_completed_work(spec: ServiceSpec, task: Task) -> bool:
    """Whether the task has succeeded, and its service is not meant to keep running."""
    return has_succeeded(task) and is_meant_to_end(spec, task)


def is_success(spec: ServiceSpec, task: Task) -> bool:
    """Whether the task has completed its work, or one run of a periodic task."""
    return has_succeeded(task) and (is_meant_to_end(spec, task) or is_periodic(spec))


def has_worked(task: Task) -> bool:
    """Whether it served for a while and then succeeded, like a worker with a limit of jobs."""
    return has_succeeded(task) and task.since - (task.served_since or task.since) >= WORKED_MS


def is_periodic(spec: ServiceSpec) -> bool:
    """Whether it uses its restart delay as a schedule, as is usual with Swarm. A service with a
    limit of attempts or a health check is meant to keep running."""
    policy, task = spec.restart, spec.task
    if policy.delay_ms < PERIOD_MS_MIN or policy.condition is not RestartCondition.ANY:
        return False
    is_server = task.ports or spec.ingress or spec.autoscale or is_asked_for_health(task)
    return not (spec.is_job or is_server or policy.attempts_max)


def is_good_end(spec: ServiceSpec, task: Task) -> bool:
    """Whether all is well if no other task follows this one. Work without a port may repeat itself
    until it has used up `max_attempts`; a server is then down, also after exit code 0."""
    is_server = bool(spec.task.ports or spec.ingress)
    return has_completed_work(spec, task) if is_server else has_succeeded(task)


def ended_by_itself(task: Task) -> bool:
    """Whether the task ended without a request to stop, and was not lost with its node."""
    return task.desired is Desired.RUN and task.state in {TaskState.STOPPED, TaskState.FAILED}


def has_succeeded(task: Task) -> bool:
    """Whether the task ended by itself and successfully."""
    return ended_by_itself(task) and (task.state is TaskState.STOPPED or task.exit_code == 0)


def runs_once(spec: ServiceSpec) -> bool:
    """Whether its tasks do some work and end, so that stopping one loses work. A service that
    publishes ports is a server, even if it restarts only after failures."""
    if is_not_restarted(spec):
        return True
    is_server = bool(spec.task.ports or spec.ingress)
    return spec.restart.condition is RestartCondition.ON_FAILURE and not is_server


def is_not_restarted(spec: ServiceSpec) -> bool:
    """Whether it is a job, or a crash ends it. A service with `on-failure` may be a server."""
    policy = spec.restart
    return spec.is_job or policy.condition is RestartCondition.NONE or policy.ends_if_lost
