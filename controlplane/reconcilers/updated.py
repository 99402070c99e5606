"""An updated replica with data keeps the new version, until a release restores the old one.

The new version may have migrated the data. A replica is updated once a new task has been ready,
unless that task failed while it was monitored: then the update has failed.
"""

from collections.abc import Iterable

from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.state.former_revisions import data_of, left_by_rollback
from controlplane.state.last_tasks import ended_by_itself
from controlplane.state.new_secrets import is_left_with_new_secrets
from controlplane.state.releases import current
from controlplane.state.shares import steps_of
from controlplane.state.tables import Service, State, Task
from controlplane.state.upgraded_databases import has_same_image, upgraded_in
from orb.ids import ReplicaKey


def keeps_new_version(state: State, key: ReplicaKey, old: int) -> bool:
    """Whether the replica must not get the *old* revision again. One that a failed rollback has
    left may return: it is the later version."""
    service = state.services[key.owner]
    if not service.stops_first:
        return False
    if updated_by(service, state.tasks_in(key)) is None:
        return _is_kept_by_rollback(state, key, old)
    return has_data(state, service, old) and old != left_by_rollback(state, service)


def _is_kept_by_rollback(state: State, key: ReplicaKey, old: int) -> bool:
    """Whether a rollback restarts a database with the new image with which it has last served."""
    service, app = state.services[key.owner], key.owner.owner
    back = current(state, app)
    if back is None or key.service not in upgraded_in(state, back):
        return False
    last, wanted = last_served(service, state.tasks_in(key)), service.spec.task
    has_served = last is not None and has_same_image(state.spec_of(last), wanted)
    return has_served and not has_same_image(state.specs[key.owner, old], wanted)


def last_served(service: Service, tasks: Iterable[Task]) -> Task | None:
    """The task that shows which version has last used the data. A rollback needs it, also after a
    restart and many tasks that have failed."""
    served = (task for task in tasks if task.served_since and not _failed_early(service, task))
    return max(served, key=lambda task: task.id, default=None)


def updated_by(service: Service, tasks: Iterable[Task]) -> Task | None:
    """The task which shows that its replica is updated; None if it is not."""
    last = last_served(service, tasks)
    return last if last is not None and last.revision == service.revision else None


def is_untried_with_secrets(state: State, service: Service, tasks: Iterable[Task]) -> bool:
    """Whether a failed release has left the replica with new secrets with which it has not served.
    One that has served keeps them, also after a restart: the former content may have leaked."""
    if not is_left_with_new_secrets(state, service):
        return False
    last = last_served(service, tasks)
    return last is None or not state.spec_of(last).runs_as(service.spec.task)


def _failed_early(service: Service, task: Task) -> bool:
    is_short = task.since - (task.served_since or 0) <= max(PROVE_MS, watch_ms(service))
    return task.revision == service.revision and ended_by_itself(task) and is_short


def watch_ms(service: Service) -> int:
    """How long a new task is monitored: for a step's bake time or `update`'s monitoring period."""
    rollout = service.spec.rollout
    baked = rollout.bake_ms if rollout is not None and steps_of(service) else 0
    return max(service.spec.update.monitor_ms, baked)


def has_data(state: State, service: Service, revision: int) -> bool:
    """Whether the service has data that may no longer suit its older *revision*."""
    specs = (service.spec.task, state.specs[service.key, revision])
    return service.is_stateful or any(map(data_of, specs))
