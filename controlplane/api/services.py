"""Views of services: desired and actual replicas, and the reason for a difference."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from controlplane.api.closed_databases import shows_ready
from controlplane.api.look import Filter, Look, option_for, reported
from controlplane.api.paused_services import why_down_in_pause
from controlplane.api.replicas import message_of
from controlplane.api.traffic import (
    is_published,
    only_failures,
    published_views,
    rule_views,
    traffic_view,
    troubles_of_service,
)
from controlplane.metrics.backlog import bounds_at
from controlplane.reconcilers.dependencies import awaited, awaited_at_start, unmet
from controlplane.reconcilers.next_steps import next_step
from controlplane.reconcilers.recovery_wait import MAY_START_EMPTY, most_after_recovery
from controlplane.reconcilers.replica_tasks import is_over, place_of
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unhealthy import (
    fail_together,
    has_unsaved_data,
    is_unproven,
    lacks_room,
    likely_causes,
)
from controlplane.routing.derive import names_of
from controlplane.state.former_folders import without_name
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import is_spare_without_node
from controlplane.state.last_tasks import has_completed_work, is_success
from controlplane.state.replicas import limits_attempts
from controlplane.state.service_addresses import address_of
from controlplane.state.tables import Service, Task
from orb.cluster import ServiceView
from orb.ids import ReplicaKey, ServiceKey
from orb.lifecycle import Desired, TaskState

REPLICAS_PER_STEP: Final = 200
"""Replicas that are counted before other work gets a turn."""


@dataclass(slots=True)
class Count:
    """Numbers of replicas of one service."""

    desired: int
    running: int = 0
    ready: int = 0
    updated: int = 0
    completed: int = 0
    """Replicas that finished their work; they count as ready too."""
    failed: int = 0
    """Replicas that have failed for good."""
    why: str = ""
    """The message of a task that is not ready."""


def services(look: Look, wanted: Filter) -> Iterator[ServiceView]:
    """The requested services, by name; each view is made when it is consumed."""
    for key in wanted.services(look.state):
        service = look.state.services.get(key)
        if service is not None and wanted.name in {"", key.service}:
            try:
                view = service_view(look, service)
            except Exception as error:  # noqa: BLE001 - one faulty record must not hide the others
                view = _without_details(service, reported(error, "/".join(key)))
            yield view


def service_view(look: Look, service: Service) -> ServiceView:
    """The view of one service."""
    spec, count, seen = service.spec, count_of(look, service), look.survey
    down = "" if count.ready else why_down_in_pause(seen, service)
    why = (why_not(seen, service, count) + _cause(look, service)).removeprefix("; ")
    failures = only_failures(look.proxies, service) if count.ready else ""
    return ServiceView(
        environment=service.key.environment,
        app=service.key.app,
        name=service.key.service,
        mode=spec.mode.name.lower().replace("_", "-"),
        desired=count.desired,
        running=count.running,
        ready=count.ready,
        release=service.release,
        updated=count.updated,
        completed=count.completed,
        image=spec.task.container.image,
        ports=published_views(service),
        message=_removal(look, service) or down or _with_remedy(look, service, why),
        address=address_of(look.state, service),
        names=names_of(service),
        rules=rule_views(service),
        traffic=traffic_view(look.state, look.proxies, service.key),
        troubles=(*troubles_of_service(look.proxies, service.key), *filter(None, [failures])),
        keeps=without_name(service),
        failed=count.failed,
        displaced=look.displaced_by(service.key),
        ran_before=service.would_run_again,
    )


def _without_details(service: Service, message: str) -> ServiceView:
    return ServiceView(
        environment=service.key.environment,
        app=service.key.app,
        name=service.key.service,
        mode=service.spec.mode.name.lower().replace("_", "-"),
        desired=max(1, service.spec.replicas),
        running=0,
        ready=0,
        release=service.release,
        message=message,
    )


def _cause(look: Look, service: Service) -> str:
    """The likely cause if all replicas fail their health check, or why one of them is not replaced;
    else empty."""
    if _keeps_unsaved_data(look, service):
        key = service.key
        restart = f"orbctl restart{option_for(look.state, key.environment)} {key.app}.{key.service}"
        return (
            "; it keeps running, because a stop can lose what it has not saved. If it hangs, and "
            f"its disk has room, `{restart}` replaces it"
        )
    if any(lacks_room(look.state, task) for task in _unready(look, service)):
        return "; it keeps running, because its disk is full and it may not have saved its data"
    if not fail_together(look.state, service):
        return ""
    causes = likely_causes(look.state, service)
    why = f", most likely because {', '.join(causes)} is not healthy" if causes else ""
    return f"; all replicas fail their health check, so they keep running{why}"


def _keeps_unsaved_data(look: Look, service: Service) -> bool:
    state = look.state
    return any(
        has_unsaved_data(state, service, one) and not is_unproven(state, service, one)
        for one in _unready(look, service)
    )


def _unready(look: Look, service: Service) -> Iterator[Task]:
    state = look.state
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return (one for one in tasks if one.wanted and not one.ready)


def _with_remedy(look: Look, service: Service, why: str) -> str:
    """*why*, and how a replica that autoscaling has added stops waiting for a removed node. That
    does not help the first one: a request would start it again at once."""
    if not why or service.spec.autoscale is None:
        return why
    keys = (ReplicaKey(*service.key, number) for number in range(2, service.spec.replicas + 1))
    key = next((one for one in keys if is_spare_without_node(look.state, one)), None)
    if key is None:
        return why
    where = option_for(look.state, key.environment)
    higher = "" if key.number == service.spec.replicas else ", which also stops those above it"
    return (
        f"{why.rstrip('.')}. Or give up the data of {key.name} with `orbctl scale{where} "
        f"{key.app}.{key.service}={key.number - 1}`{higher}; autoscaling then adds it again "
        "without that data"
    )


def _removal(look: Look, service: Service) -> str:
    """A note that the current release removes the service; else empty."""
    if not is_outgoing(look.state, service.key):
        return ""
    app = look.state.apps[service.key.owner]
    if successor := app.successors.get(service.key.service):
        return f"will be removed when {successor} can start"
    return f"will be removed when release {app.release} is done"


def count_of(look: Look, service: Service) -> Count:
    """The numbers of replicas by state."""
    return next(count for count in counting(look, service) if count is not None)


def counting(look: Look, service: Service) -> Iterator[Count | None]:
    """Counts like `count_of`, but yields None after every REPLICAS_PER_STEP replicas, so that the
    caller can let other work run: a global service can have thousands."""
    state, is_global = look.state, service.spec.is_global
    is_kept = _kept(look, service) if is_global else None
    count = Count(0 if is_global else service.spec.replicas)
    for place, number in enumerate(sorted(state.replicas_of_service.get(service.key, ())), 1):
        if place % REPLICAS_PER_STEP == 0:
            yield None
        key = ReplicaKey(*service.key, number)
        if is_kept is not None:
            if not is_kept(key):  # work that runs once may finish on a node that it must leave
                count.running += any(map(_runs, state.tasks_in(key)))
                continue
            count.desired += 1
        tasks = state.tasks_of_replica.get(key, ())
        is_surplus = not is_global and number > service.spec.replicas
        if is_surplus and not any(state.tasks[task].wanted for task in tasks):
            continue  # it is only kept for its data or output
        is_usual = len(tasks) == 1 and next(iter(tasks)) not in look.ports
        if not (is_usual and _is_at_rest(state.tasks[next(iter(tasks))], service, count)):
            _add(look, service, [state.tasks[task] for task in tasks], count)
    yield count


def _runs(task: Task) -> bool:
    return task.wanted and task.state is TaskState.RUNNING


def _kept(look: Look, service: Service) -> Callable[[ReplicaKey], bool]:
    """A test whether a replica of a global service counts. A replica with data is kept while its
    node is drained, but it is not expected to run."""
    seen = look.survey

    def is_kept(key: ReplicaKey) -> bool:
        replica = look.state.replicas.get(key)
        return replica is not None and (replica.home is None or seen.keeps(service, replica))

    return is_kept


def why_not(seen: Survey, service: Service, count: Count) -> str:
    """Why the service differs from its spec; empty if it does not."""
    if awaited_at_start(seen, service):
        return "it waits for the services it depends on"
    if service.spec.is_job:
        short = max(0, count.desired - count.completed)
        return f"{short} of {count.desired} not completed{_colon(count.why)}" if short else ""
    if not service.is_open and not count.ready:
        if service.spec.depends_on and any(unmet(seen, service)):
            return "it waits for the services it depends on"
        if what := awaited(seen, service):
            return f"it waits for {what}"
    short = count.desired - count.ready
    if short > 0:
        return f"{short} of {count.desired} not ready{_colon(count.why)}"
    late = count.desired - count.updated
    return f"{late} of {count.desired} to be updated" if late > 0 else ""


def is_in_trouble(view: ServiceView) -> bool:
    """Whether replicas are missing. A running update or job alone is no trouble."""
    return bool(view.message) and view.ready < view.desired


def why_it_cannot_wake(look: Look, view: ServiceView) -> str:
    """Why a service that sleeps or a periodic task would not start again; else empty."""
    service = look.state.services.get(ServiceKey(view.environment, view.app, view.name))
    if service is None:
        return ""
    if service.spec.autoscale is None:
        why = look.waking.objection(service)
        return why and f"its next run cannot start: {why}"
    if view.desired:
        return ""
    _, most = bounds_at(service.spec.autoscale, look.now)
    if not most:
        return ""
    if not look.why_data_waits or most_after_recovery(look.state, service) != 0:
        why = look.waking.objection(service)
        return why and f"it cannot wake, so its requests would fail: {why}"
    return (
        f"it cannot wake: after the recovery, its first replica {look.why_data_waits}; "
        f"{MAY_START_EMPTY}"
    )


def why_nowhere(look: Look, key: ServiceKey, view: ServiceView | Count) -> str:
    """Why a global service runs nowhere although it lacks no replica; else empty. A drain that
    stops it is only a problem if it is published."""
    service = look.state.services.get(key)
    if view.desired or service is None or not service.spec.is_global or service.spec.is_job:
        return ""
    if not is_published(service):
        if not look.state.nodes or look.survey.suitability.count(service.spec.task.placement, 1):
            return ""
        verb = "can start" if view.running else "runs"
        return (
            f"it {verb} on no node: none meets its `placement` and `platform`; compare them with "
            "`orbctl get nodes`, then correct the manifest or use `orbctl label`"
        )
    if view.running or look.survey.has_other_node(service, than=()):
        return ""  # it still serves, or its replicas are about to be created
    return (
        "it runs on no node, so its requests fail: no node that takes tasks suits it; see "
        "`orbctl get nodes`, then use `orbctl uncordon` or `orbctl label`"
    )


def _is_at_rest(task: Task, service: Service, count: Count) -> bool:
    """Count a replica whose only task is ready and wanted (the usual case); False for others."""
    if not task.ready or task.desired is not Desired.RUN or task.state is not TaskState.RUNNING:
        return False
    count.running += 1
    count.ready += 1
    count.updated += task.revision == service.revision
    return True


def _add(look: Look, service: Service, tasks: list[Task], count: Count) -> None:
    is_running = is_ready = is_updated = False
    for task in tasks:
        if task.wanted:
            is_running = is_running or task.state is TaskState.RUNNING
            is_ready = is_ready or shows_ready(look, task)
            is_updated = is_updated or (task.ready and task.revision == service.revision)
    count.running += is_running
    count.ready += is_ready
    count.updated += is_updated
    newest = max(
        tasks,  # after an undo, tasks of an abandoned revision have a higher number
        key=lambda task: (task.revision == service.revision, task.revision, task.id),
        default=None,
    )
    if newest is not None and is_success(service.spec, newest):
        count.completed += has_completed_work(service.spec, newest)  # not if it is periodic
        count.ready += not is_ready
        count.updated += not is_updated and newest.revision == service.revision
        return
    count.failed += _has_failed_for_good(look, service, tasks)
    if not is_ready and not count.why:
        count.why = next(_reasons(look, tasks), "")
        if count.why and (note := _note_on_attempts(look, service, tasks[-1].replica)):
            count.why += f"; {note}"


def _has_failed_for_good(look: Look, service: Service, tasks: list[Task]) -> bool:
    """Whether the replica of these *tasks*, which has not succeeded, gets no further attempt."""
    if not (tasks and limits_attempts(service) and all(task.ended for task in tasks)):
        return False
    place = place_of(look.state, service, tasks[-1].replica)
    return place is not None and is_over(place, look.survey.now)


def _note_on_attempts(look: Look, service: Service, key: ReplicaKey) -> str:
    """Why a replica with `max_attempts` is not started again; else empty. Its exit code alone looks
    like that of one that keeps trying."""
    policy = service.spec.restart
    if service.spec.is_job or not policy.attempts_max or policy.window_ms or not service.is_open:
        return ""
    step = next_step(look.survey, key)
    return step.words if step.lacks_attempts else ""


def _reasons(look: Look, tasks: list[Task]) -> Iterator[str]:
    """The messages of a replica's tasks, newest first. Why an earlier one was told to stop does not
    explain what the newest one lacks."""
    for task in reversed(tasks):
        if task.desired is Desired.STOP and task is not tasks[-1]:
            return
        message = message_of(look, task)
        if message:
            yield message


def _colon(why: str) -> str:
    return f": {why}" if why else ""
