"""Checks whether a new task would find a node, before the old task of the replica is stopped."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from controlplane.reconcilers.replica_tasks import Place, needs_no_more
from controlplane.reconcilers.successor import Planned, Successor, host_ports, tasks_of
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import has_served
from controlplane.state.tables import Node, State, Task
from orb.ids import ReplicaKey
from orb.lifecycle import ReleaseStatus
from orb.resources import Resources
from orb.spec import TaskSpec

TOGETHER_MAX: Final = 8
"""Replicas that stop together because each blocks resources that another one needs."""
FIRSTS_MAX: Final = 10
"""Replicas per pass for which such a group is searched."""


def why_it_fits_nowhere(survey: Survey, place: Place, revision: int) -> str:
    """Why no node could run a task of *revision* after the old one has stopped; empty if one can.

    The resources of the old task count as free, and so do those of stopping tasks and tasks of
    lower priority.
    """
    return Successor(survey, place, revision, tasks_of([place])).objection


def why_no_node_takes(survey: Survey, place: Place) -> str:
    """Why no node could run the next task after the old one has stopped, by the reason of a node
    that takes tasks if there is one; empty if a node could."""
    successor = Successor(survey, place, place.revision, tasks_of([place]))
    if not successor.objection:
        return ""
    node = max(successor.nodes, key=lambda each: each.schedulable, default=None)
    return (node and successor.of_node(node)) or successor.objection


def updates_in_place(survey: Survey, place: Place) -> bool:
    """Whether its own node takes the newest revision. A drained one does if it has the data."""
    successor = Successor(survey, place, place.service.revision, tasks_of([place]))
    node = survey.node_of(place.wanted[-1])
    return node is not None and not successor.of_node(node)


def finds_data(survey: Survey, place: Place) -> bool:
    """Whether one node has the data of all volumes of the newest revision."""
    return not why_it_finds_no_data(survey, place)


def why_it_finds_no_data(survey: Survey, place: Place) -> str:
    """Why no node has the data of all volumes of the newest revision; empty if one has."""
    return Successor(survey, place, place.service.revision, {}).why_data_is_apart


def finds_node(survey: Survey, place: Place) -> bool:
    """Whether a node could run a task of the newest revision. The old one has none, so the answer
    is the same for all replicas of the service that may run on any node."""
    revision = place.service.revision
    successor = Successor(survey, place, revision, tasks_of([place]))
    if successor.only_node is not None:
        return not successor.objection
    key = (place.service.key, revision)
    if key not in survey.finds_node:
        survey.finds_node[key] = not successor.objection
    return survey.finds_node[key]


def fits_after(survey: Survey, place: Place, others: Iterable[Place]) -> bool:
    """Whether a node could run a task of the newest revision once the *others* have stopped too."""
    return not any(objections(survey, [place], others))


def objections(
    survey: Survey, places: Sequence[Place], others: Iterable[Place], *, is_repair: bool = False
) -> Iterator[str]:
    """Why no node could run the newest revision of each place once all these have stopped."""
    going = tasks_of([*places, *others])
    new = (Successor(survey, p, p.service.revision, going, is_repair=is_repair) for p in places)
    return filter(None, (each.objection for each in new))


def prevents_return(survey: Survey, place: Place) -> bool:
    """Whether a replica that has served would get a node for its waiting task, but none for one of
    the newest revision. The node with its data counts although it is away. While a release rolls
    that needs more, so does any node that may return."""
    if not has_served(survey.state, place.replica.key):
        return False
    old = Successor(survey, place, place.wanted[-1].revision, tasks_of([place]), is_patient=True)
    new = replace(old, revision=place.service.revision)
    rolls = survey.status_for(place.service) is ReleaseStatus.ROLLING
    may_return = rolls and not needs_no_more(new.spec, old.spec)
    return (may_return or not old.objection) and bool(new.objection)


def allowed_nodes(survey: Survey, place: Place) -> Iterator[Node]:
    """The only node on which the replica may run, or all nodes."""
    return Successor(survey, place, place.revision, {}).nodes


def would_fit(
    survey: Survey, place: Place, revision: int, node: Node, going: Iterable[Task], *added: Planned
) -> bool:
    """Whether the node would take a task of *revision* if the tasks *going* were not there, but the
    *added* ones. If it is the only allowed node, it counts although it is away."""
    gone = {**tasks_of([place]), **{task.id: None for task in going}}
    then = Successor(survey, place, revision, gone, added, is_patient=True)
    return then.only_node in {None, node.name} and not then.of_node(node)


def takes_all(survey: Survey, members: Sequence[ReplicaKey], node: Node) -> bool:
    """Whether the node suits all of them and has their room and ports: with their newest revisions,
    and with those that they have now, which a release may not replace yet."""
    state = survey.state
    newest = [state.services[each.owner].spec.task for each in members]
    present = [_present_spec(state, each) for each in members]
    free = node.facts.capacity - state.reserved[node.name]
    others = (t for t in state.tasks_at(node.name) if t.wanted and t.replica not in members)
    taken = {port for task in others for port in host_ports(state.spec_of(task))}
    return all(
        all(survey.could_run(spec, node) for spec in specs)
        and all(taken.isdisjoint(host_ports(spec)) for spec in specs)
        and sum((spec.reservations for spec in specs), Resources()).fits(free)
        for specs in (newest, present)
    )


def _present_spec(state: State, key: ReplicaKey) -> TaskSpec:
    """The spec of the replica's newest wanted task; without one, that of its service."""
    wanted = [task for task in state.tasks_in(key) if task.wanted]
    return state.spec_of(wanted[-1]) if wanted else state.services[key.owner].spec.task


def fitting_together(survey: Survey, stuck: Sequence[Place]) -> Sequence[Place]:
    """Replicas of *stuck* that only block each other: their new tasks fit once all of them have
    stopped. Examples are services that exchange ports or nodes."""
    stuck = _without_impossible(survey, stuck)
    for first in stuck[:FIRSTS_MAX]:
        group = [first]
        while len(group) <= TOGETHER_MAX:
            left = _first_without_node(survey, group)
            if left is None:
                return group
            others = [each for each in stuck if each not in group and left.is_held_up_by(each)]
            if not others:
                break
            group.append(next(filter(left.fits_without, others), others[0]))
    return ()


def _without_impossible(survey: Survey, stuck: Sequence[Place]) -> Sequence[Place]:
    """*stuck* without the replicas whose new tasks would not even fit if all the others stopped.
    These keep their old tasks. Empty if fewer than two services are left."""
    while len({place.service.key: None for place in stuck}) > 1:
        going = tasks_of(stuck)
        left = [
            place
            for place in stuck
            if not Successor(survey, place, place.service.revision, going).objection
        ]
        if len(left) == len(stuck):
            return stuck
        stuck = left
    return ()


def _first_without_node(survey: Survey, group: Sequence[Place]) -> Successor | None:
    """The first new task without a node after the whole group has stopped."""
    planned: list[Planned] = []
    going = tasks_of(group)
    for place in group:
        revision = place.service.revision
        successor = Successor(survey, place, revision, going, tuple(planned))
        node = next((each for each in successor.nodes if not successor.of_node(each)), None)
        if node is None:
            return successor
        planned.append(Planned(node.name, place.replica.key, successor.spec))
    return None
