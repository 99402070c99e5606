"""Decides whether a release that fails with new stored secrets is paused. Pure.

A rollback keeps these secrets. Only in a paused release do stopped tasks return to the former ones.
"""

from typing import Final

from controlplane.state import externals
from controlplane.state.former_revisions import last_done
from controlplane.state.tables import Release, Service, State
from controlplane.state.undo_refusals import secrets_of
from orb.ids import ReplicaKey, ServiceKey
from orb.lifecycle import ReleaseStatus, TaskState

RETURNS_TO_SECRETS_RULES: Final = 3
"""Since these rules, a release that fails with new stored secrets, and has no way back, is paused
if a service stops its former tasks first."""


def is_down_with_new_secrets(state: State, now: Release, name: str) -> bool:
    """Whether a release that was never done fails because of new stored secrets, and its failing
    service has stopped the former tasks."""
    good = _good_with_other_secrets(state, now)
    service = state.services.get(ServiceKey(*now.app, name))
    return good is not None and service is not None and service.stops_first


def may_leave_another_down(state: State, now: Release) -> bool:
    """Whether a service that stops first has not yet worked with the new stored secrets of a
    release that was never done. Another one may fail sooner."""
    if (good := _good_with_other_secrets(state, now)) is None:
        return False
    had = secrets_of(good)
    new = {one.stored_name for one in now.spec.secrets if had.get(one.name) != one.digest}
    users = {name for stored in new for name in externals.users(now.spec, stored, state.rules)}
    services = (state.services.get(ServiceKey(*now.app, name)) for name in users)
    return any(one and one.stops_first and not _has_worked(state, one) for one in services)


def _good_with_other_secrets(state: State, now: Release) -> Release | None:
    if state.rules < RETURNS_TO_SECRETS_RULES or now.status is not ReleaseStatus.ROLLING:
        return None
    good = last_done(state, now.app, now.number)
    return good if good is not None and secrets_of(good) != secrets_of(now) else None


def _has_worked(state: State, service: Service) -> bool:
    """Whether each replica is ready or has finished in the newest version."""
    keys = (one.key for one in state.replicas_in(service.key))
    wanted = (key for key in keys if service.spec.is_global or key.number <= service.spec.replicas)
    return all(_is_updated(state, key, service.revision) for key in wanted)


def _is_updated(state: State, key: ReplicaKey, revision: int) -> bool:
    tasks = (task for task in state.tasks_in(key) if task.revision == revision)
    return any(task.ready or task.state is TaskState.STOPPED for task in tasks)
