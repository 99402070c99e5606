"""Keeps a replica that stops first and grows from room that others need for their next task."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from controlplane.reconcilers.named_data import next_home, own_data_elsewhere
from controlplane.reconcilers.replica_tasks import Place, is_over, place_of
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import last_served
from controlplane.scheduler.own_data import is_spared
from controlplane.state import colocation
from controlplane.state.cordons import is_cordoned
from controlplane.state.former_revisions import is_off, is_outgoing
from controlplane.state.indexes import spec_key
from controlplane.state.last_tasks import gets_no_next_task, last_placed, runs_once
from controlplane.state.tables import Node, Service, Task
from orb.ids import NodeName, ReplicaKey
from orb.lifecycle import Desired
from orb.resources import Resources


def grows(survey: Survey, place: Place, revision: int) -> bool:
    """Whether a task of *revision* reserves more than the one that runs or waits now."""
    new = survey.state.specs[place.service.key, revision].reservations
    old = [survey.state.spec_of(task).reservations for task in place.wanted]
    return bool(old) and not any(map(new.fits, old))


def one_per_node(survey: Survey, places: Iterable[Place]) -> Iterator[Place]:
    """The replicas to update in this pass. Of those that stop first and grow or move, each has
    counted on the same free room: the next pass checks the others again."""
    used: dict[NodeName, None] = {}
    for place in places:
        nodes = _where_it_needs_more(survey, place) if place.service.stops_first else []
        if used.keys().isdisjoint(nodes):
            used.update(dict.fromkeys(nodes))
            yield place


def _where_it_needs_more(survey: Survey, place: Place) -> list[NodeName]:
    """The node with data to which its update moves it; else its own, if it grows."""
    nodes = [task.node for task in place.wanted if task.node]
    home = next_home(survey, place) or own_data_elsewhere(survey, place)
    if home is not None and home not in nodes:
        return [home]
    if not grows(survey, place, place.service.revision):
        return []
    last = None if nodes else last_placed(survey.state, place.replica.key)
    return [last.node] if last is not None and last.node else nodes


def between_tasks(survey: Survey, node: NodeName) -> Sequence[Place]:
    """The replicas whose last task was on the node, or that a named volume leads there, and whose
    next task has no node yet."""
    if not survey.between_tasks:
        survey.between_tasks.update((name, []) for name in survey.state.nodes)
        for place in chain.from_iterable(survey.kept.values()):
            last = last_placed(survey.state, place.replica.key)
            if last is not None and not last.wanted and last.node in survey.between_tasks:
                is_placed = any(task.node for task in place.wanted)
                if not is_placed and (place.wanted or not is_over(place, survey.now)):
                    survey.between_tasks[last.node].append(place)
                    home = place.replica.home or next_home(survey, place)
                    if home != last.node and home in survey.between_tasks:
                        survey.between_tasks[home].append(place)
    return survey.between_tasks[node]


def bound_to(survey: Survey, node: NodeName) -> Sequence[Place]:
    """Those of them whose data is on the node."""
    between = between_tasks(survey, node)
    return [one for one in between if (one.replica.home or next_home(survey, one)) == node]


def joiners_between_tasks(survey: Survey, place: Place) -> Iterator[Task]:
    """The last task of each replica that has served in the container of this one, directly or
    not, and will return there."""
    state, key = survey.state, place.replica.key
    if key.owner.owner not in state.ties:
        return
    nodes = {task.node for task in place.wanted if task.node in state.nodes}
    for each in colocation.all_followers(state, [key]):
        service, served = state.services[each.owner], last_served(state, each)
        other = None if served is None else place_of(state, service, each)
        if served is None or other is None or any(task.node for task in other.wanted):
            continue
        last = last_placed(survey.state, other.replica.key)
        was_here = last is not None and last.node in nodes and survey.keeps(service, other.replica)
        if was_here and not gets_no_next_task(state, service, each):
            yield served


def missing_globals(survey: Survey, node: NodeName) -> Iterator[Service]:
    """The global services that are to run on the node and have no task there, as after a drain."""
    state = survey.state
    for service in survey.global_services:
        if runs_once(service.spec) or is_outgoing(state, service.key):
            continue
        is_there = any(t.wanted and t.replica.owner == service.key for t in state.tasks_at(node))
        suits = survey.belongs_on(service, node)
        if suits and not is_there and not _has_ended(survey, service, node):
            yield service


def claims(
    survey: Survey, node: Node, key: ReplicaKey, free: Resources, others: Iterable[Place]
) -> Resources:
    """What the next tasks of the *others* and of global services take of *free* on the node. Those
    of a lower priority do not count, nor those that would not fit anyway."""
    state = survey.state
    each = [
        (other.service.key, _next_needs(survey, other, node.name, free))
        for other in others
        if other.replica.key != key
    ]
    counted = {key.owner: None, **dict(each)}
    for service in () if is_cordoned(node) else missing_globals(survey, node.name):
        revision = survey.retained_revision(service) or service.opened
        if revision and service.key not in counted:
            needs = state.specs[service.key, revision].reservations
            each += [(service.key, needs)] if needs.fits(free) else []
    mine = colocation.priority(state, key.owner)
    rivals = (
        needs
        for owner, needs in each
        if colocation.priority(state, owner) >= mine or is_spared(state, owner, key.owner)
    )
    return sum(rivals, Resources())


def _has_ended(survey: Survey, service: Service, node: NodeName) -> bool:
    """Whether the replica of a global service on the node gets no further task."""
    there = (each for each in survey.unsettled.get(service.key, ()) if each.replica.home == node)
    return any(not place.wanted and is_over(place, survey.now) for place in there)


def _next_needs(survey: Survey, place: Place, node: NodeName, free: Resources) -> Resources:
    """What the next task of a replica between tasks takes of *free*: after a failure, as much as
    the last one, unless another one waits and fits. Nothing if none fits, or may use the node."""
    state, last = survey.state, last_placed(survey.state, place.replica.key)
    if last is not None and place.replica.home not in {None, node} and _is_handed_on(survey, last):
        return Resources()
    specs = [state.spec_of(task) for task in reversed(place.wanted)]
    if last is not None and last.desired is Desired.RUN:
        specs.append(state.spec_of(last))
    elif last is not None and not specs:
        specs = [place.service.spec.task, state.spec_of(last)]  # after a drain, that may return
    elif last is not None and last.successor:
        specs.append(state.spec_of(last))  # it returns if the new version finds no node
    each = (spec.reservations for spec in specs if survey.suitability.suits(spec.placement, node))
    return next((needs for needs in each if needs.fits(free)), Resources())


def _is_handed_on(survey: Survey, task: Task) -> bool:
    """Whether another service has got data of an old task, so that its version cannot return."""
    service, moves = survey.state.services[task.replica.owner], survey.data_moves
    left = survey.left_data(service, task.revision)
    for other in survey.data_users(service.key.owner, left):
        held = left & moves.data(other.key, other.revision)
        has_it = other.opened == other.revision and not is_off(other.spec)
        if has_it and held != moves.shared_since(other, spec_key(task), held):
            return True
    return False
