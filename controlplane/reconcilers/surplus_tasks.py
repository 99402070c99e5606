"""Stops surplus tasks of a replica once the best of them is ready."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import chain
from typing import Final

from controlplane.reconcilers.hopeless_tasks import (
    PLACED_MS,
    has_had_its_time,
    in_the_way,
    is_settled,
)
from controlplane.reconcilers.moving_sidecars import stays_behind
from controlplane.reconcilers.overtaken_tasks import is_first_start, is_older, overtaken
from controlplane.reconcilers.replica_tasks import Place, place_of, stopped, stops_first
from controlplane.reconcilers.returning import has_failed_canary, is_withdrawn
from controlplane.reconcilers.sidecar_versions import keeping_leaders_down
from controlplane.reconcilers.single_sidecars import single_sidecar
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.sweep import PROVE_MS
from controlplane.state import colocation
from controlplane.state.commands import StopTasks
from controlplane.state.former_revisions import PROVEN_FIRST_RULES
from controlplane.state.homes import data_home
from controlplane.state.last_tasks import has_succeeded
from controlplane.state.records import Cause
from controlplane.state.shares import is_at_last_step, is_in_steps
from controlplane.state.tables import Task
from orb.colocation import VOLUMES_FROM, joined_by
from orb.ids import Millis, NodeName, ReplicaKey, TaskId
from orb.lifecycle import Desired, ReleaseStatus, TaskState

ARRIVE_MS: Final = Millis(5 * 60_000)
"""How long a rebalanced task may take to become ready."""

Rank = tuple[int, bool, bool, bool, bool]
"""The preference for a task; see `rank_of`."""


def handover(survey: Survey) -> Iterator[StopTasks]:
    """Stop the old tasks after a rollout, a drain, or the return of a suspect node."""
    stops: dict[tuple[str, int], list[TaskId]] = {}
    for place in chain.from_iterable(survey.kept.values()):
        if len(place.wanted) > 1:
            for task, why in surplus_tasks(survey, place):
                if not is_joined(survey, task) and not stays_behind(survey, task):
                    stops.setdefault((why, _successor(survey, place, task)), []).append(task.id)
    yield from stopped(stops)


def _successor(survey: Survey, place: Place, task: Task) -> int:
    """The newest revision, if it is ready and replaces an older task; else 0."""
    service = place.service
    if survey.state.rules < PROVEN_FIRST_RULES or task.revision == service.revision:
        return 0
    if keeps_both(survey, place) or survey.is_held(service):
        return 0
    newest = [other for other in place.wanted if other.revision == service.revision]
    is_replaced = bool(newest) and task.node is None
    return service.revision if is_replaced or any(map(survey.is_proven, newest)) else 0


def keeps_both(survey: Survey, place: Place) -> bool:
    """Whether an old task of the replica stays next to a new one that is ready."""
    service, key = place.service, place.replica.key
    if not survey.has_both(service):
        return False
    if survey.is_held(service) or single_sidecar(survey.state, key, survey.now) is None:
        return True
    others = (each for each in survey.kept.get(service.key, ()) if each.replica.key != key)
    is_last = not any(_outlasts(survey, each, key) for each in others)
    old = [task for task in place.wanted if task.revision != service.revision]
    is_leaving = bool(old) and all(is_withdrawn(survey.state, service, task) for task in old)
    return is_last and not is_at_last_step(service) and not is_leaving


def lasting_parts(survey: Survey, place: Place) -> Iterator[Place]:
    """The parts of the replica, without an old one that only waits for its sidecar to move. Another
    task of that one would be surplus at once."""
    new = (task for task in place.wanted if task.revision == place.service.revision)
    is_ready = survey.has_both(place.service) and any(may_replace(survey, task) for task in new)
    is_replaced = is_ready and not keeps_both(survey, place)
    return (part for part in survey.parts(place) if not (is_replaced and part.stays_at))


def _outlasts(survey: Survey, other: Place, key: ReplicaKey) -> bool:
    """Whether another replica has an old task that does not stop together with that of *key*. Of
    several that would give up theirs, the lowest number is the last."""
    are_new = [task.revision == other.service.revision for task in other.wanted]
    if all(are_new):
        return False
    is_later = other.replica.key.number < key.number or not any(are_new)
    return is_later or single_sidecar(survey.state, other.replica.key, survey.now) is None


def surplus_tasks(survey: Survey, place: Place) -> Iterator[tuple[Task, str]]:
    """The tasks that should stop, with the reasons, even if others have joined their containers."""
    if not keeps_both(survey, place):
        early = _too_early(survey, place)
        yield from ((task, "the old task must stop first") for task in early)
        yield from () if early else _worse_than_best(survey, place)
        return
    revision = place.service.revision
    new = tuple(task for task in place.wanted if task.revision == revision)
    stays = survey.retained_revision(place.service)
    late = [task for task in overtaken(survey, place) if task.revision != stays]
    old = tuple(task for task in place.wanted if task.revision != revision and task not in late)
    yield from ((task, f"update to release {revision}") for task in late)
    yield from _worse_than_best(survey, replace(place, wanted=new))
    yield from _worse_than_best(survey, replace(place, wanted=old))


def _too_early(survey: Survey, place: Place) -> Sequence[Task]:
    """New tasks without a node that wait for an old one of the replica to end, because of its data.
    The rollout stops that one, and then creates a new one. An undo leaves such tasks, if the older
    version was to be started again."""
    service = place.service
    if service.opened != service.revision or survey.is_held(service):
        return ()
    new = [task for task in place.wanted if task.revision == service.revision]
    old = [task for task in place.wanted if task not in new and task.node is not None]
    is_waiting = bool(old) and all(task.node is None for task in new)
    if not is_waiting or not stops_first(survey.state, place):
        return ()
    return new if all(is_settled(survey, task) for task in old) else ()


def _worse_than_best(survey: Survey, place: Place) -> Iterator[tuple[Task, str]]:
    """The worse tasks, except the last one beside each container that stays: it may be what makes
    that container serve."""
    if len(place.wanted) < 2:
        return  # the most frequent case during a rollout in steps
    worse = list(_worse(survey, place))
    going = {task.id for task, _ in worse}
    for task, why in worse:
        apart = [_are_apart(survey, task, one) for one in place.wanted if one.id not in going]
        if apart and all(apart) and follows(survey, task):
            going.discard(task.id)
        else:
            yield task, why


def _are_apart(survey: Survey, task: Task, other: Task) -> bool:
    """Whether they join different tasks of one replica, for more than its mounts."""
    tasks = survey.state.tasks
    theirs = {tasks[each].replica: each for each in other.beside if each in tasks}
    return any(
        theirs.get(leader.replica, leader.id) != leader.id
        and joined_by(survey.state.spec_of(task).container).get(leader.replica.service)
        not in {None, VOLUMES_FROM}
        for leader in (tasks[each] for each in task.beside if each in tasks)
    )


def _worse(survey: Survey, place: Place) -> Iterator[tuple[Task, str]]:
    keeper = _keeper(survey, place)
    if keeper is None:
        yield from _surplus_of_unready(survey, place)
        return
    best = rank_of(survey, place, keeper)
    for task in place.wanted:
        rank = rank_of(survey, place, task)
        settled = is_settled(survey, keeper) and is_settled(survey, task)
        equal = rank == best and settled and not _is_awaited(survey, keeper, task)
        if task is not keeper and (rank < best or equal):
            yield task, _why(survey, task, keeper)
    better = [task for task in place.wanted if rank_of(survey, place, task) > best]
    yield from _copies_of_unready(survey, place, better)
    yield from _between_revisions(survey, place, keeper, better)


def _between_revisions(
    survey: Survey, place: Place, keeper: Task, better: Sequence[Task]
) -> Iterator[tuple[Task, str]]:
    """Tasks of a broken revision that have the room of the newest one, while *keeper* serves on a
    node that it must leave. A task of its revision is only slow: it would be started again."""
    revision = place.service.revision
    if survey.is_held(place.service):
        return
    others = (one for one in better if one.revision != keeper.revision)
    rivals = tuple(one for one in others if one.node or one.revision == revision)
    for task in in_the_way(survey, replace(place, wanted=rivals)):
        yield task, f"update to release {revision}"


def _is_awaited(survey: Survey, keeper: Task, task: Task) -> bool:
    """Whether *task* is starting on a better node than that of *keeper*."""
    if task.cause is not Cause.REBALANCE or survey.is_proven(task):
        return False
    age = survey.now - task.created_at
    if task.node is None:
        return age < PLACED_MS
    return age < ARRIVE_MS and survey.crowd(task) < survey.crowd(keeper)


def _surplus_of_unready(survey: Survey, place: Place) -> Iterator[tuple[Task, str]]:
    """If no task has been ready for long enough, keep one of each revision: one that is ready, then
    the best, then the oldest. Older tasks without a node stop once there is one of the newest
    revision."""
    service = place.service
    if not survey.is_held(service):
        outdated = _outdated(survey, place)
        yield from ((task, f"update to release {service.revision}") for task in outdated)
    yield from _copies_of_unready(survey, place, place.wanted)


def _copies_of_unready(
    survey: Survey, place: Place, tasks: Sequence[Task]
) -> Iterator[tuple[Task, str]]:
    tried = [task for task in tasks if has_had_its_time(survey, task)]
    for revision in dict.fromkeys(task.revision for task in tried):
        equals = [task for task in tried if task.revision == revision]
        best = max(equals, key=lambda t: (survey.is_proven(t), rank_of(survey, place, t), -t.id))
        yield from (
            (each, "another copy of the replica is no worse") for each in equals if each != best
        )


def _outdated(survey: Survey, place: Place) -> Iterator[Task]:
    """Tasks of older revisions without a node, created before the release or in the way of the
    service that they join; and overtaken ones."""
    service, stays = place.service, survey.retained_revision(place.service) is not None
    has_newest = place.count(service.revision)
    late = [*overtaken(survey, place), *keeping_leaders_down(survey, place)]
    late += in_the_way(survey, place)
    for task in place.wanted:
        is_waiting = has_newest and task.node is None and task.revision != service.revision
        if task in late or (is_waiting and (is_older(place, task) or not stays)):
            yield task


def overtaken_by_update(survey: Survey, place: Place) -> Iterator[Task]:
    """The placed tasks that a task of the newest revision will overtake. They are stopped before it
    is created: one that ran a moment later would stay, and keep its unnamed volumes from it."""
    service = place.service
    if survey.has_both(service) or stops_first(survey.state, place):
        return
    for task in place.wanted:
        is_starting = task.node is not None and task.state < TaskState.RUNNING
        is_first = is_starting and task.created_at < service.since and is_first_start(survey, task)
        if is_first and not is_joined(survey, task) and not stays_behind(survey, task):
            yield task


def _keeper(survey: Survey, place: Place) -> Task | None:
    """The task that stays: of the ready ones that with the highest rank, then any but a canary
    of a failed release, then with the fewest others of its service nearby, then the one that has
    been ready for longest."""
    serving = [task for task in place.wanted if may_replace(survey, task)]
    if not serving:
        return None
    best = max(rank_of(survey, place, task) for task in serving)
    equals = [task for task in serving if rank_of(survey, place, task) == best]
    if len(equals) == 1:
        return equals[0]
    service = place.service
    if is_in_steps(service) and survey.status_for(service) is ReleaseStatus.FAILED:
        equals = [task for task in equals if task.revision != service.revision] or equals
    return min(equals, key=lambda each: (survey.crowd(each), each.ready_since or 0, each.id))


def may_replace(survey: Survey, task: Task) -> bool:
    """Whether the task is proven, and its revision has lasted for a while anywhere. Many programs
    answer at first, and end when they do not find their database."""
    service = survey.state.services.get(task.replica.owner)
    if service is None or not survey.is_proven(task):
        return False
    key = (service.key, task.revision)
    if key not in survey.lasted:
        since = survey.now - min(PROVE_MS, service.spec.update.monitor_ms)
        survey.lasted[key] = any(
            one.revision == task.revision and one.ready and (one.ready_since or 0) <= since
            for replica in survey.state.replicas_in(service.key)
            for one in survey.state.tasks_in(replica.key)
        )
    return survey.lasted[key]


def rank_of(survey: Survey, place: Place, task: Task) -> Rank:
    """Prefers the newest revision (none if its release is held, an older one to a failed
    canary) and any to a withdrawn one (if a good one can return), then the node with the
    data of the replica or of those that join it, then tasks whose joined containers stay and are of
    the right replicas, then those that may stay on their node."""
    service, is_newest = place.service, task.revision == place.service.revision
    is_rejected = has_failed_canary(service, survey.status_for(service))
    is_preferred = not is_newest if is_rejected else is_newest or survey.is_held(service)
    is_home = task.node is None or _data_home(survey, task) in {None, task.node}
    is_out = is_withdrawn(survey.state, service, task)
    version = -1 if is_out and survey.retained_revision(service) else int(is_preferred)
    is_paired = not colocation.joins_other_replica(survey.state, task)
    return version, is_home, follows(survey, task), is_paired, not survey.is_leaving(task)


def _data_home(survey: Survey, task: Task) -> NodeName | None:
    """The node that the task should be on because of data. A sidecar without data goes by the task
    that it has joined: otherwise each copy that follows that one would be surplus at once."""
    tasks = survey.state.tasks
    joined = next((tasks[each] for each in task.beside if each in tasks), None)
    if joined is None:
        return survey.data_home(task.replica) or survey.folder_of_sidecars(task.replica)
    return data_home(survey.state, task.replica) or _data_home(survey, joined)


def follows(survey: Survey, task: Task) -> bool:
    """Whether all containers that the task joins will stay. An older task that joins none may have
    been placed before its service had to share a node: then it must be on the right one."""
    if task.beside or task.node is None:
        return all(_stays(survey, other) for other in task.beside)
    return all(
        _is_at(survey, leader, task.node) for leader in colocation.leaders_of(survey.state, task)
    )


def _is_at(survey: Survey, leader: ReplicaKey, node: NodeName) -> bool:
    """Whether a task of *leader* stays on the node, or none runs anywhere."""
    wanted = [task for task in survey.state.tasks_in(leader) if task.wanted]
    return not wanted or any(task.node == node and _stays(survey, task.id) for task in wanted)


def _stays(survey: Survey, leader: TaskId) -> bool:
    """Whether a joined task stays. If a release reverses who joins whom, the answer can depend on
    itself; the task counts as staying there."""
    if leader not in survey.joined_stays:
        survey.joined_stays[leader] = True
        survey.joined_stays[leader] = _is_kept(survey, leader)
    return survey.joined_stays[leader]


def _is_kept(survey: Survey, leader: TaskId) -> bool:
    task = survey.state.tasks.get(leader)
    if task is None or task.desired is not Desired.RUN:
        return False
    service = survey.state.services.get(task.replica.owner)
    found = None if service is None else place_of(survey.state, service, task.replica)
    if found is None:
        return False
    if not task.wanted:
        return not found.wanted and has_succeeded(task)
    going = surplus_tasks(survey, found) if len(found.wanted) > 1 else ()
    return all(task.id != other.id for other, _ in going)


def is_joined(survey: Survey, task: Task) -> bool:
    """Whether a wanted task has joined this one's container. One that still waits for a node joins
    the successor."""
    state = survey.state
    if not state.ties:
        return False
    return any(
        other.wanted and other.node is not None and task.id in other.beside
        for key in colocation.followers(state, task.replica)
        for other in state.tasks_in(key)
    )


_GOOD_OR_REPLACED: Final = frozenset({ReleaseStatus.DONE, ReleaseStatus.SUPERSEDED})


def _why(survey: Survey, task: Task, keeper: Task) -> str:
    if task.revision < keeper.revision:
        return f"update to release {keeper.revision}"
    if task.revision > keeper.revision:
        release = survey.state.releases.get(task.replica.owner.owner, {}).get(task.revision)
        is_replaced = release is not None and release.status in _GOOD_OR_REPLACED
        return f"release {task.revision} {'was replaced' if is_replaced else 'has failed'}"
    if survey.is_leaving(task):
        return f"moved off {task.node}"
    if keeper.cause is Cause.REBALANCE and task.id < keeper.id:
        return f"moved to {keeper.node}"
    return "another copy of the replica serves"
