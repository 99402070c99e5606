"""A version that was done and then rolled back serves again if the former one cannot start."""

from typing import Final

from controlplane.state import diffs
from controlplane.state.tables import Release, Service, State
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec

STARTED_MS: Final = Millis(60_000)
"""A task that ended sooner after it became ready may have failed at its start."""


def spec_before_rollback(state: State, service: Service) -> ServiceSpec | None:
    """The spec that had been done before an unfinished rollback of the service; else None."""
    left = release_before_rollback(state, service)
    return None if left is None else diffs.by_name(left.spec).get(service.key.service)


def release_before_rollback(state: State, service: Service) -> Release | None:
    """The release that had been done before an unfinished rollback of the service; else None."""
    kept = state.releases.get(service.key.owner, {})
    if service.revision not in kept or not kept[service.revision].automatic:
        return None
    done = [n for n, each in kept.items() if each.was_done or each.status is ReleaseStatus.DONE]
    if not done or kept[max(done)].status is ReleaseStatus.DONE:
        return None
    return kept[max(done)]


def has_started(state: State, service: Service) -> bool:
    """Whether a task of the newest revision is ready, or was for longer than a failing start."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return any(
        task.since - task.served_since >= STARTED_MS if task.ended else task.ready
        for task in tasks
        if task.revision == service.revision and task.served_since is not None
    )
