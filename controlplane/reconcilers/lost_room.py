"""Brings the old version back to a replica that stopped for its update, and then lost its room.

The new version has never run in that replica, so its data suits the old one. `rollout` updates it
again once the new version fits.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.data_in_use import has_left_data
from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.fitting import would_fit
from controlplane.reconcilers.new_sharers import finds_no_room_with_sharers
from controlplane.reconcilers.replica_tasks import (
    Place,
    came_since,
    creation,
    needs_no_more,
    next_try_at,
)
from controlplane.reconcilers.returning import cannot_start, has_finished_with, was_scaled_away
from controlplane.reconcilers.successor import Planned, Successor
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import is_tied, last_served
from controlplane.state import colocation
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.former_revisions import data_of, is_outgoing
from controlplane.state.last_tasks import without_outlived
from controlplane.state.records import Cause
from controlplane.state.tables import Service, State, Task
from orb.ids import Millis, NodeName, ReplicaKey
from orb.spec import TaskSpec

WAITS_MS: Final = Millis(3_000)
"""How long the new task may look for a node first."""
_Known = dict[tuple[int, NodeName | None], bool]
"""Whether the tasks of a service fit, by revision and only allowed node."""


def lost_room(survey: Survey) -> Iterator[CreateTasks | StopTasks]:
    """Replace each such waiting task with one of the old version, if only that fits."""
    state = survey.state
    for key, places in survey.kept.items():
        known: _Known = {}
        for place in places if state.services[key].stops_first else ():
            old = _as_before(survey, place)
            if old is None or _waits_for_leader(state, place.replica.key):
                continue
            if not _fits(survey, old, known):
                continue
            if not _fits(survey, place, known) or _may_leave_sharers(survey, old, place):
                waiting = tuple(task.id for task in place.wanted)
                yield StopTasks(tasks=waiting, reason="no node takes it: the old version returns")
                yield creation(old, Cause.UPDATE, f"stays at release {old.revision}")


def _as_before(survey: Survey, place: Place) -> Place | None:
    """The replica with the older revision, if its new task waits and that one may run again."""
    state, service, now = survey.state, place.service, survey.now
    if not place.wanted or place.stopping or not service.is_open:
        return None
    for task in place.wanted:
        if task.node or task.revision != service.revision or now - task.since < WAITS_MS:
            return None
    revision = survey.retained_revision(service)
    placed = [task for task in place.ended if task.node and not _has_only_looked(place, task)]
    last = max(without_outlived(placed), key=lambda task: task.id, default=None)
    if revision is None or last is None or not _may_go_back(state, service, last, revision):
        return None
    new, former = service.spec.task, state.specs[service.key, revision]
    gains = not {*new.local_volumes} <= {*former.local_volumes}
    if needs_no_more(new, former) and (not gains or _is_data_taken(survey, service, revision)):
        return None
    old = replace(place, stays_at=revision)
    if place.has_left(last.revision) or has_finished_with(state, place, revision, now):
        return None
    is_gone = was_scaled_away(state, place) and not came_since(service, last, now)
    if cannot_start(placed) or now < next_try_at(old) or is_gone:
        return None
    may_start = survey.may_start(service, place.replica) and not starts_no_tasks(survey, service)
    return old if may_start else None


def _may_go_back(state: State, service: Service, last: Task, revision: int) -> bool:
    """Whether the *last* task had that revision, or one of an unfinished release after it. That one
    cannot start again, and may have converted data, so the replica must have none."""
    if not revision < last.revision < service.revision:
        return last.revision == revision
    specs = (state.spec_of(last), state.specs[service.key, revision])
    return not (service.keeps or any(map(data_of, specs)))


def _may_leave_sharers(survey: Survey, old: Place, place: Place) -> bool:
    """Whether the new task has no room beside its sharers, and the *old* one may run elsewhere. The
    scheduler would lead one with sidecars to the sharers too."""
    state, task = survey.state, old.last
    is_free = task and (colocation.joins_as_before(state, task) or not is_tied(state, task))
    return bool(is_free) and finds_no_room_with_sharers(survey, place)


def _is_data_taken(survey: Survey, service: Service, revision: int) -> bool:
    """Whether another service now declares data that only the older revision of this one has, and
    has not shared it with that."""
    others = survey.data_users(service.key.owner, survey.left_data(service, revision))
    return any(has_left_data(survey, one, one.revision, service, revision) for one in others)


def _has_only_looked(place: Place, task: Task) -> bool:
    """Whether the task has never run, on a node that lacks a bound path."""
    facts = (task.started_at, task.exit_code, task.served_since)
    return task.node in place.replica.lacks and all(one is None for one in facts)


def _waits_for_leader(state: State, key: ReplicaKey) -> bool:
    """Whether a replica whose container it joins has no node: no version of it can start yet."""
    leaders = (state.tasks_in(each) for each in colocation.leaders(state, key))
    return not all(any(task.wanted and task.node for task in tasks) for tasks in leaders)


def _fits(survey: Survey, place: Place, known: _Known) -> bool:
    """Whether a node would take its next task, with those that must return beside it."""
    key, revision = place.replica.key, place.revision
    new = Successor(survey, place, revision, {})
    if (revision, new.only_node) not in known or key.owner.owner in survey.state.ties:
        unit = list(_returning_with(survey.state, key))
        known[revision, new.only_node] = any(
            would_fit(survey, place, revision, node, (), *(Planned(node.name, *u) for u in unit))
            for node in new.nodes
        )
    return known[revision, new.only_node]


def _returning_with(state: State, key: ReplicaKey) -> Iterator[tuple[ReplicaKey, TaskSpec]]:
    """The others that must be on its node and are down too, as they have served. With data there,
    it returns without them."""
    replica = state.replicas[key]
    for other in colocation.group(state, key) if replica.home is None else ():
        served, tasks = last_served(state, other), state.tasks_in(other)
        is_down = not any(task.wanted and task.node for task in tasks)
        is_waiting = is_down and any(task.wanted for task in tasks)
        if served is not None and is_waiting and not is_outgoing(state, other.owner):
            yield other, state.spec_of(served)
