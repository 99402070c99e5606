"""Decides which lost or preempted tasks count as failed, so that their work is not repeated.

Behind a partition such a task may still run, or have finished: a migration would run twice at once.
Servers with `restart: "no"` must come back (controlplane.state.one_time_tasks).
"""

from typing import Final

from controlplane.state.drafts import changed
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.one_time_tasks import is_tied, may_listen
from controlplane.state.tables import Service, State, Task
from orb.ids import ServiceKey, TaskId
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.one_time_work import is_asked_for_health, looks_like_work
from orb.spec import Condition, RestartCondition, ServiceSpec

ABANDONS_RULES: Final = 3
"""Since these rules, work that must not be repeated fails when it is lost."""


def must_not_be_repeated(state: State, task: Task) -> bool:
    """Whether a task that is being lost may have begun work that runs at most once."""
    is_once = bool(task.fails_as) or _has_one_run(state, task, is_lost=True)
    return is_once and _may_have_started(state, task)


def preempted(state: State, task: Task, by: TaskId) -> Task:
    """The task that is about to be stopped *by* another, marked if its work must not be repeated.
    Later, a server could not be told from such work: it closes its ports when it stops."""
    if task.node is None or not _has_one_run(state, task, is_lost=False):
        return task
    other = state.tasks.get(by)
    name = "another replica" if other is None else f"{other.replica.app}.{other.replica.name}"
    return changed(task, fails_as=f"the higher priority of {name} has stopped it")


def after_preemption(before: Task, after: Task) -> Task:
    """The task *after* a report; it fails if it was marked, had begun and has ended now."""
    if not (after.fails_as and after.ended):
        return after
    has_begun = before.served_since is not None or after.started_at is not None
    return abandoned(changed(after, message=after.fails_as)) if has_begun else after


def _has_one_run(state: State, task: Task, *, is_lost: bool) -> bool:
    """The policy of its own revision applies. Work without one may be retried after its end."""
    service = state.services.get(task.replica.owner)
    if state.rules < ABANDONS_RULES or service is None or not task.wanted:
        return False
    is_old = task.revision != service.revision
    spec = (earlier_spec(state, service, task.revision) if is_old else None) or service.spec
    policy = spec.restart
    if policy.condition is not RestartCondition.NONE and not (is_lost and policy.ends_if_lost):
        return False
    return spec.is_job or is_awaited(state, service) or is_one_time(state, spec, task)


def is_one_time(state: State, spec: ServiceSpec, task: Task) -> bool:
    """Whether the task is never restarted and is no server. The replacement of a server may be lost
    before it listens, so its predecessors count."""
    replaced = filter(_was_replaced, state.tasks_in(task.replica))
    if any(may_listen(one) for one in (task, *replaced) if one.revision == task.revision):
        return False
    key = task.replica.owner.owner
    app = [state.services[ServiceKey(*key, name)].spec for name in state.services_of_app[key]]
    return looks_like_work(app, spec) and not is_tied(app, spec)


def _was_replaced(task: Task) -> bool:
    """Whether it was lost or preempted, and did not count as work with one run."""
    return task.state is TaskState.LOST or bool(task.makes_room_for and not task.fails_as)


def _may_have_started(state: State, task: Task) -> bool:
    """A node that answers would have reported the task; a silent one could not."""
    node = None if task.node is None else state.nodes.get(task.node)
    answers = node is not None and node.status is NodeStatus.READY
    return task.state is not TaskState.ASSIGNED or not answers


def is_awaited(state: State, service: Service, until: Condition = Condition.COMPLETED) -> bool:
    """Whether another service waits for this one to complete, or *until* something else."""
    app = service.key.owner
    return any(
        each.service == service.key.service and each.condition is until
        for name in state.services_of_app.get(app, ())
        for each in state.services[ServiceKey(*app, name)].spec.depends_on
    )


def serves_without_port(state: State, service: Service) -> bool:
    """Whether it looks like a server that only other services call, although its restart policy
    suits work too. Stack files for Swarm give all services `on-failure`."""
    spec = service.spec
    if spec.is_job or spec.restart.ends_if_lost:
        return False
    return is_asked_for_health(spec.task) or is_awaited(state, service, Condition.HEALTHY)


def is_internal_server(state: State, service: Service) -> bool:
    """Whether it `serves_without_port` with `on-failure`, and nobody waits for its end."""
    is_restarted = service.spec.restart.condition is RestartCondition.ON_FAILURE
    return is_restarted and serves_without_port(state, service) and not is_awaited(state, service)


def abandoned(lost: Task) -> Task:
    """The *lost* task as a failed one, with the reason. It suggests no restart: after a rollback,
    that would run the previous version."""
    advice = "check that, then apply again to repeat it"
    message = f"{lost.message}, so it may or may not have finished; {advice}"
    failed = changed(lost, state=TaskState.FAILED, exit_code=None, message=message, abandoned=True)
    return changed(failed, desired=Desired.RUN)  # so that its restart policy applies
