"""Moves a service without data to the data of a sidecar that is down.

They get apart if the service is replaced while a release ties it to other data, or to none, or if
another app creates a named volume of the sidecar elsewhere while that waits for the service.
A sidecar with a bound folder is left behind if the service is replaced while their node is down.
One that reports its first anonymous volume beside an old task cannot follow the new one.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Final

from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.fitting import takes_all, why_it_fits_nowhere
from controlplane.reconcilers.replica_tasks import (
    Place,
    is_over,
    next_try_at,
    place_of,
    repeats_work,
    stops_first,
)
from controlplane.reconcilers.replicas import FINDS_ROOM_MS
from controlplane.reconcilers.split_data import cannot_follow
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import last_served, tasks_joining
from controlplane.scheduler.data_nodes import data_node, folder_of_sidecars
from controlplane.state import bound_paths, colocation
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import has_local_data, home_of, ties_to_node
from controlplane.state.other_apps import created_data
from controlplane.state.records import Cause
from controlplane.state.tables import State, Task
from orb.ids import Millis, NodeName, ReplicaKey
from orb.spec import MountKind

MOVES_AGAIN_MS: Final = Millis(60_000)
"""The wait after a move to a folder that did not get there: its node is only preferred."""


def moves_to_sidecars(survey: Survey) -> Iterator[tuple[Place, str]]:
    """The replicas to replace, with the reasons. The scheduler places their next tasks with the
    data, and `handover` keeps those."""
    state = survey.state
    stranded: dict[tuple[ReplicaKey, NodeName], ReplicaKey] = {}
    for task in map(state.tasks.__getitem__, state.unplaced if state.ties else ()):
        firsts = colocation.firsts(state, task.replica)
        if firsts and _is_down(survey, task) and (home := _former_home(state, task)) is not None:
            stranded.update(((first, home), task.replica) for first in firsts)
    for (key, home), sidecar in stranded.items():
        place = place_of(state, state.services[key.owner], key)
        if place is None or not _may_move(survey, place, home):
            continue
        if _has_all_data(state, key, home) and _all_fit(survey, place, home):
            yield place, f"moves to the data of {sidecar.name}"
    if state.ties:
        yield from _moves_to_folders(survey)
        yield from _late_successors(survey)


def _late_successors(survey: Survey) -> Iterator[tuple[Place, str]]:
    """The replicas whose new task got another node before a sidecar beside the old one reported
    anonymous volumes. The sidecar cannot follow, so the update would never end."""
    state = survey.state
    for place in chain.from_iterable(survey.kept.values()):
        service, key = place.service, place.replica.key
        if len(place.wanted) != 2 or not colocation.followers(state, key):
            continue
        if not service.is_open or place.count(service.revision) != 1:
            continue
        old, new = sorted(place.wanted, key=lambda task: task.revision == service.revision)
        if old.node is None or not survey.is_proven(new) or _is_held(state, new):
            continue
        sidecars = (state.tasks[one] for one in tasks_joining(state, [old.id]))
        bound = next((one for one in sidecars if cannot_follow(state, one, [new.id])), None)
        if bound is not None and _may_start_again(survey, place, old.node):
            yield place, f"moves to the data of {bound.replica.name}"


def _may_start_again(survey: Survey, place: Place, home: NodeName) -> bool:
    """Whether a further task of the newest revision would get to *home*, and may start now."""
    state, service, key = survey.state, place.service, place.replica.key
    if service.spec.is_global or stops_first(state, place) or repeats_work(service):
        return False
    if colocation.leaders(state, key) or survey.is_held(service):
        return False
    if starts_no_tasks(survey, service) or is_over(place, survey.now):
        return False
    node = state.nodes.get(home)
    if node is None or not node.schedulable or survey.now < next_try_at(place):
        return False
    return _has_all_data(state, key, home) and takes_all(survey, [key], node)


def _moves_to_folders(survey: Survey) -> Iterator[tuple[Place, str]]:
    """The replicas on a node where a sidecar has not found its bound paths."""
    state = survey.state
    places = (one for each in survey.unsettled.values() for one in each if one.replica.lacks)
    down = (one for one in places if not one.wanted and not is_over(one, survey.now))
    pairs = ((key, one) for one in down for key in colocation.firsts(state, one.replica.key))
    firsts = {key: one.replica for key, one in pairs if key.number == one.number}
    for key, sidecar in firsts.items():
        place = place_of(state, state.services[key.owner], key)
        home = sidecar.bound or bound_paths.node_with_copies(state, sidecar)
        if place is None or home is None:
            continue
        is_untried = home not in {*place.replica.lacks, *place.replica.failed_on}
        if not _may_move(survey, place, home, may_try=is_untried):
            continue
        moves = (t for t in state.tasks_in(key) if t.cause is Cause.FOLLOW)
        if any(0 <= survey.now - task.created_at < MOVES_AGAIN_MS for task in moves):
            continue
        if bound_paths.is_filled_by_siblings(state, key, place.service.spec.task, home):
            continue
        has_data = any(data_node(state, one) for one in colocation.group(state, key))
        is_apart = place.wanted[0].node in sidecar.lacks and not has_data
        if is_apart and home == folder_of_sidecars(state, key) and _all_fit(survey, place, home):
            yield place, f"moves to the folder of {sidecar.key.name}"


def _is_down(survey: Survey, task: Task) -> bool:
    """Whether its replica has had no task on a node for a while."""
    state, key = survey.state, task.replica
    if not task.wanted or survey.now - task.since <= FINDS_ROOM_MS:
        return False
    if is_outgoing(state, key.owner) or colocation.joins_as_before(state, task):
        return False
    return not any(t.wanted and t.node for t in state.tasks_in(key))


def _former_home(state: State, task: Task) -> NodeName | None:
    """The node with its data, if the replica has served there last, or came too late to lead its
    service there. After a move to other data, an undo could not bring it back."""
    if _came_late(state, task):
        return home_of(state, task)
    served = last_served(state, task.replica)
    return served.node if served is not None and served.node == home_of(state, task) else None


def _came_late(state: State, task: Task) -> bool:
    """Whether the replica has never had a node, has a volume that other apps can create, and its
    release has changed the service that it joins too. Not if the others could lose a folder."""
    is_new = not any(one.node for one in state.tasks_in(task.replica))
    firsts = (state.services[key.owner] for key in colocation.firsts(state, task.replica))
    is_together = all(service.revision >= task.revision for service in firsts)
    is_late = is_new and is_together and bool(created_data(state, task))
    return is_late and not any(_binds(state, key) for key in colocation.group(state, task.replica))


def _binds(state: State, key: ReplicaKey) -> bool:
    """Whether it binds a path. A node where it has never been may lack that, or have another."""
    mounts = state.services[key.owner].spec.task.container.mounts
    return any(mount.kind is MountKind.BIND for mount in mounts)


def _may_move(survey: Survey, place: Place, home: NodeName, *, may_try: bool = False) -> bool:
    """Whether the replica serves elsewhere, and loses no data or work by a move to *home*. One that
    has an update ahead moves with that. *may_try*: it may stop for a node that is new to it."""
    state, service, node = survey.state, place.service, survey.state.nodes.get(home)
    if len(place.wanted) != 1 or node is None or not node.schedulable:
        return False
    (task,) = place.wanted
    if (
        task.node == home
        or not task.ready
        or not task.revision == place.revision == service.revision
    ):
        return False
    if service.spec.is_global or has_local_data(state, service) or repeats_work(service):
        return False
    if stops_first(state, place) and not (may_try or _has_served_at(state, task, home)):
        return False
    if starts_no_tasks(survey, service) or _is_held(state, task):
        return False
    return survey.keeps(service, place.replica) and survey.now >= next_try_at(place)


def _has_served_at(state: State, task: Task, home: NodeName) -> bool:
    """Whether its version has worked there. Otherwise it may stop for a node where it cannot."""
    same = (one for one in state.tasks_in(task.replica) if one.revision == task.revision)
    return any(one.node == home and one.served_since is not None for one in same)


def _is_held(state: State, task: Task) -> bool:
    """Whether a task with data on its node has joined it, directly or not. That could not follow,
    whatever the newest revisions join and mount."""
    here = [one for one in state.tasks_at(task.node) if one.wanted] if task.node else []
    found = [task]
    for leader in found:  # it grows
        found += [one for one in here if leader.id in one.beside and one not in found]
    return any(ties_to_node(state, t) and not is_outgoing(state, t.replica.owner) for t in found)


def _has_all_data(state: State, key: ReplicaKey, home: NodeName) -> bool:
    """Whether the replicas that must be with this one have data at *home*, and only there."""
    return {data_node(state, one) for one in colocation.group(state, key)} - {None} == {home}


def _all_fit(survey: Survey, place: Place, home: NodeName) -> bool:
    """Whether the replica and all that must be with it fit there. Otherwise another sidecar would
    stop in vain, or a task would wait and hold up releases."""
    state, key = survey.state, place.replica.key
    there = {task.replica: None for task in state.tasks_at(home) if task.wanted}
    members = [one for one in (key, *colocation.group(state, key)) if one not in there]
    fits = takes_all(survey, members, state.nodes[home])
    return fits and not why_it_fits_nowhere(survey, place, place.revision)
