"""Decides whether a replica gets a task of the older revision again while a newer one rolls out."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.quitting import ends_unlike_before
from controlplane.reconcilers.replica_tasks import (
    FAILURES_OF_A_RELEASE_MAX,
    Place,
    has_completed,
    has_only_asked,
    has_used_up_attempts,
    is_over,
)
from controlplane.reconcilers.reversed_joins import has_none_to_join
from controlplane.reconcilers.single_sidecars import single_sidecar
from controlplane.reconcilers.updated import has_data, is_untried_with_secrets, keeps_new_version
from controlplane.state.diffs import by_name
from controlplane.state.former_revisions import (
    PROVEN_FIRST_RULES,
    earlier_spec,
    good_revisions,
    left_by_rollback,
)
from controlplane.state.last_tasks import ended_by_itself, has_succeeded, is_periodic, runs_once
from controlplane.state.lost_work import is_internal_server
from controlplane.state.shares import is_in_steps
from controlplane.state.sidecars import is_forbidden_copy
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Service, State, Task
from orb.ids import Millis
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.sidecars import is_autoscaled

TRIES: Final = 2
"""An old revision that failed this often in a row before it was ready makes way for the new."""
WAKES_MS: Final = Millis(10_000)
"""How long the new version of a service that slept may start before the old one does too."""


def returns_to(
    state: State, place: Place, revision: int, status: ReleaseStatus, now: Millis
) -> bool:
    """Whether a replica without a task of the older *revision*, which stays for now, gets one
    again. Otherwise it gets the newest revision, also if the older one has ended for good.

    *status* is that of the current release.
    """
    is_forbidden = is_forbidden_copy(state, place.service, revision, place.number)
    is_updated = keeps_new_version(state, place.replica.key, revision) or _has_run_anew(place)
    is_alone = has_none_to_join(state, place, revision)
    if is_forbidden or is_updated or is_alone or has_finished_with(state, place, revision, now):
        return False
    is_beside = _is_beside(state, place, revision, now)
    is_needed = is_beside and bool(place.wanted) and has_failed_canary(place.service, status)
    is_left = _has_left_withdrawn(state, place) and not has_data(state, place.service, revision)
    if is_needed or is_left or _wakes_in_vain(place, revision, status, now):
        return True
    gone = [task for task in place.ended if task.revision == revision]
    is_plain = status is ReleaseStatus.ROLLING and not is_in_steps(place.service)
    if gone and (is_plain or has_completed(place, now)) and was_scaled_away(state, place):
        return False
    if is_plain:
        if has_completed(place, now) or not _was_there(place) or cannot_start(gone):
            return False
        return not place.wanted or not place.service.stops_first
    last = gone[-1] if gone else None
    is_paused = status is ReleaseStatus.PAUSED
    is_stuck = is_paused or _fails_with_secrets(state, place, now)
    may_return = is_stuck and not place.wanted and _has_just_failed(state, place)
    if last is not None and _was_not_replaced(state, last):
        crashes_again = ended_by_itself(last) and revision == left_by_rollback(state, place.service)
        was_good = last.served_since is not None and not crashes_again
        may_go_on = has_only_asked(place, last) or (is_paused and _has_served_lately(gone))
        keeps_turn = may_go_on and has_used_up_attempts(place, now)
        if last.state is TaskState.LOST or last.node is None or was_good or keeps_turn:
            return is_beside or not place.wanted or (is_paused and _only_waited_beside(place, last))
        return may_return and place.ended[-1] is not last  # they take turns until one can start
    return is_beside or may_return


def _fails_with_secrets(state: State, place: Place, now: Millis) -> bool:
    """Whether it would have paused a release of new secrets if that had not failed already."""
    service = place.service
    if not is_untried_with_secrets(state, service, place.ended):
        return False
    crashes = sum(at >= service.since for at in place.replica.failures)
    was_last = crashes > 0 and not service.spec.restart.window_ms and is_over(place, now)
    is_given_up = was_last or crashes >= FAILURES_OF_A_RELEASE_MAX
    return is_given_up or any(task.never_ready for task in place.ended[-1:])


def _has_run_anew(place: Place) -> bool:
    """Whether it is a periodic task whose newest revision has succeeded. Between its runs it has no
    task, like a replica that waits for its update."""
    new = (task for task in place.ended if task.revision == place.service.revision)
    return is_periodic(place.service.spec) and any(map(has_succeeded, new))


def _wakes_in_vain(place: Place, revision: int, status: ReleaseStatus, now: Millis) -> bool:
    """Whether the release has woken the service, and its version does not serve soon. Requests
    would wait for it. The older *revision* does not start at once: it might take the only room."""
    service = place.service
    may_sleep = service.spec.autoscale is not None and service.spec.autoscale.may_be_none
    if not may_sleep or service.stops_first or is_in_steps(service) or place.number > 1:
        return False
    tasks = (*place.wanted, *place.stopping, *place.ended)
    new = [task for task in tasks if task.revision == service.revision]
    if not new or any(task.served_since for task in new):
        return False
    is_late = (
        status is not ReleaseStatus.ROLLING or now - min(one.created_at for one in new) >= WAKES_MS
    )
    gone = [task for task in place.ended if task.revision == revision]
    return is_late and not cannot_start(gone)


def _only_waited_beside(place: Place, old: Task) -> bool:
    """Whether the *old* task has crashed, was lost or had no node, and no new one ever had one."""
    if place.service.stops_first or (old.desired is not Desired.RUN and old.node is not None):
        return False
    tasks = (*place.wanted, *place.stopping, *place.ended)
    return all(task.node is None for task in tasks if task.revision == place.service.revision)


def is_withdrawn(state: State, service: Service, task: Task) -> bool:
    """Whether the task is of a canary that the steps of the newest revision have replaced. Work
    that runs once is left alone."""
    if task.revision not in service.rollout.withdrawn or not is_in_steps(service):
        return False
    is_server = not runs_once(service.spec) or is_internal_server(state, service)
    return is_server and task.revision not in good_revisions(state, service)


def _has_left_withdrawn(state: State, place: Place) -> bool:
    """Whether the last task was withdrawn, and no step has stopped it for the newest revision."""
    if place.wanted or not place.service.rollout.withdrawn:
        return False
    last = max((*place.stopping, *place.ended), key=lambda task: task.id, default=None)
    if last is None or _has_moved(last, place.service):
        return False
    return is_withdrawn(state, place.service, last)


def has_finished_with(state: State, place: Place, revision: int, now: Millis) -> bool:
    """Whether the replica's last task of an older *revision* has ended for good, or that of another
    one before the newest has completed the work."""
    last = place.ended[-1] if place.ended else None
    if last is not None and last.revision < place.service.revision:
        between = replace(place, wanted=(), stays_at=last.revision)
        if has_succeeded(last) and has_ended_for_good(state, between, now):
            return True
    if not any(task.revision == revision for task in place.ended):
        return False
    return has_ended_for_good(state, replace(place, wanted=(), stays_at=revision), now)


def has_ended_for_good(state: State, place: Place, now: Millis) -> bool:
    """Whether the replica has completed or gets no further attempt, by its revision's policy."""
    service = place.service
    old = (
        None if place.revision == service.revision else earlier_spec(state, service, place.revision)
    )
    if old is None:
        return is_over(place, now)
    spec = replace(service.spec, restart=old.restart, mode=old.mode, may_finish=old.may_finish)
    return is_over(replace(place, service=replace(service, spec=spec)), now)


def starts_old_apart(service: Service, status: ReleaseStatus, old: Sequence[Task]) -> bool:
    """Whether a new task does not stand for the *old* ones of its replica: it replaces them one by
    one while they run, or is a failed canary that is left alone."""
    if has_failed_canary(service, status):
        return not old
    is_plain = status is ReleaseStatus.ROLLING and not is_in_steps(service)
    return is_plain and not service.stops_first


def has_failed_canary(service: Service, status: ReleaseStatus) -> bool:
    """Whether the release has failed during steps whose tasks run next to the old ones, and these
    steps were the cause or need an approval. Their tasks then serve until an old one is ready."""
    if status is not ReleaseStatus.FAILED or not is_in_steps(service) or service.stops_first:
        return False
    rollout = service.spec.rollout
    return service.rollout.has_failed or (rollout is not None and rollout.approve)


def cannot_start(tasks: Sequence[Task]) -> bool:
    """Whether the last attempts of a revision ended by themselves before they were ready."""
    last = tasks[-TRIES:]
    return len(last) == TRIES and all(
        ended_by_itself(task) and task.served_since is None for task in last
    )


def _has_served_lately(ended: Sequence[Task]) -> bool:
    """Whether one of the last tasks has served. Earlier ones are not kept, so more failures of an
    older revision than these cannot be counted."""
    return any(task.served_since is not None for task in ended[-ENDED_TASKS_PER_REPLICA_MAX:])


def _was_there(place: Place) -> bool:
    """Whether an older task ended after the newest revision came, but was not replaced by it."""
    service = place.service
    if any(_has_moved(task, service) for task in (*place.stopping, *place.ended)):
        return False
    older = [task for task in place.ended if task.revision != service.revision]
    return bool(older) and older[-1].since >= service.since


def was_scaled_away(state: State, place: Place) -> bool:
    """Whether the service had no replica with this number when the newest revision came. Its tasks
    may still have been stopping."""
    service = place.service
    kept = state.releases[service.key.owner]
    before = max((number for number in kept if number < service.revision), default=0)
    specs = by_name(kept[before].spec) if before else {}
    old = specs.get(service.key.service)
    if old is None or old.is_global or is_autoscaled(old, specs):
        return False
    return place.number > old.replicas


def _has_moved(task: Task, service: Service) -> bool:
    return task.successor == service.revision


def _was_not_replaced(state: State, task: Task) -> bool:
    if task.desired is Desired.RUN:
        return True
    return state.rules >= PROVEN_FIRST_RULES and not task.successor


def _has_just_failed(state: State, place: Place) -> bool:
    """Whether the last task failed, or was stopped before it was ready; not if its node was
    lost."""
    last = place.ended[-1] if place.ended else None
    if last is None or last.since in place.replica.failures:
        return last is not None
    if last is place.last and ends_unlike_before(state, place):
        return True
    is_new = last.revision == place.service.revision or (
        last.never_ready and last.revision == place.service.opened
    )
    return is_new and last.desired is Desired.STOP and last.served_since is None


def _is_beside(state: State, place: Place, revision: int, now: Millis) -> bool:
    """Whether steps keep a task of the older *revision* next to that of the newest one."""
    if not is_in_steps(place.service) or place.service.stops_first:
        return False
    return single_sidecar(state, place.replica.key, now) is None or not place.has_left(revision)
