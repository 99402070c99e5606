"""Which other version serves while a rollback waits, or if the former one cannot start."""

from collections.abc import Collection, Iterator
from typing import Final

from controlplane.state import diffs
from controlplane.state.tables import Release, Service, State
from orb.colocation import joined_by
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus
from orb.spec import ServiceSpec
from orb.work import written_paths

STARTED_MS: Final = Millis(60_000)
"""A task that ended sooner after it became ready may have failed at its start."""
AVOIDS_BAD_RULES: Final = 3
"""Since these rules, a sidecar that waits to go back gets no more tasks of its bad revision."""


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


def instead_of_bad(state: State, service: Service, good: Collection[int]) -> int | None:
    """The revision for new tasks of a sidecar that waits to return to its *good* ones, if the open
    one is bad; else None. It waits until all replicas of its service have gone back, and each of
    them would get the bad one. A sidecar with data keeps that: its data may suit no other."""
    if state.rules < AVOIDS_BAD_RULES or service.opened in {0, *good} or service.is_stateful:
        return None
    if not joined_by(service.spec.task.container):
        return None
    if not _has_failed_a_release(state, service) and service.opened in _served(state, service):
        return None
    older = {*good} - {service.revision} or _served(state, service)
    found = max((one for one in older if one < service.opened), default=None)
    if found is None:
        return None
    specs = (state.specs[service.key, one] for one in (found, service.opened))
    return None if any(spec.named_volumes or written_paths(spec) for spec in specs) else found


def _served(state: State, service: Service) -> Iterator[int]:
    """The revision of each task that has served. Lazy, because a pass asks for many replicas."""
    tasks = (task for one in state.replicas_in(service.key) for task in state.tasks_in(one.key))
    return (t.revision for t in tasks if t.served_since and t.created_at >= service.created_at)


def _has_failed_a_release(state: State, service: Service) -> bool:
    """Whether one of its replicas has, since the open revision came."""
    releases = state.releases[service.key.owner]
    failed = (one.failed_replica or "" for n, one in releases.items() if n >= service.opened)
    return any(name.partition("/")[0] == service.key.service for name in failed)
