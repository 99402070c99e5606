"""Keeps replicas running that get a new shared volume, if no node would take them together.

The volume has no node yet, so each of them alone would seem to fit on any.
"""

from collections.abc import Iterator, Sequence

from controlplane.reconcilers.named_data import next_home
from controlplane.reconcilers.replica_tasks import Place, is_over, place_of
from controlplane.reconcilers.room_beside_sharers import displaces
from controlplane.reconcilers.successor import Planned, Successor, tasks_of
from controlplane.reconcilers.survey import Survey
from controlplane.scheduler.affinity import has_served
from controlplane.scheduler.amounts import listed
from controlplane.scheduler.data_nodes import counterparts, kept_sidecars
from controlplane.state import bound_paths, colocation, last_uses
from controlplane.state.former_revisions import is_outgoing
from controlplane.state.homes import data_home, tracked_volumes
from controlplane.state.tables import State
from orb.ids import NodeName, ReplicaKey


def without_unfit_sharers(survey: Survey, chosen: Sequence[Place]) -> list[Place]:
    """The replicas that are *chosen* for an update, without those that must keep their tasks."""
    stopping = {one.replica.key: one for one in chosen if one.service.stops_first and _runs(one)}
    seen: set[ReplicaKey] = set()
    held: set[ReplicaKey] = set()
    for key, place in stopping.items():
        if key not in seen and _is_unbound(survey, place):
            keys = [one for one in (key, *colocation.group(survey.state, key)) if one in stopping]
            seen.update(keys)
            if _objection(survey, [stopping[one] for one in keys], stopping):
                held.update(keys)
    return [place for place in chosen if place.replica.key not in held]


def why_sharers_stay(survey: Survey, place: Place) -> str:
    """Why the replica cannot stop along with those that are due with it; empty if it can."""
    if not _runs(place) or not _is_unbound(survey, place):
        return ""
    others = _places(survey.state, counterparts(survey.state, place.replica.key))
    due = [one for one in others if _runs(one) and not one.count(one.service.revision)]
    return _objection(survey, [place, *due], {})


def finds_no_room_with_sharers(survey: Survey, place: Place) -> bool:
    """Whether a replica that has stopped finds no node on which it may create its new volume."""
    return _is_unbound(survey, place) and bool(_objection(survey, [place], {}))


def _runs(place: Place) -> bool:
    return any(task.node for task in place.wanted)


def _is_unbound(survey: Survey, place: Place) -> bool:
    """Whether it shares a volume, and has no data that ties it to a node."""
    state, key, spec = survey.state, place.replica.key, place.service.spec
    if spec.is_global or not colocation.sharing(state, key) or data_home(state, key):
        return False
    own = last_uses.node_of(state, key, spec.task) or bound_paths.own_node(state, key, spec.task)
    return not (own or next_home(survey, place))


def _places(state: State, keys: Sequence[ReplicaKey]) -> Iterator[Place]:
    """Those of the replicas that may get a task of their newest revision."""
    for key in keys:
        service = state.services[key.owner]
        is_due = service.is_open and not is_outgoing(state, key.owner)
        if is_due and (place := place_of(state, service, key)) is not None:
            yield place


def _objection(survey: Survey, places: Sequence[Place], others: dict[ReplicaKey, Place]) -> str:
    """Why no node takes the new tasks of *places* and of their sharers that have stopped already,
    even after the *others* have stopped too; empty if one does."""
    state, key = survey.state, places[0].replica.key
    group = _places(state, colocation.group(state, key))
    down = (one for one in group if not _runs(one) and has_served(state, one.replica.key))
    together = [*places, *(one for one in down if one.wanted or not is_over(one, survey.now))]
    going = tasks_of([*together, *others.values()])
    each = {one.service.key: one for one in together}.values()
    required = _required_nodes(survey, together)
    why = f"other ties lead them to {listed(sorted(required))}"
    for node in (one for one in state.nodes.values() if required <= {one.name}):
        new = [Planned(node.name, one.replica.key, one.service.spec.task) for one in together]
        for place in each:
            beside = tuple(one for one in new if one.replica != place.replica.key)
            successor = Successor(survey, place, place.service.revision, going, beside)
            why = successor.of_node(node)
            if not why and required and displaces(successor, together, node):
                why = f"{node.name} has too little room left"
            if why:
                break
        else:
            return ""
    names = listed(sorted({one.service for one in (key, *colocation.sharing(state, key))}))
    return (
        f"{names} must be on one node for their new volume, and find no place together, so the old"
        f" {key.name} stays: {why}; make a place for all of them on one node, or use a volume that"
        " all nodes reach, such as NFS, or a volume for each"
    )


def _required_nodes(survey: Survey, together: Sequence[Place]) -> set[NodeName]:
    """Where the scheduler puts each of them: a sidecar beside the container that it joins, others
    beside a sharer that keeps its task or with the data of their group. Empty if any node will do.
    """
    state, keys = survey.state, {place.replica.key for place in together}
    nodes: set[NodeName | None] = set()
    for key in keys:
        leaders = colocation.leaders(state, key)
        others = (one for one in leaders or colocation.sharing(state, key) if one not in keys)
        tasks = (task for one in others for task in reversed(state.tasks_in(one)))
        placed = [task for task in tasks if task.node and (task.wanted or leaders)]
        beside = max(placed, key=lambda task: task.wanted).node if placed else None
        home = data_home(state, key) or _home_of_sharer(state, key)
        nodes.add(home or beside or survey.data_home(key))
        nodes.update(data_home(state, one) for one in kept_sidecars(state, key))
    return {node for node in nodes if node is not None}


def _home_of_sharer(state: State, key: ReplicaKey) -> NodeName | None:
    """The home that the replica gets with its next task: the first rules give it none with the
    release. None if a volume is only on other nodes, because those rules keep a home whichever
    volumes it is for."""
    home = colocation.shared_home(state, key)
    for volume in tracked_volumes(key.owner, state.services[key.owner].spec.task) if home else ():
        nodes = [node.name for node in state.nodes.values() if volume in node.facts.volumes]
        if nodes and home not in nodes:
            return None
    return home
