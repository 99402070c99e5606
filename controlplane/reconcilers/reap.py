"""Deletes old tasks, unwanted replicas, and the tasks of deleted services."""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.reconcilers.arrivals import drained_task
from controlplane.reconcilers.drain_turns import unproven_move
from controlplane.reconcilers.long_stops import last_awaited
from controlplane.reconcilers.quitting import last_long_served
from controlplane.reconcilers.replica_tasks import (
    Place,
    has_completed,
    has_used_up_attempts,
    is_over,
    needs_no_more,
    repeats_work,
)
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.updated import last_served
from controlplane.state.commands import ReapReplicas, ReapTasks
from controlplane.state.finishing import is_meant_to_end
from controlplane.state.former_revisions import data_of, good_revisions, left_by_rollback
from controlplane.state.last_tasks import has_completed_work, has_succeeded, without_outlived
from controlplane.state.replicas import BEGINS_ANEW_RULES
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import ENDED_TASKS_PER_REPLICA_MAX, Task
from orb.data_folders import runs_database
from orb.ids import ReplicaKey, TaskId
from orb.lifecycle import ReleaseStatus

READABLE_AT_ZERO_MAX: Final = 3
"""Replicas of a service scaled to 0 whose output stays readable."""


def reap(survey: Survey) -> Iterator[ReapTasks | ReapReplicas]:
    """Delete ended tasks and replicas that are no longer needed."""
    old, unwanted = list(_old_tasks(survey)), list(_unwanted(survey))
    keys = (*unwanted, *(survey.state.tasks[task].replica for task in old))
    apps = dict.fromkeys(key.owner.owner for key in keys)
    kept = {task.id: task.replica for app in apps for task in last_awaited(survey, app)}
    if tasks := tuple(task for task in old if task not in kept):
        yield ReapTasks(tasks=tasks)
    stay = kept.values() if survey.state.rules >= BEGINS_ANEW_RULES else ()  # see `_is_readable`
    if replicas := tuple(key for key in unwanted if key not in stay):
        yield ReapReplicas(replicas=replicas)


def _old_tasks(survey: Survey) -> Iterator[TaskId]:
    for task in survey.swept.orphans:
        if task.ended:
            yield task.id
    for places in survey.unsettled.values():
        for place in places:
            old = place.ended[:-ENDED_TASKS_PER_REPLICA_MAX]
            if old:
                moved = drained_task(survey, place), unproven_move(survey, place)
                kept = (
                    *_of_use(survey, place),
                    _last_placed(place),
                    _last_as_worker(place),
                    *moved,
                )
                proofs = (
                    last_long_served(survey.state, place, survey.now),
                    _last_as_global_database(place),
                )
                yield from (task.id for task in old if task not in (*kept, *proofs))


def _of_use(survey: Survey, place: Place) -> Sequence[Task | None]:
    """The last good task and the last successful one from before an unfinished release. Reaping
    them would drop the spec of a revision that may have to return, and the record that its work is
    done. Also the tasks which show that the replica is updated, or that its update has failed."""
    release = survey.release_of(place.service)
    if release is None or release.status is ReleaseStatus.DONE:
        return ()
    done = next((task for task in reversed(place.ended) if has_succeeded(task)), None)
    left = left_by_rollback(survey.state, place.service)
    before = next((task for task in reversed(place.ended) if task.revision == left), None)
    late = next((task for task in reversed(place.ended) if task.never_ready), None)
    service = place.service
    updated = last_served(service, place.ended) if service.stops_first else None
    is_given_up = release.status is ReleaseStatus.PAUSED and has_used_up_attempts(place, survey.now)
    given_up = place.last if is_given_up else None
    return _last_good(survey, place), done, before, late, updated, given_up


def _last_placed(place: Place) -> Task | None:
    """The last task with a node. It shows which volumes the replica has used there, also after many
    tasks that waited for the node in vain."""
    tasks = without_outlived((*place.ended, *place.stopping, *place.wanted))
    placed = (task for task in tasks if task.node is not None)
    return max(placed, key=lambda task: task.id, default=None)


def _last_as_worker(place: Place) -> Task | None:
    """The last task that has served, unless one has completed since. It shows that the service is a
    worker, whose later tasks are replaced if they hang at their start."""
    spec = place.service.spec
    if not repeats_work(place.service) or spec.is_job or spec.task.healthcheck:
        return None
    tasks = (*place.ended, *place.stopping, *place.wanted)
    known = (task for task in tasks if task.served_since is not None or has_succeeded(task))
    last = max(known, key=lambda task: task.id, default=None)
    return None if last is None or has_succeeded(last) else last


def _last_good(survey: Survey, place: Place) -> Task | None:
    stays = survey.older_revision(place.service)  # there may be no good release yet
    good = (*good_revisions(survey.state, place.service), stays)
    return next((task for task in reversed(place.ended) if task.revision in good), None)


def _unwanted(survey: Survey) -> Iterator[ReplicaKey]:
    for places in survey.unsettled.values():
        for place in places:
            if not place.wanted and not place.stopping and not _is_remembered(survey, place):
                yield place.replica.key


def _is_remembered(survey: Survey, place: Place) -> bool:
    """Whether to keep the replica: it is wanted, it records where its data is or that its work is
    done, or its output can still be read."""
    if survey.keeps(place.service, place.replica) or _awaits_load_with_data(survey, place):
        return True
    spec, home = place.service.spec, place.replica.home
    if (
        _is_readable(survey, place)
        or _may_return_as_it_was(survey, place)
        or _sleeps(survey, place)
    ):
        return True
    is_of_use = place.service.is_stateful or (
        spec.is_global and (_has_database(survey, place) or _records_completed_work(survey, place))
    )
    return is_of_use and home is not None and home in survey.state.nodes


def _has_database(survey: Survey, place: Place) -> bool:
    """Whether a global replica has served one from a bound folder of a node that still suits it."""
    home = place.replica.home
    if home is None or _last_as_global_database(place) is None:
        return False
    return survey.belongs_on(place.service, home)


def _last_as_global_database(place: Place) -> Task | None:
    """The last ended task that has served one from a bound folder, also before many crashes."""
    spec = place.service.spec
    ended = reversed(place.ended) if spec.is_global and runs_database(spec.task) else ()
    return next((task for task in ended if task.served_since is not None), None)


def _sleeps(survey: Survey, place: Place) -> bool:
    """Whether it is the last replica of a service without data that a request would start. Its task
    keeps the spec that serves beside the next version, also after its node has been removed."""
    spec = place.service.spec
    if spec.autoscale is None or place.number > 1 or survey.state.rules < BEGINS_ANEW_RULES:
        return False
    return bool(place.ended) and place.replica.home is None and not data_of(spec.task)


def _awaits_load_with_data(survey: Survey, place: Place) -> bool:
    """Whether autoscaling may start this replica again with its data. It must wait for a removed
    node too: only a person who scales the service down gives that data up."""
    spec, choice = place.service.spec, place.service.choice
    if spec.autoscale is None or (choice and choice.author and choice.old > spec.replicas):
        return False
    may_return = place.number <= spec.autoscale.bounded(place.number)
    return may_return and survey.data_home(place.replica.key) is not None


def _may_return_as_it_was(survey: Survey, place: Place) -> bool:
    """Whether a drain has stopped the task of a global service whose newest revision is a canary,
    or needs more and is still rolling out. The older revision returns with the node: the newest may
    be bad, or not fit."""
    service, home = place.service, place.replica.home
    if not service.spec.is_global or home is None:
        return False
    is_canary = is_in_steps(service)
    if not is_canary and survey.status_for(service) is not ReleaseStatus.ROLLING:
        return False
    stays = survey.retained_revision(service)
    old = [survey.state.spec_of(task) for task in place.ended if task.revision == stays]
    if not old or (not is_canary and needs_no_more(service.spec.task, old[-1])):
        return False
    return survey.belongs_on(service, home)


def _records_completed_work(survey: Survey, place: Place) -> bool:
    """Whether the replica has completed and is not started again. A service that publishes ports
    can do that too, if it is only restarted after failures. During a rollout, the older revision
    counts too, and the one that the newest has not replaced yet: they may return to the node.
    Any revision counts until an untried one has been compared with it. A job that has failed for
    good counts too: only a person may repeat it."""
    spec = place.service.spec
    if spec.is_job and is_over(place, survey.now):
        return True
    is_meant = place.last is not None and is_meant_to_end(spec, place.last)
    if is_meant and has_completed(place, survey.now):
        return True
    stay = (survey.older_revision(place.service), place.service.opened)
    same = (task for task in place.ended if task.revision in stay or place.service.untried_after)
    return any(has_completed_work(spec, task) for task in same)


def _is_readable(survey: Survey, place: Place) -> bool:
    """Whether the service is scaled to 0 and the output of the replica is still on a node."""
    spec, home, nodes = place.service.spec, place.replica.home, survey.state.nodes
    if survey.state.rules < BEGINS_ANEW_RULES:
        return False  # it would count as completed after scaling up
    if spec.replicas or spec.is_global or place.number > READABLE_AT_ZERO_MAX:
        return False
    return (home is None or home in nodes) and any(task.node in nodes for task in place.ended)
