"""Detects releases that make no progress, and explains what they wait for."""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.reconcilers.awaited_databases import (
    waited_until,
    why_it_does_not_start,
    with_clients,
)
from controlplane.reconcilers.braked import (
    cannot_stop,
    is_braked,
    joins_braked,
    without_brake,
)
from controlplane.reconcilers.data_in_use import holders_of_data
from controlplane.reconcilers.dependencies import is_opening, unmet, waits_for
from controlplane.reconcilers.drain import why_it_does_not_grow
from controlplane.reconcilers.failing import Failure, has_failed_with_newest, why_failed
from controlplane.reconcilers.first_data import awaited_services
from controlplane.reconcilers.fitting import why_it_fits_nowhere
from controlplane.reconcilers.long_stops import long_stops
from controlplane.reconcilers.named_data import why_data_is_away
from controlplane.reconcilers.new_sharers import why_sharers_stay
from controlplane.reconcilers.recovery_wait import would_wait
from controlplane.reconcilers.replica_tasks import Place, place_of, stops_first
from controlplane.reconcilers.split_data import why_it_cannot_join, why_old_task_stays
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unmet_placement import why_no_node
from controlplane.reconcilers.updated import watch_ms
from controlplane.scheduler.affinity import tasks_joining
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.kept_databases import is_kept, why_kept, with_joined
from controlplane.state.last_tasks import has_succeeded, runs_once
from controlplane.state.shares import is_in_steps
from controlplane.state.sidecars import arrivals, missing_sidecar
from controlplane.state.tables import Release, Service, Task
from orb.ids import Millis, ReplicaKey, ServiceKey
from orb.lifecycle import Desired, NodeStatus, TaskState
from orb.spec import Healthcheck, RestartCondition

DEADLINE_MS: Final = Millis(10 * 60_000)
"""How long a release may make no progress, unless its services specify another deadline."""
NEW_LEADER_WAITS_MS: Final = Millis(2 * 60_000)
"""A leader declares no release late for this long after the start of its term or a sleep of its
machine: without a leader, no release could make progress. The same holds for a service whose data
has waited because of a recovery."""


def overdue(
    survey: Survey, release: Release, services: Sequence[Service], late: Sequence[Service]
) -> Service | None:
    """The first of the *late* services whose deadline has passed without progress of the release.
    Excluded are services that wait for an approval or a silent node, that are being observed or run
    a job, and those that wait for one of these."""
    last, least = release.status_since, min(map(allowed_ms, late), default=DEADLINE_MS)
    leads_ms = survey.now - survey.view.leading_since
    if survey.now - last <= least or leads_ms < min(least, NEW_LEADER_WAITS_MS):
        return None
    excused = _excused(survey, services, late)
    stuck = [service for service in late if service.key not in excused]
    if not stuck:
        return None
    progress = (_last_progress(survey, service) for service in services)
    last = without_brake(survey, release, max([last, *progress]))
    working = [*late, *(one for one in services if _is_awaited_at_work(survey, one))]
    in_time = [service for service in working if survey.now - last <= allowed_ms(service)]
    databases = [one for one in late if _awaits_database(survey, release, one)]
    in_time += with_clients(survey.state, databases)
    waiting = _with_dependents(survey, late, in_time)
    stuck.sort(key=lambda service: bool(awaited_services(survey, service)))  # the cause first
    return next((service for service in stuck if service.key not in waiting), None)


def _awaits_database(survey: Survey, release: Release, service: Service) -> bool:
    """Whether it waits for a kept database to stop, or has done so within its deadline."""
    ends = (without_brake(survey, release, at) for at in waited_until(survey, service))
    return any(survey.now - at <= allowed_ms(service) for at in ends)


def _excused(
    survey: Survey, services: Sequence[Service], late: Sequence[Service]
) -> dict[ServiceKey, None]:
    """The late services that are slow for a good reason, and those that depend on them."""
    until = max(_keeps_open_until(survey, service) for service in services)
    until = max(until, survey.view.watching_since)  # a new leader watches the release again
    slow = [one for one in late if _may_be_slow(survey, one) or _recovers(survey, one, until)]
    return _with_dependents(survey, late, slow)


def _keeps_open_until(survey: Survey, service: Service) -> Millis:
    """Until when the release waits for its work, or for the end of a step; 0 if it does not."""
    is_at_step = is_in_steps(service) and service.rollout.reached_at is not None
    is_busy = is_at_step or is_at_work(survey, service)
    return survey.now if is_busy else result_awaited_until(survey, service)


def _recovers(survey: Survey, service: Service, until: Millis) -> bool:
    """Whether it was updated, and a replica has only had trouble since. Others have kept the
    release open *until* then, which must not use up the deadline of this one."""
    began = survey.now - allowed_ms(service)
    if not until or until < began or is_in_steps(service) or not survey.unsettled.get(service.key):
        return False
    new = [task for task in _tasks(survey, service) if task.revision == service.revision]
    return any(task.served_since for task in new) and all(
        task.revision == service.revision
        and (task.ready or (task.unready_since or task.created_at) >= began)
        for task in _tasks(survey, service)
        if task.wanted
    )


def _with_dependents(
    survey: Survey, late: Sequence[Service], those: Sequence[Service]
) -> dict[ServiceKey, None]:
    """*those*, and the *late* services that depend on them or wait for their data or tasks."""
    found = {service.key: None for service in those}
    closed = [service for service in late if service.opened != service.revision]
    waits = {
        service.key: [key for key, _ in unmet(survey, service)]
        + [*survey.data_moves.former_users(service)]
        for service in closed
    }
    waits |= {one.key: awaited_services(survey, one) for one in late if one.key not in waits}
    while more := [k for k, on in waits.items() if k not in found and any(o in found for o in on)]:
        found.update(dict.fromkeys(more))
    return found


def allowed_ms(service: Service) -> int:
    """How long the service may make no progress. It includes the monitoring period, in which
    nothing else happens, and the start period of its health check."""
    rollout = service.spec.rollout
    deadline = rollout.deadline_ms if rollout is not None else 0
    patience = max(deadline or DEADLINE_MS, watch_ms(service), starts_within_ms(service))
    return patience + service.spec.update.delay_ms


def starts_within_ms(service: Service) -> int:
    """How long a new task may take until its health check has failed; 0 if none is declared."""
    task = service.spec.task
    check = task.healthcheck or Healthcheck(test=()).timed(task.healthcheck_times)
    if not check.start_period_ms:
        return 0
    return check.start_period_ms + check.retries * (check.interval_ms + check.timeout_ms)


def _may_be_slow(survey: Survey, service: Service) -> bool:
    if is_in_steps(service) and service.rollout.reached_at is not None:
        return True
    if _waits_for_brake(survey, service) or _has_waited_for_recovery(survey, service):
        return True
    return is_at_work(survey, service) or _is_on_silent_nodes(survey, service)


def _has_waited_for_recovery(survey: Survey, service: Service) -> bool:
    """Whether its new tasks could not start until a moment ago, because of their data."""
    if survey.now - survey.view.data_waited_at >= min(allowed_ms(service), NEW_LEADER_WAITS_MS):
        return False
    return any(would_wait(survey, task, service.revision) for task in _tasks(survey, service))


def _waits_for_brake(survey: Survey, service: Service) -> bool:
    """Whether the brake holds up its data, or a replica while all other new tasks work."""
    if survey.state.brake_since is None:
        return False
    holders = holders_of_data(survey, service) if service.opened != service.revision else ()
    leaving = (task for task in holders if not task.wanted or task.replica.owner == service.key)
    if any(task.node in survey.silent for task in leaving):
        return True
    wanted = (task for task in _tasks(survey, service) if task.wanted)
    new = [task for task in wanted if task.revision == service.revision]
    others = [task for task in new if not joins_braked(survey, task)]
    is_held_up = any(is_braked(survey, place) for place in survey.kept.get(service.key, ()))
    return (is_held_up or len(others) < len(new)) and all(map(survey.is_proven, others))


def _is_on_silent_nodes(survey: Survey, service: Service) -> bool:
    """Whether a new task is on a node that does not answer, which is not the release's fault. It is
    replaced when the node is given up, which the brake may delay."""
    nodes = (
        survey.node_of(task)
        for task in _tasks(survey, service)
        if task.wanted and task.revision == service.revision
    )
    return any(node is not None and node.status is not NodeStatus.READY for node in nodes)


def is_at_work(survey: Survey, service: Service) -> bool:
    """Whether a job of the service runs; its result is known only when it ends."""
    return service.spec.is_job and _runs(survey, service)


def _is_awaited_at_work(survey: Survey, service: Service) -> bool:
    """Whether others wait for it to complete. It counts as ready meanwhile, and so is not late."""
    return service.key in survey.awaited and _runs(survey, service)


def result_awaited_until(survey: Survey, service: Service) -> Millis:
    """How long a release watches a running migration although no changed service is held up by it.
    That ends at the deadline without a failure, because a rollback would stop it halfway."""
    can_complete = service.spec.restart.condition is not RestartCondition.ANY
    if not can_complete or not _is_awaited_at_work(survey, service):
        return Millis(0)
    return Millis(_last_progress(survey, service) + allowed_ms(service))


def _runs(survey: Survey, service: Service) -> bool:
    return any(task.wanted and task.state is TaskState.RUNNING for task in _tasks(survey, service))


def _last_progress(survey: Survey, service: Service) -> Millis:
    """When the revision was opened, a new task last became ready, got a sidecar, completed or
    looked for a path, or any was lost with its node: the release may have had to wait for that."""
    if is_opening(survey, service):
        return survey.now
    tasks = list(_tasks(survey, service))
    new = [task for task in tasks if task.revision == service.revision]
    served = (task.served_since for task in new if task.served_since is not None)
    done = (task.since for task in new if has_succeeded(task) or _has_looked(survey, task))
    lost = (task.since for task in tasks if task.state is TaskState.LOST)
    joined = (at for task in new if task.served_since for at in arrivals(survey.state, task))
    last = max(service.rollout.began_at, service.since, *served, *joined, *done, *lost)
    return max([last, *long_stops(survey, service, last)])


def _has_looked(survey: Survey, task: Task) -> bool:
    """Whether it has ruled out one more node for its paths, which had to pull the image first."""
    is_no_attempt = task.state is TaskState.FAILED and task.desired is Desired.STOP
    return is_no_attempt and task.node in survey.state.replicas[task.replica].lacks


def _tasks(survey: Survey, service: Service) -> Iterator[Task]:
    for replica in survey.state.replicas_in(service.key):
        yield from survey.state.tasks_in(replica.key)


def why_late(survey: Survey, release: Release, service: Service) -> Failure:
    """Why a service has missed its deadline, with the failure of one that it waits for."""
    fault = stuck_at(survey, service, survey.kept.get(service.key, ()))
    awaited = () if service.opened == service.revision else [*unmet(survey, service)]
    for one in (service, *(survey.state.services.get(key) for key, _ in awaited)):
        if one is not None and survey.old_homes(one):
            return Failure(f"{why_no_node(one)}: no progress within the deadline")
    places = (place for key, _ in awaited for place in survey.unsettled.get(key, ()))
    failed = next((one for one in places if has_failed_with_newest(survey, release, one)), None)
    cause = "" if failed is None else f"; {why_failed(release, failed).why}"
    return Failure(f"{fault.why}: no progress within the deadline{cause}", fault.replica)


def stuck_at(survey: Survey, service: Service, places: Sequence[Place]) -> Failure:
    """The reason why a service has not converged."""
    if (why := why_it_does_not_start(survey, service)) or service.opened != service.revision:
        waits = waits_for(survey, service) or "waits to be opened"
        return Failure(why or f"{service.key.service} {waits}")
    if is_in_steps(service):  # the others are not meant to have the new version yet
        places = sorted(places, key=lambda place: not _has_got_newest(place))
    for place in places:
        new = [task for task in place.wanted if task.revision == service.revision]
        if not any(survey.is_proven(task) for task in new):
            stays = why_it_stays(survey, place) or _why_its_turn_is_late(survey, place, places)
            stays = stays or why_it_does_not_grow(survey, [place])
            return Failure(stays) if stays else _of_place(survey, place, new)
        if is_in_steps(service) and (sidecar := missing_sidecar(survey.state, new[-1])):
            name = place.replica.key.name
            return Failure(f"{sidecar.name} is not ready beside the new {name}", name)
        if why := why_old_task_stays(survey.state, place) or awaited_engine(survey, place):
            return Failure(why)
    numbers = survey.untried.get(service.key, ())
    for number in numbers:
        return Failure(f"{ReplicaKey(*service.key, number).name} was never made")
    return Failure(f"{service.key.service} does not match its release")


def _why_its_turn_is_late(survey: Survey, place: Place, places: Sequence[Place]) -> str:
    """Why an old task does not stop for its update, if only replicas without a node are ahead."""
    if not place.service.stops_first or not place.wanted or _has_got_newest(place):
        return ""
    ahead = [one for one in places if _has_got_newest(one)]
    late = [one for one in ahead if not any(map(survey.is_proven, one.wanted))]
    if not late or not all(map(survey.lacks_node, late)):
        return ""
    return f"{place.replica.key.name} is not updated while no node takes {late[0].replica.key.name}"


def way_out(survey: Survey, service: Service) -> str:
    """What a person can do for a service that is about to miss its deadline although its version
    may be good; empty if nothing is known."""
    places, turns = survey.kept.get(service.key, ()), service.spec.update.parallelism
    ahead = sum(_has_got_newest(one) and survey.lacks_node(one) for one in places)
    is_held_up = service.is_stateful and 0 < turns <= ahead
    for place in places if is_held_up else ():
        if not survey.lacks_node(place) and (why := _why_its_turn_is_late(survey, place, places)):
            return (
                f"{why}, because the others may hold a majority; if they may stop, apply it with "
                f"`parallelism: {ahead + 1}` in `update_config`"
            )
    slow = (task for place in places for task in place.wanted if _is_slow(survey, service, task))
    for task in slow:
        return (
            f"{task.replica.name} is not ready after half of its deadline; if it only needs more "
            "time, as for a migration, apply it with a longer `x-orb.rollout.deadline`, which does "
            "not restart it"
        )
    return ""


def _is_slow(survey: Survey, service: Service, task: Task) -> bool:
    """Whether a new task has run for half of its deadline, and its whole start period, without
    being ready."""
    if service.spec.is_job or task.revision != service.revision or task.node in survey.silent:
        return False
    if task.state is not TaskState.RUNNING or task.served_since is not None:
        return False
    return survey.now - task.since > max(allowed_ms(service) // 2, starts_within_ms(service))


def _has_got_newest(place: Place) -> bool:
    tasks = (*place.wanted, *place.stopping, *place.ended)
    return any(task.revision == place.service.revision for task in tasks)


def may_end(survey: Survey, place: Place) -> bool:
    """Whether to let the old task of a replica finish although the newest revision has completed:
    it must be a task that ends by itself, and not be late."""
    service, last = place.service, place.last
    revisions = [each.revision for each in place.wanted if each.revision != service.revision]
    old = earlier_spec(survey.state, service, max(revisions, default=0))
    if old is None or last is None or not runs_once(old):
        return False
    return survey.now - last.since <= allowed_ms(service)


def why_it_stays(survey: Survey, place: Place) -> str:
    """Why a replica that must stop its old task first is not updated; empty if it can be."""
    if why := awaited_engine(survey, place):
        return why
    service = place.service
    is_old = bool(place.wanted) and not place.count(service.revision)
    if not is_old or not service.stops_first or service.opened != service.revision:
        return ""
    why = why_data_is_away(survey, place) or why_it_fits_nowhere(survey, place, service.revision)
    return why or why_sharers_stay(survey, place)


def awaited_engine(survey: Survey, place: Place) -> str:
    """Which outdated task, or sidecar of one, stays until its engine or agent answers; empty if
    none. A sidecar moves only once the new task is ready."""
    state, service = survey.state, place.service
    old = [task for task in place.wanted if task.revision != service.revision]
    joined = (one for task in old if task.node in survey.silent for one in with_joined(state, task))
    stopping = () if place.wanted else place.stopping
    if kept := [one for one in (*joined, *stopping) if is_kept(state, one, survey.now)]:
        return why_kept(kept[0].replica.name, kept[0].node)
    old = [task for task in old if (node := survey.node_of(task)) and node.facts.trouble]
    if not old or service.opened != service.revision:
        return ""
    if any(task.revision == service.revision and survey.is_proven(task) for task in place.wanted):
        old += [state.tasks[one] for one in tasks_joining(state, (task.id for task in old))]
    for task in old:
        found = place_of(state, state.services[task.replica.owner], task.replica)
        if found is not None and cannot_stop(survey, found):
            return f"{task.replica.name} waits for the engine of {task.node} to answer"
    return ""


def awaited_stop(survey: Survey, place: Place) -> tuple[Task, str] | None:
    """The task that must end before the replica gets its next one, and the words for that."""
    if place.wanted or not place.stopping or not stops_first(survey.state, place):
        return None
    task = place.stopping[0]
    return task, f"{place.replica.key.name} waits for its task on {task.node} to stop"


def _of_place(survey: Survey, place: Place, new: Sequence[Task]) -> Failure:
    name, newest = place.replica.key.name, new[-1] if new else place.last
    if (stop := awaited_stop(survey, place)) is not None:
        return Failure(stop[1], name)
    if newest is None:
        return Failure(f"{name} has no task of the new version", name)
    if newest.state is TaskState.NEW:
        apart = why_it_cannot_join(survey.state, place, newest.revision)
        return Failure(apart or f"no node takes {name}{_beside_old(survey, place)}")
    said = f": {newest.message}" if newest.message else ""
    return Failure(f"{name} is not ready{said}", name)


def _beside_old(survey: Survey, place: Place) -> str:
    """What would help if a new task only finds no node because its old one still runs; else
    empty."""
    service = place.service
    is_beside = any(task.node and task.revision != service.revision for task in place.wanted)
    if not is_beside or why_it_fits_nowhere(survey, place, service.revision):
        return ""
    return " beside its old task (`order: stop-first` in `update_config` stops that first)"
