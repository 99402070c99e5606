"""Decides when a service returns to the former content of stored secrets. Pure.

A rollback keeps the new content. But a service that has stopped its former tasks would stay down.
"""

from typing import Final

from controlplane.state import externals
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import last_done
from controlplane.state.tables import Release, Service, State
from controlplane.state.undo_refusals import secrets_of
from orb.data_folders import database_mounts
from orb.ids import ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction

RETURNS_TO_SECRETS_RULES: Final = 3
"""Since these rules, a release that fails with new stored secrets, and has no way back, is paused
if its service stops old tasks first: it returns to the former content. Before, it stayed down."""


def is_down_with_new_secrets(state: State, now: Release, name: str) -> bool:
    """Whether a release that was never done fails because of new stored secrets, which a rollback
    keeps, and its failing service has stopped the former tasks."""
    good = last_done(state, now.app, now.number)
    service = state.services.get(ServiceKey(*now.app, name))
    if good is None or service is None or state.rules < RETURNS_TO_SECRETS_RULES:
        return False
    is_new = now.status is ReleaseStatus.ROLLING and secrets_of(good) != secrets_of(now)
    return is_new and service.stops_first


def is_left_with_new_secrets(state: State, service: Service) -> bool:
    """Whether the service is a database that has only got new stored secrets, in a release that has
    failed before it was done. That was not paused if another service failed sooner. Clients may
    only fail while their database restarts, and the former content may be revoked."""
    app = service.key.owner
    now = state.releases[app][state.apps[app].release]
    if now.status is not ReleaseStatus.FAILED or now.was_done or not service.stops_first:
        return False
    task = service.spec.task
    if not database_mounts(task) or service.spec.update.failure_action is FailureAction.CONTINUE:
        return False
    good = last_done(state, app, now.number)
    old = by_name(good.spec).get(service.key.service) if good else None
    if old is None or state.rules < RETURNS_TO_SECRETS_RULES or old.task.runs_as(task):
        return False
    return externals.with_stored_of(now.spec, old).task.runs_as(task)
