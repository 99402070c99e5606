"""Finds reasons not to begin an exchange of data: its services all stop before any starts."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain
from typing import Final

from controlplane.reconcilers.data_moves import Services
from controlplane.reconcilers.fitting import objections, why_it_finds_no_data
from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.returning import was_scaled_away
from controlplane.reconcilers.successor import Planned, Successor, tasks_of
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation, releases
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.last_tasks import has_succeeded, runs_once
from controlplane.state.tables import State
from orb.ids import Millis, NodeName, ReplicaKey, ServiceKey

RESTART_MS: Final = Millis(60_000)
"""How long a waiting exchange lets a replica and its sidecars come back after a crash."""


def why_exchange_waits(survey: Survey, ring: Services) -> str | None:
    """Why the services may not begin to exchange data: one of them would find its new data on
    several nodes, or no node after it has stopped."""
    first = next(iter(ring), None)  # the same for all services of the exchange
    if first is None:
        return None
    if first not in survey.exchange_objections:
        survey.exchange_objections[first] = _why_it_waits(survey, ring)
    return survey.exchange_objections[first]


def _why_it_waits(survey: Survey, ring: Services) -> str | None:
    kept = [place for key in ring for place in survey.kept.get(key, ()) if place.wanted]
    for why in filter(None, (why_it_finds_no_data(survey, place) for place in kept)):
        return f"waits for its data: {why}"
    stopping = [place for place in kept if _runs_with_left_data(survey, place)]
    if down := [place for key in ring for place in _to_repair(survey, key)]:
        why = _why_no_repair(survey, down, stopping, [*kept, *down, *_changing(survey)])
        return f"waits for a node: {why}" if why else _why_restart_comes_first(survey, ring)
    for why in _waiting_in_a_circle(survey, ring, stopping):
        return f"waits for a node: {why}"
    if not any(_objections(survey, stopping, kept)):
        return None
    going = [*kept, *_changing(survey)]  # these may wait for the exchange in turn
    return next((f"waits for a node: {why}" for why in _objections(survey, stopping, going)), None)


def _objections(survey: Survey, stopping: Sequence[Place], going: Sequence[Place]) -> Iterator[str]:
    """Why no node takes the new task of each replica that is *stopping*. Those that are *going* too
    free nothing that their own next tasks need on the node with their data."""
    due = [*stopping, *_tied_to(survey, stopping)]
    gone, keys = tasks_of([*due, *going]), {place.replica.key for place in due}
    bound: dict[NodeName | None, list[Planned]] = {}
    for place in {one.replica.key: one for one in (*going, *due)}.values():
        key = place.replica.key
        if (kept := _next_task(survey, place, stops=key in keys)) is not None:
            bound.setdefault(kept.node, []).append(kept)
    for place in stopping:
        new = Successor(survey, place, place.service.revision, gone)
        there = bound.get(new.only_node, ())
        others = tuple(one for one in there if one.replica != place.replica.key)
        if why := replace(new, planned=others).objection:
            yield why


def _waiting_in_a_circle(
    survey: Survey, ring: Services, stopping: Sequence[Place]
) -> Iterator[str]:
    """Why no node takes a new task while the services keep theirs that depend on it. These only
    stop first if they give data to the others, or end with a container that they join."""
    state, moves = survey.state, survey.data_moves
    givers = {key for one in ring.values() for key in moves.former_users(one)}
    giving = [place for place in stopping if place.service.key in givers]
    for key in dict.fromkeys(place.service.key for place in giving):
        later = _depending_on(state, key) - givers
        places = (place for one in later for place in survey.kept.get(one, ()))
        stay = tasks_of(one for one in places if not colocation.leaders(state, one.replica.key))
        going = tasks_of(chain(giving, _changing(survey))) if stay else {}
        gone = {task: None for task in going if task not in stay}
        for place in (one for one in giving if stay and one.service.key == key):
            if why := Successor(survey, place, place.service.revision, gone).objection:
                yield why


def _depending_on(state: State, key: ServiceKey) -> set[ServiceKey]:
    """The services whose updates wait for that of this one, directly or not."""
    keys = (ServiceKey(*key.owner, name) for name in state.services_of_app[key.owner])
    waiting = [state.services[one] for one in keys if not state.services[one].is_open]
    names = {key.service}
    while more := {
        one.key.service
        for one in waiting
        if one.key.service not in names and any(d.service in names for d in one.spec.depends_on)
    }:
        names |= more
    return {ServiceKey(*key.owner, name) for name in names} - {key}


def _tied_to(survey: Survey, places: Sequence[Place]) -> Iterator[Place]:
    """The replicas that must be on one node with these, and have an update ahead. They may take
    their room there first. A rollback or an undo does not wait for them."""
    state = survey.state
    keys: dict[ReplicaKey, None] = {}
    for place in places:
        if place.replica.key not in keys and not _is_return(survey, place.service.key):
            keys.update(dict.fromkeys(colocation.group(state, place.replica.key)))
    for owner in dict.fromkeys(key.owner for key in keys):
        for one in survey.kept.get(owner, ()):
            is_old = any(task.revision != one.service.revision for task in one.wanted)
            if is_old and one.replica.key in keys:
                yield one


def _next_task(survey: Survey, place: Place, *, stops: bool) -> Planned | None:
    """The task that the replica will have on the node to which it is bound. Unless it *stops* for
    the exchange, it only grows or moves if there is room."""
    state, key, new = survey.state, place.replica.key, place.service.spec.task
    home = place.replica.home if place.service.spec.is_global else survey.data_home(key)
    if home is None or is_outgoing(state, key.owner):
        return None
    if stops:
        return Planned(home, key, new)
    old = next((state.spec_of(task) for task in place.wanted if task.node == home), None)
    if old is None:
        return None
    needs = new.reservations if new.reservations.fits(old.reservations) else old.reservations
    ports = tuple(port for port in new.ports if port in old.ports)
    return Planned(home, key, replace(new, reservations=needs, ports=ports))


def _to_repair(survey: Survey, key: ServiceKey) -> list[Place]:
    """The replicas that the exchange may bring back: those of a service that is down, and any that
    a rollback or an undo finds down."""
    places = survey.kept.get(key, ())
    counts = _is_return(survey, key) or not any(map(_serves, places))
    return [place for place in places if counts and _is_down(survey, place)]


def _why_no_repair(
    survey: Survey, down: Sequence[Place], stopping: Sequence[Place], going: Sequence[Place]
) -> str:
    """Why the exchange would leave a replica that serves without a node, or stop it and bring back
    no service that is down. A rollback or an undo only has to keep one replica of each service."""
    serving: dict[ServiceKey, list[Place]] = {}
    for place in filter(_serves, stopping):
        serving.setdefault(place.service.key, []).append(place)
    for key, places in serving.items():
        whys = list(objections(survey, places, going, is_repair=True))
        if whys and (len(whys) == len(places) or not _is_return(survey, key)):
            return whys[0]
    out = [place for place in down if serving and place.service.key not in serving]
    whys = list(objections(survey, out, going, is_repair=True))
    return whys[0] if out and len(whys) == len(out) else ""


def _why_restart_comes_first(survey: Survey, ring: Services) -> str | None:
    """The reason to wait if a replica has just crashed for the first time while the exchange was
    waiting. One crash needs no repair, and the exchange may still be impossible."""
    places = [place for key in ring for place in survey.kept.get(key, ())]
    tasks = ((one, task) for one in places for task in (*one.stopping, *one.ended))
    if any(task.successor == one.service.revision for one, task in tasks):
        return None  # it has begun
    for place in places:
        crashes = [at for at in place.replica.failures if at > place.service.since]
        is_first = len(crashes) == 1 and 0 <= survey.now - crashes[0] < RESTART_MS
        has_served = any(task.served_since and task.since in crashes for task in place.ended)
        if is_first and has_served and not _is_return(survey, place.service.key):
            return f"waits for {place.replica.key.name}, which starts again"
    return None


def _is_return(survey: Survey, key: ServiceKey) -> bool:
    release = releases.current(survey.state, key.owner)
    return release is not None and release.restores > 0


def _serves(place: Place) -> bool:
    return any(task.ready for task in place.wanted)


def _is_down(survey: Survey, place: Place) -> bool:
    """Whether the replica does not serve. Work that has completed is not down, nor is a replica
    that was added with the exchange, also if it had tasks before a scale-down."""
    if _serves(place) or was_scaled_away(survey.state, place):
        return False
    if runs_once(place.service.spec) and place.last is not None and has_succeeded(place.last):
        return False
    tasks = (*place.wanted, *place.stopping, *place.ended)
    return any(task.created_at < place.service.since for task in tasks)


def _runs_with_left_data(survey: Survey, place: Place) -> bool:
    return any(t.node and survey.left_data(place.service, t.revision) for t in place.wanted)


def _changing(survey: Survey) -> Iterator[Place]:
    """The replicas whose tasks a release replaces or removes, which frees their room and ports."""
    for key, places in survey.kept.items():
        is_removed = is_outgoing(survey.state, key)
        for place in places:
            if is_removed or any(task.revision != place.service.revision for task in place.wanted):
                yield place
