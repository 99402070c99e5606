"""Updates services to a new revision: replaces a limited number of old tasks at a time."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice

from controlplane.reconcilers.allowed_failures import ends_release
from controlplane.reconcilers.avoided_nodes import nodes_to_avoid
from controlplane.reconcilers.braked import cannot_stop, is_braked, keeps_its_turn
from controlplane.reconcilers.delay_reasons import may_end
from controlplane.reconcilers.drain import after_moves, beside_moves, together_beside_moves
from controlplane.reconcilers.failing import (
    gets_another_try,
    has_done_its_work,
    has_failed_with_newest,
)
from controlplane.reconcilers.first_data import without_early_sidecars
from controlplane.reconcilers.fitting import (
    finds_data,
    finds_node,
    fitting_together,
    prevents_return,
    why_it_fits_nowhere,
)
from controlplane.reconcilers.growing import one_per_node
from controlplane.reconcilers.heirs import in_their_own_way, stopping_for_heirs
from controlplane.reconcilers.moving_sidecars import holds_only_left
from controlplane.reconcilers.named_data import why_data_is_away
from controlplane.reconcilers.never_ready import never_ready
from controlplane.reconcilers.new_sharers import without_unfit_sharers
from controlplane.reconcilers.replica_tasks import (
    Place,
    came_since,
    failures_of,
    is_between_runs,
    is_over,
    next_try_at,
    replacements,
    stopped,
)
from controlplane.reconcilers.replicas import exchanges_replicas
from controlplane.reconcilers.returning import returns_to
from controlplane.reconcilers.silent_nodes import informed_at
from controlplane.reconcilers.steps import size, wanted_new, watched_since
from controlplane.reconcilers.stuck_sidecars import without_held
from controlplane.reconcilers.surplus_tasks import is_joined, may_replace, overtaken_by_update
from controlplane.reconcilers.survey import Survey
from controlplane.reconcilers.unready_leaders import directed, waits_for_renamed, waits_for_retry
from controlplane.reconcilers.update_order import in_turn
from controlplane.reconcilers.withdrawn import to_replace
from controlplane.state.bound_paths import own_node, will_return
from controlplane.state.colocation import leaders_of
from controlplane.state.commands import CreateTasks, StopTasks
from controlplane.state.former_revisions import (
    PAUSES_SERVICES_RULES,
    PROVEN_FIRST_RULES,
    has_been_good,
    is_outgoing,
)
from controlplane.state.homes import is_spare_without_node
from controlplane.state.records import Cause
from controlplane.state.shares import is_in_steps
from controlplane.state.tables import Service
from orb.ids import Millis, TaskId
from orb.spec import FailureAction


def rollout(survey: Survey) -> Iterator[CreateTasks | StopTasks]:
    """Replace tasks of old revisions, unless the release has failed or waits for dependencies."""
    late = tuple(task.id for task in never_ready(survey))
    if late:
        reason = "it never became ready: the old version returns"
        is_marked = survey.state.rules >= PAUSES_SERVICES_RULES
        yield StopTasks(tasks=late, reason=reason, never_ready=is_marked)
    yield from _left_by_completed(survey)
    yield from in_their_own_way(survey)
    chosen = without_early_sidecars(survey, without_held(survey, list(_chosen(survey))))
    chosen = without_unfit_sharers(survey, chosen)
    yield from _overtaken(survey, chosen)
    withdrawn = list(one_per_node(survey, _withdrawn(survey, chosen)))
    chosen += (place for place in withdrawn if not place.stays_at)
    updates = replacements(
        survey.state,
        Cause.UPDATE,
        ((place, f"update to release {place.service.revision}") for place in chosen),
        names_successor=survey.state.rules >= PROVEN_FIRST_RULES,
        avoid=lambda place: nodes_to_avoid(survey, place) if place.replica.lacks else (),
    )
    yield from directed(survey, updates)
    back = ((one, f"back to release {one.stays_at}") for one in withdrawn if one.stays_at)
    yield from directed(survey, replacements(survey.state, Cause.UPDATE, back))


def _overtaken(survey: Survey, chosen: Sequence[Place]) -> Iterator[StopTasks]:
    stops: dict[tuple[str, int], list[TaskId]] = {}
    for place in chosen:
        for task in overtaken_by_update(survey, place):
            stops.setdefault((f"update to release {place.service.revision}", 0), []).append(task.id)
    yield from stopped(stops)


def _withdrawn(survey: Survey, chosen: Sequence[Place]) -> Iterator[Place]:
    """The replicas that leave a withdrawn canary now. A step takes its own first."""
    busy = {place.service.key for place in chosen}
    for key, places in survey.kept.items():
        service = survey.state.services[key]
        if not service.rollout.withdrawn or key in busy:
            continue
        if not service.stops_first or survey.now >= _pause_until(survey, service):
            for place in to_replace(survey, service, places):
                if not (is_braked(survey, place) or cannot_stop(survey, place)):
                    yield place


def _chosen(survey: Survey) -> Iterator[Place]:
    stuck: list[Place] = []
    # One that waits for its node uses up its turn, so that those that answer keep serving.
    due = (place for place in _due(survey, stuck) if not keeps_its_turn(survey, place))
    yield from beside_moves(survey, one_per_node(survey, after_moves(survey, due)))
    group = fitting_together(survey, stuck)
    yield from together_beside_moves(survey, group) if group else stopping_for_heirs(survey, stuck)


def _due(survey: Survey, stuck: list[Place]) -> Iterator[Place]:
    """The replicas whose turn it is; adds those to *stuck* whose new task would not fit."""
    for key, places in survey.kept.items():
        service = survey.state.services[key]
        if service.opened != service.revision or survey.is_held(service):
            continue
        if _stays_as_it_is(survey, service, places):
            continue
        old = [place for place in places if place.wanted and not place.count(service.revision)]
        ready = [place for place in old if _may_try(survey, place)]
        due = [place for place in ready if keeps_its_turn(survey, place) or _fits(survey, place)]
        yield from _with_turn(survey, service, places, due)
        if len(due) < len(ready) and _room(survey, places, service):
            stuck += (one for one in ready if one not in due and not why_data_is_away(survey, one))


def _with_turn(
    survey: Survey, service: Service, places: Sequence[Place], due: Sequence[Place]
) -> Iterator[Place]:
    """The *due* replicas that have a turn or need none."""
    is_slowed = not is_in_steps(service) and any(is_braked(survey, one) for one in places)
    fresh: list[Place] = []
    again: list[Place] = []
    for place in due:
        is_down = is_slowed and all(task.served_since is None for task in place.wanted)
        if _serves_again(survey, place):
            again.append(place)
        elif is_down or _has_begun(survey, place) or _waits_in_vain(survey, place):
            yield place
        else:
            fresh.append(place)
    if again:
        others = [place for place in places if not _serves_again(survey, place)]
        yield from _first(survey, again, others, _turns(survey, others, service, len(again)))
    if fresh:
        yield from _first(survey, fresh, places, _room(survey, places, service))


def _first(
    survey: Survey, waiting: Sequence[Place], places: Sequence[Place], room: int
) -> Iterator[Place]:
    """The *waiting* replicas that get a turn, if the updates of *places* leave so much *room*."""
    if room:
        return islice(in_turn(survey, waiting[0].service, waiting), room)
    return islice(_on_awaited_copies(survey, places, waiting), 1)


def _on_awaited_copies(
    survey: Survey, places: Sequence[Place], fresh: Sequence[Place]
) -> Iterator[Place]:
    """The *fresh* replicas that must leave the copy of a folder for which another one waits. That
    one has the turn, and would keep it for ever."""
    if not any(place.replica.returns_to for place in fresh):
        return
    state = survey.state
    held_up = [place for place in places if _is_updating(survey, place)]
    if all(task.node is None for place in held_up for task in place.wanted):
        awaited = {own_node(state, one.replica.key, one.service.spec.task) for one in held_up}
        for place in fresh:
            if any(t.node and t.node in awaited and will_return(state, t) for t in place.wanted):
                yield place


def _waits_in_vain(survey: Survey, place: Place) -> bool:
    """Whether the old task finds no node, but a new one would: its update costs no running task.
    In steps only if it can never run, because it joins a service that was removed."""
    if not survey.lacks_node(place):
        return False
    if is_in_steps(place.service):
        leaders = leaders_of(survey.state, place.wanted[-1])
        return any(each.owner not in survey.state.services for each in leaders)
    return finds_node(survey, place)


def _stays_as_it_is(survey: Survey, service: Service, places: Sequence[Place]) -> bool:
    """Whether a release removes the service and its newest revision has never worked: its old tasks
    serve until then."""
    if not is_outgoing(survey.state, service.key):
        return False
    newest = (
        task for place in places for task in place.wanted if task.revision == service.revision
    )
    works = any(task.ready for task in newest)
    return not works and not has_been_good(survey.state, service.key, service.spec)


def _left_by_completed(survey: Survey) -> Iterator[StopTasks]:
    """Stop old tasks whose replica has completed with the newest revision. Old tasks that end by
    themselves may finish, until the deadline of the release."""
    stops: dict[tuple[str, int], list[TaskId]] = {}
    for key, places in survey.kept.items():
        service = survey.state.services[key]
        if survey.has_both(service) or service.opened != service.revision:
            continue
        for place in places:
            is_outlived = has_done_its_work(survey, place) and not may_end(survey, place)
            if place.wanted and is_outlived and not _would_return(survey, place):
                successor = service.revision if survey.state.rules >= PROVEN_FIRST_RULES else 0
                reason = f"update to release {service.revision}"
                old = [task.id for task in place.wanted if task.revision != service.revision]
                stops.setdefault((reason, successor), []).extend(old)
    yield from stopped({key: tasks for key, tasks in stops.items() if tasks})


def _would_return(survey: Survey, place: Place) -> bool:
    """Whether a failed release would give the replica another old task at once."""
    stays, status = survey.retained_revision(place.service), survey.status_for(place.service)
    if stays is None or not survey.is_held(place.service):
        return False
    return returns_to(survey.state, replace(place, wanted=()), stays, status, survey.now)


def _may_try(survey: Survey, place: Place) -> bool:
    """Whether the node takes tasks, the back-off is over, and a sidecar may leave its service."""
    if waits_for_renamed(survey, place) or waits_for_retry(survey, place):
        return False
    if not survey.may_start(place.service, place.replica) or survey.now < next_try_at(place):
        return False
    is_at_its_end = _has_begun(survey, place) and is_over(place, survey.now)
    return not is_at_its_end or gets_another_try(survey, place)


def _fits(survey: Survey, place: Place) -> bool:
    """Whether the new task would find a node; if no running task must stop first, whether it would
    find its data, and would not keep the replica down."""
    if not place.service.stops_first:
        return True
    if all(task.node is None for task in place.wanted):
        return finds_data(survey, place) and not prevents_return(survey, place)
    why = why_it_fits_nowhere(survey, place, place.service.revision)
    return not (why or why_data_is_away(survey, place))


def _room(survey: Survey, places: Sequence[Place], service: Service) -> int:
    """How many more replicas may start to update now."""
    room = len(places)
    if is_in_steps(service):
        fresh = sum(_is_still_old(survey, place) for place in places)
        fresh += _between_crashes(survey, places, service)
        lacking = 0 if service.spec.is_global else sum(map(survey.lacks_node, places))
        if lacking >= service.spec.replicas > 0:
            fresh = 1  # none has a node: `size` then counts one of them
        room = wanted_new(survey, service) - (size(survey, service) - fresh)
    return _turns(survey, places, service, room)


def _turns(survey: Survey, places: Sequence[Place], service: Service, room: int) -> int:
    """How many of *room* further replicas may update beside those of *places* that do."""
    update = service.spec.update
    if survey.now < _pause_until(survey, service) or ends_release(survey, service):
        return 0
    if service.stops_first and not service.is_stateful and exchanges_replicas(survey, service):
        return 0  # the new replicas use up the turn once they exist, so that an old one serves
    starts_as_a_whole = is_in_steps(service) and not service.stops_first
    if update.parallelism and not starts_as_a_whole:
        free = update.parallelism - _updates_in_progress(survey, places, service)
        room = min(room, 1 if free <= 0 and _may_go_on(survey, places, service) else free)
    return max(0, room)


def _may_go_on(survey: Survey, places: Sequence[Place], service: Service) -> bool:
    """Whether one more replica may stop because only replicas without a node hold up the rollout.
    Another one must serve meanwhile; and a database could lose its majority, unless autoscaling
    can do without them anyway."""
    if not service.stops_first:
        return False
    held_up = [place for place in places if _is_updating(survey, place)]
    are_spare = (is_spare_without_node(survey.state, place.replica.key) for place in held_up)
    if service.is_stateful and not all(are_spare):
        return False
    if not all(map(survey.lacks_node, held_up)):
        return False
    replicas = survey.state.replicas_in(service.key)
    ready = sum(any(map(survey.is_proven, survey.state.tasks_in(one.key))) for one in replicas)
    return ready > 1


def _is_still_old(survey: Survey, place: Place) -> bool:
    return (
        bool(place.wanted)
        and not place.count(place.service.revision)
        and not _has_begun(survey, place)
        and not survey.lacks_node(place)
    )


def _between_crashes(survey: Survey, places: Sequence[Place], service: Service) -> int:
    """How many replicas wait for another old task. If they counted as updated, the repair of a
    version that keeps crashing could never begin. 0 if a step could stop a task that works."""
    old = (task for one in places for task in one.wanted if task.revision != service.revision)
    monitor = service.spec.update.monitor_ms
    works = any(task.ready_since and survey.now - task.ready_since >= monitor for task in old)
    if service.stops_first and (works or service.is_stateful):
        return 0
    down = (one for one in places if not (one.wanted or one.stopping or _has_begun(survey, one)))
    parts = (p for one in down if survey.may_start(service, one.replica) for p in survey.parts(one))
    return sum(bool(part.stays_at) and failures_of(part) > 1 for part in parts)


def _updates_in_progress(survey: Survey, places: Sequence[Place], service: Service) -> int:
    """The replicas in the middle of their update; not those without which the release continues."""
    between = [place for place in places if _is_updating(survey, place)]
    release = survey.release_of(service)
    update = service.spec.update
    if release is None or not (
        update.max_failure_ratio or update.failure_action is FailureAction.CONTINUE
    ):
        return len(between)
    return sum(not has_failed_with_newest(survey, release, place) for place in between)


def _is_updating(survey: Survey, place: Place) -> bool:
    """Whether the replica is in the middle of its update: its new task is not proven, or its old
    one must stay until others have left its container."""
    if not survey.may_start(place.service, place.replica):
        return False
    if survey.lacks_node(place) and not place.service.stops_first:
        return False
    if not place.wanted:
        if is_between_runs(place) or any(map(_blocks_no_others, survey.parts(place))):
            return False
        return not is_over(place, survey.now) or gets_another_try(survey, place)
    new = [task for task in place.wanted if task.revision == place.service.revision]
    if not new:
        return _has_begun(survey, place) and not has_done_its_work(survey, place)
    if not any(may_replace(survey, task) for task in new):
        return True
    if survey.has_both(place.service):
        return False  # the old task stays anyway
    old = (task for task in place.wanted if task.revision != place.service.revision)
    return any(is_joined(survey, task) and not holds_only_left(survey, task) for task in old)


def _blocks_no_others(part: Place) -> bool:
    """Whether the update of others need not wait for a replica that returns to its old revision:
    new tasks start next to old ones, or the replica fails repeatedly."""
    return bool(part.stays_at) and (not part.service.stops_first or failures_of(part) > 1)


def _has_begun(survey: Survey, place: Place) -> bool:
    """Whether a task of the new revision has already failed here while the old one runs. The
    replica counts as being updated, and tries again."""
    last, service = place.last, place.service
    if last is None or last.revision != service.revision:
        return False
    return came_since(service, last, survey.now)  # else it is from an earlier use of that revision


def _serves_again(survey: Survey, place: Place) -> bool:
    """Whether an old task that must stop first has returned after the new one failed, as in a
    pause. Such replicas go before the others, but there may be more of them than `parallelism`."""
    is_old = not place.count(place.service.revision) and any(task.ready for task in place.wanted)
    return is_old and place.service.stops_first and _has_begun(survey, place)


def _pause_until(survey: Survey, service: Service) -> Millis:
    """When the delay after the newest updated replica is over."""
    delay = service.spec.update.delay_ms
    if not delay:
        return Millis(0)
    ready = watched_since(survey, service)
    return max(Millis(ready + delay), informed_at(survey, delay)) if ready else Millis(0)
