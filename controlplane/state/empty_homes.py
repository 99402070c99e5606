"""Returns unchanged replicas to their data once a release no longer ties them to another node.

A new replica gets the home of those with which it shares volumes, also through other services. If
its data is elsewhere, it waits. The remedy may change only a service in between.
"""

from controlplane.state import colocation, last_uses
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.tables import State
from orb.ids import AppKey, ReplicaKey


def correct(state: State, app: AppKey) -> None:
    """Move such homes, unless a replica that still shares the data has some there, or a node."""
    waiting = (state.tasks[one].replica for one in (state.unplaced if state.used_on else ()))
    seen: set[ReplicaKey] = set()
    for key in sorted(one for one in waiting if one.owner.owner == app):
        if key in seen or not _would_start_empty(state, key):
            continue
        sharing = colocation.sharing(state, key)
        group = [key, *(one for one in sharing if not is_outgoing(state, one.owner))]
        seen.update(group)
        if not any(task.node for one in group for task in state.tasks_in(one)):
            last_uses.correct_home(state, group)


def _would_start_empty(state: State, key: ReplicaKey) -> bool:
    service, replica = state.services.get(key.owner), state.replicas.get(key)
    if service is None or replica is None or is_outgoing(state, key.owner):
        return False
    if replica.home is None or replica.home not in state.nodes:
        return False
    if 0 < service.spec.replicas < key.number and _shares_data(state, key):
        return False  # it will not start, and each surplus one has a large group of its own
    return any(last_uses.missing_at(state, key, service.spec.task, replica.home))


def _shares_data(state: State, key: ReplicaKey) -> bool:
    ties = state.ties.get(key.owner.owner)
    return ties is not None and key.service in ties.shares
