"""Explains what a release waits for."""

from collections.abc import Sequence

from controlplane.reconcilers.allowed_time import allowed_ms
from controlplane.reconcilers.awaited_databases import (
    why_it_does_not_start,
)
from controlplane.reconcilers.braked import (
    cannot_stop,
)
from controlplane.reconcilers.dependencies import (
    must_release_data,
    starts_no_tasks,
    unmet,
    waits_for,
)
from controlplane.reconcilers.drain import why_it_does_not_grow
from controlplane.reconcilers.failing import (
    Failure,
    has_done_its_work,
    has_failed_with_newest,
    why_failed,
)
from controlplane.reconcilers.fitting import why_it_fits_nowhere
from controlplane.reconcilers.named_data import why_data_is_away
from controlplane.reconcilers.new_sharers import why_sharers_stay
from controlplane.reconcilers.replaced_servers import why_none_would_serve
from controlplane.reconcilers.replica_tasks import Place, place_of, starts_within_ms, stops_first
from controlplane.reconcilers.split_data import why_it_cannot_join, why_old_task_stays
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unmet_placement import why_no_node
from controlplane.scheduler.affinity import tasks_joining
from controlplane.state import colocation
from controlplane.state.former_revisions import earlier_spec
from controlplane.state.kept_databases import is_kept, why_kept, with_joined
from controlplane.state.last_tasks import gets_no_next_task, runs_once
from controlplane.state.shares import is_in_steps
from controlplane.state.sidecars import missing_sidecar
from controlplane.state.tables import Release, Service, Task
from orb.ids import ReplicaKey
from orb.lifecycle import TaskState
from orb.sidecars import inside_of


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
    for place in sorted(places, key=lambda place: has_done_its_work(survey, place)):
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
    why = why_none_would_serve(survey, service)
    return Failure(why or f"{service.key.service} does not match its release")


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
    return survey.waited_ms(task.since) > max(allowed_ms(service) // 2, starts_within_ms(service))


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
    return survey.waited_ms(last.since) <= allowed_ms(service)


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


def why_sidecar_holds(survey: Survey, service: Service) -> str:
    """Which sidecar keeps an old task of the service from stopping; empty if none."""
    places = (one for one in survey.kept.get(service.key, ()) if len(one.wanted) > 1)
    return next(filter(None, (why_old_task_stays(survey.state, one) for one in places)), "")


def why_no_version_starts(survey: Survey, task: Task) -> str:
    """Why a task can have no successor on any node, while it keeps running; empty if it can."""
    service = survey.state.services.get(task.replica.owner)
    if service is None or service.is_open or not starts_no_tasks(survey, service):
        return ""
    why = None if must_release_data(survey, service) else waits_for(survey, service)
    return f"its old version has given up its data, and the new one {why}" if why else ""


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
        apart = apart or _why_it_has_no_container(survey, place)
        return Failure(apart or f"no node takes {name}{_beside_old(survey, place)}")
    said = f": {newest.message}" if newest.message else ""
    what = "has not started" if newest.state < TaskState.RUNNING else "is not ready"
    is_tried = newest.node and newest.revision == place.service.revision
    where = f" on {newest.node}" if is_tried else ""
    return Failure(f"{name} {what}{where}{said}", name)


def _why_it_has_no_container(survey: Survey, place: Place) -> str:
    """Why a waiting task can join nothing, if that replica has ended for good; else empty."""
    state, key, joined = survey.state, place.replica.key, dict(inside_of(place.service.spec))
    for leader in colocation.leaders(state, key):
        service = state.services[leader.owner]
        if leader.service in joined and gets_no_next_task(state, service, leader):
            return f"{key.name} joins {leader.name}, which has ended and is not started again"
    return ""


def _beside_old(survey: Survey, place: Place) -> str:
    """What would help if a new task only finds no node because its old one still runs; else
    empty."""
    service = place.service
    is_beside = any(task.node and task.revision != service.revision for task in place.wanted)
    if not is_beside or why_it_fits_nowhere(survey, place, service.revision):
        return ""
    return " beside its old task (`order: stop-first` in `update_config` stops that first)"
