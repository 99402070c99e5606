"""Keeps a replica that stops first and grows from room that others need for their next task."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from controlplane.reconcilers.replica_tasks import Place, is_over
from controlplane.reconcilers.survey import Survey
from controlplane.state.tables import Task
from orb.ids import NodeName
from orb.lifecycle import Desired
from orb.resources import Resources


def grows(survey: Survey, place: Place, revision: int) -> bool:
    """Whether a task of *revision* reserves more than the one that runs or waits now."""
    new = survey.state.specs[place.service.key, revision].reservations
    old = [survey.state.spec_of(task).reservations for task in place.wanted]
    return bool(old) and not any(map(new.fits, old))


def one_per_node(survey: Survey, places: Iterable[Place]) -> Iterator[Place]:
    """The replicas to update in this pass. Of those that stop first and grow, each has counted on
    the same free room: the next pass checks the others again."""
    used: dict[NodeName, None] = {}
    for place in places:
        if place.service.stops_first and grows(survey, place, place.service.revision):
            nodes = {task.node: None for task in place.wanted if task.node}
            if not nodes and (last := _last_placed(survey, place)) is not None and last.node:
                nodes = {last.node: None}
            if not used.keys().isdisjoint(nodes):
                continue
            used.update(nodes)
        yield place


def between_tasks(survey: Survey, node: NodeName) -> Sequence[Place]:
    """The replicas whose last task was on the node, and whose next one has no node yet."""
    if not survey.between_tasks:
        survey.between_tasks.update((name, []) for name in survey.state.nodes)
        for place in chain.from_iterable(survey.kept.values()):
            last = _last_placed(survey, place)
            if last is not None and not last.wanted and last.node in survey.between_tasks:
                is_placed = any(task.node for task in place.wanted)
                if not is_placed and (place.wanted or not is_over(place, survey.now)):
                    survey.between_tasks[last.node].append(place)
    return survey.between_tasks[node]


def next_needs(survey: Survey, place: Place, free: Resources) -> Resources:
    """What the next task of such a replica takes of *free*: after a failure, as much as the last
    one, unless another one waits and fits. Nothing if none fits."""
    state, last = survey.state, _last_placed(survey, place)
    specs = [state.spec_of(task) for task in reversed(place.wanted)]
    if last is not None and last.desired is Desired.RUN:
        specs.append(state.spec_of(last))
    each = (spec.reservations for spec in specs or [place.service.spec.task])
    return next((needs for needs in each if needs.fits(free)), Resources())


def _last_placed(survey: Survey, place: Place) -> Task | None:
    tasks = survey.state.tasks_in(place.replica.key)
    return next((task for task in reversed(tasks) if task.node), None)
