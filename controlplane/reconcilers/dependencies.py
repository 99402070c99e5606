"""Delays the start of a service, and of each new revision, until its dependencies are met.

Services that exchange their volumes wait too: none may start before the others have stopped using
them.
"""

from collections.abc import Iterator
from functools import partial

from controlplane.reconcilers.awaited_replicas import (
    awaited_replicas,
    has_no_open_node,
    is_left_undone,
    was_complete,
)
from controlplane.reconcilers.chains_of_work import inherited_needs
from controlplane.reconcilers.cluster_members import awaited_members, leaves_members_short
from controlplane.reconcilers.conditions import has_completed, meets
from controlplane.reconcilers.data_in_use import (
    data_in_use,
    has_lost_data,
    has_released_data,
    is_kept_outside,
    keeps_down,
    takes_back,
    waits_for_givers,
    waits_for_other_apps,
)
from controlplane.reconcilers.data_moves import Services
from controlplane.reconcilers.impossible_exchange import why_exchange_waits
from controlplane.reconcilers.indirect_dependencies import (
    first_links,
    is_given_up,
    takes_turns,
    updates_ahead,
)
from controlplane.reconcilers.moving_databases import predecessors, serves_alone
from controlplane.reconcilers.replica_tasks import place_of, repeats_work, stopped
from controlplane.reconcilers.restarting_givers import why_giver_returns
from controlplane.reconcilers.stranded_work import returns_without
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.switched_on import needs_at_start
from controlplane.state.commands import OpenService, StopTasks
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import (
    PROVEN_FIRST_RULES,
    data_of,
    is_off,
)
from controlplane.state.idle_work import stays_idle
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.lost_work import is_awaited
from controlplane.state.predecessors import awaited_by
from controlplane.state.replicas import BEGINS_ANEW_RULES
from controlplane.state.tables import Service, State
from orb.ids import ServiceKey, TaskId
from orb.spec import Condition, Dependency


def dependencies(survey: Survey) -> Iterator[OpenService | StopTasks]:
    """Open each new revision whose dependencies are met. It stays open, unless a paused release
    returns from an exchange of data."""
    for service in survey.state.services.values():
        if (old := _returns_to(survey, service)) and service.opened == service.revision:
            yield OpenService(service=service.key, revision=old)
        elif is_opening(survey, service):
            yield OpenService(service=service.key, revision=service.revision)
        elif must_release_data(survey, service):
            replicas = survey.state.replicas_in(service.key)
            tasks = (task for one in replicas for task in survey.state.tasks_in(one.key))
            wanted = [t.id for t in tasks if t.wanted and survey.left_data(service, t.revision)]
            reason = f"update to release {service.revision}"
            successor = service.revision if survey.state.rules >= PROVEN_FIRST_RULES else 0
            yield from stopped({(reason, successor): wanted} if wanted else {})
    yield from stopped(_late_users(survey))


def _late_users(survey: Survey) -> dict[tuple[str, int], list[TaskId]]:
    """Old tasks that wait for a node, and whose data another service gets: they must not start any
    more, nor in a paused exchange that has begun. By reason and by the revision that follows."""
    found: dict[tuple[str, int], list[TaskId]] = {}
    for task in map(survey.state.tasks.__getitem__, survey.state.unplaced):
        service = survey.state.services.get(task.replica.owner)
        if service is None or not task.wanted or task.revision == service.revision:
            continue
        goes_on = service.is_open and survey.after_exchange(service) == service.revision
        if goes_on or _loses_data(survey, service, task.revision):
            successor = service.revision if survey.state.rules >= PROVEN_FIRST_RULES else 0
            key = f"update to release {service.revision}", successor
            found.setdefault(key, []).append(task.id)
    return found


def _loses_data(survey: Survey, service: Service, revision: int) -> bool:
    """Whether another service has got, or gets in this pass, data of an older revision."""
    left = survey.left_data(service, revision)
    others = survey.data_moves.rivals(service, revision, left)
    old = survey.state.specs.get((service.key, revision))
    return any(
        (survey.takes(other, left, old) or takes_back(survey, other, service, revision))
        and (other.opened == other.revision or is_opening(survey, other))
        for other in others
        if other.key != service.key
    )


def starts_no_tasks(survey: Survey, service: Service) -> bool:
    """Whether the service may start neither old nor new tasks: the old ones make way for services
    that take over their data, and the newest revision is not open yet. Or its database moves, it is
    removed work, or it waits for its dependencies after a stop."""
    if service.key not in survey.starts_no_tasks:
        is_open = service.opened == service.revision
        makes_way = _may_not_start_again if is_open else _makes_way
        moves = any(predecessors(survey, service))
        is_idle = stays_idle(survey.state, service) or bool(awaited_at_start(survey, service))
        survey.starts_no_tasks[service.key] = moves or is_idle or makes_way(survey, service)
    return survey.starts_no_tasks[service.key]


def awaited_at_start(survey: Survey, service: Service) -> str:
    """The names of the services for which it waits after a stop; empty if none."""
    needs = needs_at_start(survey, service) if service.opened == service.revision else ()
    return ", ".join(dict.fromkeys(one.service for one in needs if _unmet(survey, service, one)))


def _may_not_start_again(survey: Survey, service: Service) -> bool:
    """Whether another service still has, or gets, the data of this one, which is open."""
    if _returns_to(survey, service) or waits_for_other_apps(survey, service):
        return True
    old = survey.retained_revision(service)
    return waits_for_givers(survey, service) or bool(old and _loses_data(survey, service, old))


def _makes_way(survey: Survey, service: Service) -> bool:
    """Whether the old tasks of a service whose newest revision is not open make way for others."""
    old = survey.retained_revision(service)
    return (
        must_release_data(survey, service)
        or has_released_data(survey, service)
        or has_lost_data(survey, service)
        or bool(service.opened and waits_for_givers(survey, service))
        or _loses_data(survey, service, service.opened)
        or bool(old and _loses_data(survey, service, old))
    )


def _returns_to(survey: Survey, service: Service) -> int:
    """The older revision to which a paused release returns the service, because it exchanges data
    with others that have not begun; else 0."""
    revision = survey.after_exchange(service)
    return 0 if revision in {None, service.revision} else revision or 0


def must_release_data(survey: Survey, service: Service) -> bool:
    """Whether the old tasks must end before the newest revision opens: the service exchanges data
    with others, and none of these waits for anything else. Or its dependency needs the data."""
    if service.opened == service.revision or survey.is_held(service):
        return False
    revisions = survey.state.revisions_of_service[service.key]
    gives = any(survey.left_data(service, one) for one in revisions)
    if gives and any(keeps_down(survey, service, one) for one in needed(survey, service)):
        return True
    moves = survey.data_moves
    ring = moves.exchanging(service)
    if not any(service.key in moves.former_users(one) for one in ring.values()):
        return False
    first = next(iter(ring))  # the same for all services of the exchange
    if first not in survey.exchange_waits:
        waits = any(_waits_for_others(survey, one, ring) for one in ring.values())
        waits = waits or why_exchange_waits(survey, ring) is not None
        survey.exchange_waits[first] = waits
    return not survey.exchange_waits[first]


def needed(survey: Survey, service: Service) -> Iterator[Service]:
    """The services for which it waits, also through others that wait."""
    seen, waiting = {service.key}, [service]
    while waiting:
        for key, _ in unmet(survey, waiting.pop()):
            if key not in seen and (other := survey.state.services.get(key)):
                seen.add(key)
                waiting += () if other.is_open else (other,)
                yield other


def _waits_for_others(survey: Survey, service: Service, ring: Services) -> bool:
    """Whether the service waits for others than those in *ring*, with which it exchanges data."""
    state = survey.state
    for key, _ in unmet(survey, service):
        other = state.services.get(key)
        if other is None or state.rules < PROVEN_FIRST_RULES:
            return True
        if key not in ring:
            return True
    is_closed = survey.data_moves.former_users(service).keys() <= ring.keys()
    return not is_closed or is_kept_outside(survey, service, ring)


def is_opening(survey: Survey, service: Service) -> bool:
    """Whether the newest revision is opened in this pass; its tasks are created in the next one."""
    if service.opened == service.revision:
        return False
    if service.key not in survey.opening:
        is_due = not _returns_to(survey, service) and waits_for(survey, service) is None
        survey.opening[service.key] = is_due
    return survey.opening[service.key]


def waits_for(survey: Survey, service: Service) -> str | None:
    """What the service still waits for: data in use, or its first unmet dependency; None if
    nothing. Services that exchange volumes are opened together, once none of them is in use.
    Otherwise an old task that restarts could write to data that another service already uses."""
    ring = survey.data_moves.exchanging(service)
    return (
        why_exchange_waits(survey, ring)
        or data_in_use(survey, service)
        or _data_of_others_in_use(survey, ring)
        or why_giver_returns(survey, service, ring)
        or next((why for _, why in unmet(survey, service)), None)
        or why_work_waits(survey, service)
        or next((f"waits for {name} to stop" for name in awaited_by(survey.state, service)), None)
    )


def waits_only_for_data(survey: Survey, service: Service) -> bool:
    """Whether its update begins as soon as no other task has its data."""
    if survey.is_held(service) or survey.data_moves.exchanging(service):
        return False
    return not (any(unmet(survey, service)) or any(awaited_by(survey.state, service)))


def awaited(survey: Survey, service: Service) -> str:
    """`waits_for` in short, as the words after "waits for"; empty if nothing."""
    if names := dict.fromkeys(key.service for key, _ in unmet(survey, service)):
        return ", ".join(names)
    if why_work_waits(survey, service):
        return "the release to be resumed"
    if not data_of(service.spec.task) and (former := awaited_by(survey.state, service)):
        return f"{', '.join(former)} to stop"  # it takes over ports
    return "its data, which is in use" if waits_for(survey, service) else ""


def why_work_waits(survey: Survey, service: Service) -> str | None:
    """Work such as a migration does not begin while a person has paused its release. It has no old
    task that the pause could keep. Services that exchange data are opened together."""
    release = survey.release_of(service)
    if release is None or not release.paused_by or service.opened == service.revision:
        return None
    if not _is_known_to_end(survey.state, service) or survey.after_exchange(service) is not None:
        return None
    return f"waits until release {release.number} is resumed"


def _is_known_to_end(state: State, service: Service) -> bool:
    """Databases and workers can have the restart policy of a one-time task too."""
    if service.spec.is_job or is_awaited(state, service):
        return True
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return repeats_work(service) and any(map(has_succeeded, tasks))


def _data_of_others_in_use(survey: Survey, ring: Services) -> str | None:
    first = next(iter(ring), None)  # the same for all services of the exchange
    if first is None:
        return None
    if first not in survey.exchange_in_use:
        in_use = (data_in_use(survey, one) for one in ring.values())
        survey.exchange_in_use[first] = next(filter(None, in_use), None)
    return survey.exchange_in_use[first]


def unmet(survey: Survey, service: Service) -> Iterator[tuple[ServiceKey, str]]:
    """The services for which it still waits, each with the reason."""
    for dependency in _needs(survey, service):
        why = _unmet(survey, service, dependency)
        if why is not None:
            yield ServiceKey(*service.key.owner, dependency.service), why
    app, state = service.key.owner, survey.state
    for name in first_links(survey, service):
        if app not in survey.updates_ahead:
            services = (state.services[ServiceKey(*app, one)] for one in state.services_of_app[app])
            survey.updates_ahead[app] = updates_ahead(services, partial(_is_updating, survey))
        if (ahead := survey.updates_ahead[app].get(name, name)) != name:
            yield ServiceKey(*app, ahead), f"waits for {ahead} to be healthy"
    for place in awaited_members(survey, service):
        yield place.service.key, f"waits for {place.replica.key.name}, which is down for its update"


def _needs(survey: Survey, service: Service) -> Iterator[Dependency]:
    """Its own dependencies, and those that work passes on. It does not name these, so it does not
    wait for a server among them whose failures the release tolerates."""
    yield from service.spec.depends_on
    for need in inherited_needs(survey, service):
        other = survey.state.services[ServiceKey(*service.key.owner, need.service)]
        if need.condition is Condition.COMPLETED or not _is_tolerated(survey, other):
            yield need


def _is_updating(survey: Survey, other: Service) -> bool:
    """Whether it has data and is being updated."""
    if not takes_turns(survey, other):
        return False
    if was_complete(survey.state, other) or _is_met(survey, other, Condition.HEALTHY):
        return False
    return not _is_tolerated(survey, other) or leaves_members_short(survey, other)


def _is_tolerated(survey: Survey, other: Service) -> bool:
    """Whether its release goes on without its replicas that are not healthy."""
    places = list(awaited_replicas(survey, other))
    left = [one for one in places if not (one and meets(survey, one, Condition.HEALTHY))]
    return bool(left) and is_given_up(survey, other, left, of=len(places))


def _unmet(survey: Survey, service: Service, dependency: Dependency) -> str | None:
    key = ServiceKey(*service.key.owner, dependency.service)
    other = survey.state.services.get(key)
    if other is None:
        return (
            f"waits for {dependency.service}, which does not exist" if dependency.required else None
        )
    if not dependency.required and (_has_failed(survey, other) or stays_idle(survey.state, other)):
        return None
    if why := _why_it_cannot_complete(survey, service, dependency):
        return why
    if _is_met(survey, other, dependency.condition):
        return None
    skips = dependency.condition is Condition.COMPLETED and returns_without(survey, service, other)
    if skips and not _is_known_to_end(survey.state, service):
        return None
    return f"waits for {dependency.service} to {_WORDS[dependency.condition]}"


_WORDS = {
    Condition.STARTED: "start",
    Condition.HEALTHY: "be healthy",
    Condition.COMPLETED: "complete",
}


def why_work_is_stuck(survey: Survey, service: Service) -> str:
    """Why work that the service waits for cannot complete; else empty."""
    whys = (_why_it_cannot_complete(survey, service, one) for one in _needs(survey, service))
    return next(filter(None, whys), "")


def _why_it_cannot_complete(survey: Survey, service: Service, dependency: Dependency) -> str:
    """The reason to wait if a job was scaled to 0 while the newest revision of *service* waited for
    it, or if it is global and has no node; else empty. A job without replicas when that revision
    came is skipped, as in Compose."""
    state = survey.state
    job = state.services.get(ServiceKey(*service.key.owner, dependency.service))
    if job is None or not dependency.required or dependency.condition is not Condition.COMPLETED:
        return ""
    if is_left_undone(survey, job) and not (service.is_open or has_no_open_node(survey, service)):
        closed = "none of its nodes takes tasks: see `orbctl get nodes`"
        return f"waits for {dependency.service} to complete, but {closed}"
    if not is_off(job.spec) or is_off(service.spec) or _completed_before_off(state, job):
        return ""
    release = state.releases[service.key.owner].get(service.revision)
    then = None if release is None else by_name(release.spec).get(dependency.service)
    if then is None or is_off(then):
        return ""
    how = f"scale it up, or restart {service.key.service} to go on without it"
    return f"waits for {dependency.service} to complete, which was scaled to 0: {how}"


def _completed_before_off(state: State, job: Service) -> bool:
    """Whether a job without replicas has completed before, as far as the state can tell."""
    if state.rules < BEGINS_ANEW_RULES or was_complete(state, job):
        return True  # earlier rules keep no completed replicas
    places = [place_of(state, job, replica.key) for replica in state.replicas_in(job.key)]
    return bool(places) and all(place and has_completed(place) for place in places)


def _is_met(survey: Survey, other: Service, condition: Condition) -> bool:
    if not other.is_open or survey.old_homes(other):
        return False
    places = list(awaited_replicas(survey, other))
    if condition is Condition.COMPLETED:
        return all(place is not None and has_completed(place) for place in places)
    left = [place for place in places if not (place and meets(survey, place, condition))]
    if not left or serves_alone(survey, other):
        return True
    is_any_met = len(left) < len(places)
    return is_any_met and (
        was_complete(survey.state, other)
        or all(place and survey.lacks_node(place) for place in left)
    )


def _has_failed(survey: Survey, other: Service) -> bool:
    places = (place for place in awaited_replicas(survey, other) if place is not None)
    return any(place.replica.failures for place in places)
