"""Decides when a service without a restart policy has finished its work.

Compose does not start such a service again. Orb does, because workers of a cluster must keep
running. A new service that soon ends with exit code 0 is a setup step: it has finished. One that
ran for longer once is a worker: from then on, its tasks are always started again.
"""

from dataclasses import replace
from typing import Final

from controlplane.state import diffs, indexes
from controlplane.state.commands import Answer, Applied
from controlplane.state.drafts import changed
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.lost_work import abandoned
from controlplane.state.own_commands import MarkWorkers
from controlplane.state.stamp import Stamp
from controlplane.state.tables import Service, State, Task
from orb.ids import Millis, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.spec import RestartCondition, ServiceSpec

FINISHES_RULES: Final = 3
"""The rules since which services can finish without a restart policy."""
WORKER_AFTER_MS: Final = Millis(10 * 60_000)
"""A service with a task that was ready for this long is a worker. Seeds and downloads take minutes,
longer than the monitoring period of a release."""

INTERRUPTED: Final = "something outside of Orb stopped it"
MAYBE_INTERRUPTED: Final = "something outside of Orb may have stopped it"


def is_meant_to_end(spec: ServiceSpec, task: Task) -> bool:
    """Whether exit code 0 of the task means success, so that it is not started again."""
    if spec.is_job or spec.restart.condition is not RestartCondition.ANY:
        return True
    return task.finished and spec.may_finish


def may_finish(state: State, key: ServiceKey, spec: ServiceSpec) -> bool:
    """Whether a service that a release adds or changes to *spec* may finish. One that had to keep
    running in a good release is a worker; one that could finish before can do so again."""
    old = state.services.get(key)
    if old is not None and old.may_finish:
        return True
    if state.rules < FINISHES_RULES or not spec.may_finish:
        return False
    kept = state.releases[key.owner].values()
    good = (diffs.by_name(release.spec) for release in kept if release.status is ReleaseStatus.DONE)
    return old is None or not any(
        key.service in specs and _had_to_keep_running(specs[key.service]) for specs in good
    )


def _had_to_keep_running(spec: ServiceSpec) -> bool:
    return not spec.is_job and spec.restart.condition is RestartCondition.ANY


def may_still_finish(service: Service) -> bool:
    """Whether the tasks of the service may be a setup step, which a second copy would repeat."""
    return service.may_finish and service.spec.may_finish


def mark_workers(state: State, stamp: Stamp, command: MarkWorkers) -> Answer:
    """Mark services as workers; new ones, which may have replaced a service of that name, are
    skipped."""
    services = (state.services.get(key) for key in command.services)
    found = [
        service
        for service in services
        if service is not None and service.may_finish and is_old_enough(service, stamp.now)
    ]
    for service in found:
        indexes.put_service(state, replace(service, may_finish=False))
    return Applied(number=len(found), changed=bool(found))


def is_old_enough(service: Service, now: Millis) -> bool:
    """Whether the service has existed for long enough to be a worker."""
    return now - service.created_at >= WORKER_AFTER_MS


def judged(state: State, stamp: Stamp, task: Task, *, unseen: bool) -> Task:
    """The task as reported, marked if it has finished the work of its replica. A task that was told
    to stop, or whose end was *unseen*, has not. The policy of its own revision applies."""
    service = state.services.get(task.replica.owner)
    if service is None or not task.ended:
        return task
    is_old = task.revision != service.revision
    spec = (earlier_spec(state, service, task.revision) if is_old else None) or service.spec
    if unseen and _was_interrupted(state, task):
        if spec.restart.condition is RestartCondition.NONE:
            return abandoned(changed(task, message=MAYBE_INTERRUPTED))
        task = changed(task, state=TaskState.FAILED, exit_code=None, message=INTERRUPTED)
    if not (service.may_finish and spec.may_finish):
        return task
    if _has_worker(state, stamp, service, task):
        indexes.put_service(state, replace(service, may_finish=False))
        return task
    is_done = task.state is TaskState.STOPPED and task.exit_code == 0 and not unseen
    return changed(task, finished=True) if is_done and task.desired is Desired.RUN else task


def _was_interrupted(state: State, task: Task) -> bool:
    """Whether a task whose end was unseen only looks like completed work: many programs end with
    exit code 0 when something else stops them, such as the end of their engine."""
    if state.rules < FINISHES_RULES or task.desired is not Desired.RUN:
        return False
    return task.state is TaskState.STOPPED


def _has_worker(state: State, stamp: Stamp, service: Service, ended: Task) -> bool:
    """Whether the task that has *ended*, or another one of the service, ran for long."""
    if not is_old_enough(service, stamp.now):
        return False
    tasks = (
        ended if task.id == ended.id else task
        for replica in state.replicas_in(service.key)
        for task in state.tasks_in(replica.key)
    )
    return any(_ran_ms(task, ended) >= WORKER_AFTER_MS for task in tasks)


def _ran_ms(task: Task, ended: Task) -> int:
    """How long the task was ready, until its end or that of the task that has just *ended*. The
    clocks of leaders and nodes may be wrong for a while, but seldom both."""
    last = task if task.ended else ended
    if task.served_since is None:
        return 0
    by_leader = last.since - task.served_since
    if task.started_at is None or last.finished_at is None:
        return by_leader
    if ended.started_at is None or ended.finished_at is None:
        return 0  # it never ran, so its node has told no time
    return min(by_leader, min(last.finished_at, ended.finished_at) - task.started_at)
