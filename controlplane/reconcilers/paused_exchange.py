"""Services that exchange data in a paused release: all return to their old versions, or none does.

One alone cannot return while another one has its data. So all keep the new version as long as a
task of it has data that another service had before, or has been updated with it. Also if
one has stopped for its update, and a new task of another one serves in its place.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from controlplane.reconcilers.updated import keeps_new_version
from controlplane.state.exclusive import folders_of
from controlplane.state.former_revisions import (
    CLOSES_AGAIN_RULES,
    data_of,
    retained_revision,
    volumes_of,
)
from controlplane.state.tables import Service, State, Task
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.resources import Resources


class _Change(NamedTuple):
    """The change of a service's data between its old and its newest revision."""

    service: Service
    old: int
    left: frozenset[str]
    got: frozenset[str]


def exchanges(state: State, app: AppKey) -> Mapping[ServiceKey, int]:
    """The services of a paused release that exchange data with others, each with the revision that
    its next tasks get."""
    release = state.releases[app][state.apps[app].release]
    if release.status is not ReleaseStatus.PAUSED or state.rules < CLOSES_AGAIN_RULES:
        return {}
    found: dict[ServiceKey, int] = {}
    changes = list(_changes(state, app))
    for first in changes:
        if first.service.key not in found:
            group = _group(changes, first)
            if len(group) > 1:
                keeps_new = any(_has_begun(state, group, each) for each in group)
                keeps_new = keeps_new or _has_taken_a_place(state, group)
                for each in group:
                    found[each.service.key] = each.service.revision if keeps_new else each.old
    return found


def _changes(state: State, app: AppKey) -> Iterator[_Change]:
    for name in state.services_of_app.get(app, ()):
        service = state.services[ServiceKey(*app, name)]
        old = retained_revision(state, service)
        if old is not None and old != service.revision:
            had, has = data_of(state.specs[service.key, old]), data_of(service.spec.task)
            own = (*volumes_of(service.spec.task), *folders_of(service.spec))
            got = frozenset(own).difference(had)
            yield _Change(service, old, frozenset(had).difference(has), got)


def _group(changes: Sequence[_Change], first: _Change) -> Sequence[_Change]:
    """The services that are connected by data that moves from one to another."""
    group, waiting = [first], [first]
    while waiting:
        one = waiting.pop()
        for other in changes:
            moves = not (one.left.isdisjoint(other.got) and one.got.isdisjoint(other.left))
            if moves and other not in group:
                group.append(other)
                waiting.append(other)
    return group


def _has_begun(state: State, group: Sequence[_Change], one: _Change) -> bool:
    """Whether a new task of a service has, or may have, data that another one had before."""
    if all(one.got.isdisjoint(other.left) for other in group):
        return False
    keys = [each.key for each in state.replicas_in(one.service.key)]
    if any(keeps_new_version(state, key, one.old) for key in keys):
        return True
    tasks = (task for key in keys for task in state.tasks_in(key))
    return any(task.revision == one.service.revision and not task.ended for task in tasks)


def _has_taken_a_place(state: State, group: Sequence[_Change]) -> bool:
    """Whether a replica has stopped for its update, and ready new tasks of the others have the room
    that its old version needs."""
    newest = {each.service.key: each.service.revision for each in group}
    for task in (task for each in group for task in _stopped_for_update(state, each.service)):
        if task.node is None or task.node not in state.nodes:
            continue
        free = state.nodes[task.node].facts.capacity - state.reserved[task.node]
        others = (t for t in state.tasks_at(task.node) if t.replica.owner != task.replica.owner)
        new = (t for t in others if t.ready and t.revision == newest.get(t.replica.owner))
        taken = sum((state.spec_of(one).reservations for one in new), Resources())
        needs = state.spec_of(task).reservations
        if not needs.fits(free) and needs.fits(free + taken):
            return True
    return False


def _stopped_for_update(state: State, service: Service) -> Iterator[Task]:
    """The last task with a node of each replica, if it has ended for the newest revision."""
    for replica in state.replicas_in(service.key):
        last = next((task for task in reversed(state.tasks_in(replica.key)) if task.node), None)
        if last is not None and last.ended and last.successor == service.revision:
            yield last
