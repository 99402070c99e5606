"""Detects nodes that do not answer (suspect, down, ready again), and brakes when most are silent.

Stateless replicas on a suspect node get a second task elsewhere at once, and so do those that have
ended with their engine. Tasks are lost if their node is down or gone, or never accepted them;
a database is kept while it accepts connections.
"""

from collections.abc import Collection, Iterator
from typing import Final

from controlplane.reconcilers.dependencies import starts_no_tasks
from controlplane.reconcilers.last_attempts import saves_last_attempt, waits_for_engine
from controlplane.reconcilers.replica_tasks import (
    Place,
    creation,
    has_completed,
    is_over,
    merged,
    next_try_at,
    stops_first,
)
from controlplane.reconcilers.surplus_tasks import lasting_parts
from controlplane.reconcilers.survey import Survey
from controlplane.state import colocation, sole_writers
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.commands import COPIES_MAX, CreateTasks, LoseTasks, SetNodeStatus
from controlplane.state.finishing import may_still_finish
from controlplane.state.kept_databases import may_be_kept, stays_with_database, with_joined
from controlplane.state.last_tasks import is_periodic, runs_once
from controlplane.state.lost_work import is_internal_server
from controlplane.state.own_commands import SetBrake
from controlplane.state.records import Cause
from controlplane.state.tables import Node, Service, Task
from controlplane.state.view import View
from orb.ids import Millis, NodeName, TaskId
from orb.lifecycle import Availability, NodeStatus, TaskState
from orb.work import HEARTBEAT_EVERY_MS

SUSPECT_AFTER_MS: Final = Millis(3 * HEARTBEAT_EVERY_MS)
"""Silence after which a node is suspect."""
DOWN_AFTER_MS: Final = Millis(15_000)
"""Silence after which a node is down."""
BRAKE_AFTER_MS: Final = Millis(SUSPECT_AFTER_MS - HEARTBEAT_EVERY_MS)
"""The silence that counts for the brake. Nodes that fail together fall silent up to one heartbeat
apart: when the first is suspect, the last one has been silent for this long."""
RECONNECT_MS: Final = Millis(2_000)
"""The time for agents to find a new leader, before silence counts."""

UNACKNOWLEDGED_AFTER_MS: Final = Millis(10_000)
"""How long a node that answers may leave an assignment unacknowledged."""
UNACKNOWLEDGED_PER_TASK_MS: Final = 5
"""The extra time for each task that waits with it: when thousands start, reports queue."""
RECEIVING_MS_MAX: Final = Millis(300_000)
"""The longest extra time for an assignment that is on its way. Then it is lost, but may start."""

assert BRAKE_AFTER_MS > HEARTBEAT_EVERY_MS  # noqa: S101 - one late heartbeat is no silence

assert DOWN_AFTER_MS > 2 * SUSPECT_AFTER_MS  # noqa: S101 - stand-ins come well before losses


def node_health(survey: Survey) -> Iterator[SetBrake | SetNodeStatus]:
    """Update the status of every node; pause evictions when most fall silent together."""
    doubtful = _doubtful(survey)
    brake = _should_brake(survey, doubtful)
    if brake is not (survey.state.brake_since is not None):
        yield SetBrake(on=brake, reason=_brake_reason(survey, on=brake))
    for node in doubtful:
        verdict = _verdict(survey, node, brake=brake)
        if verdict is not node.status:
            reason = _reason(survey, node, verdict)
            yield SetNodeStatus(node=node.name, old=node.status, new=verdict, reason=reason)


def should_brake(survey: Survey) -> bool:
    """Whether more than half of the nodes that were not down fell silent together. That must also
    hold without the nodes that a drain has emptied: they may have been switched off."""
    return _should_brake(survey, _doubtful(survey))


def _should_brake(survey: Survey, doubtful: list[Node]) -> bool:
    if not _are_most_silent(survey, doubtful):
        return False
    return not (emptied := _emptied(survey)) or _are_most_silent(survey, doubtful, emptied)


def _are_most_silent(
    survey: Survey, doubtful: list[Node], without: Collection[NodeName] = ()
) -> bool:
    """Whether more than half of the other nodes that are not down are silent.

    Once the brake is on, nodes that returned less than DOWN_AFTER_MS ago count too: while a network
    recovers, the first half that answers must not cause the loss of the other half's tasks.
    """
    nodes = survey.state.nodes.values()
    gone = {*without, *(node.name for node in doubtful if node.status is NodeStatus.DOWN)}
    asked = len(nodes) - len(gone)
    silences = [silence_of(survey, node) for node in doubtful if node.name not in gone]
    silent = sum(silence > BRAKE_AFTER_MS for silence in silences)
    if survey.state.brake_since is None:
        return max(silences, default=0) > SUSPECT_AFTER_MS and 2 * silent > asked
    answering = sum(
        node.status is NodeStatus.READY
        and node.name not in gone
        and survey.now - node.status_since >= DOWN_AFTER_MS * survey.view.patience
        and silence_of(survey, node) <= BRAKE_AFTER_MS
        for node in nodes
    )
    return 2 * answering < asked


def _emptied(survey: Survey) -> list[NodeName]:
    """The nodes that are drained and have no tasks left."""
    state = survey.state
    drained = (node for node in state.nodes.values() if node.availability is Availability.DRAINING)
    return [node.name for node in drained if not state.tasks_on_node.get(node.name)]


def _doubtful(survey: Survey) -> list[Node]:
    """The nodes that are not ready or are silent."""
    heard, fresh = survey.view.heard, survey.now - BRAKE_AFTER_MS * survey.view.patience
    return [
        node
        for name, node in survey.state.nodes.items()
        if node.status is not NodeStatus.READY or heard.get(name, 0) < fresh
    ]


def silence_of(survey: Survey, node: Node) -> Millis:
    """The silence of a node that counts for verdicts: time passes more slowly under overload. It
    begins after the last arrival for suspect nodes too, or they would be down before other nodes
    have tried their databases."""
    since_arrival = max(0, survey.now - survey.view.arrived_at)
    return Millis(min(_silent_for(survey, node), since_arrival) // survey.view.patience)


def _silent_for(survey: Survey, node: Node) -> Millis:
    """How long a node has been silent, without time for which this leader is to blame."""
    view = survey.view
    heard = view.heard.get(node.name)
    if heard is None:
        heard = _all_connected_at(view, view.leading_since)
        is_renamed = node.former_names and node.status is NodeStatus.SUSPECT
        if is_renamed and node.status_since <= survey.now:  # it was heard under another name
            heard = max(heard, Millis(node.status_since - SUSPECT_AFTER_MS))
    newest = max(heard, view.leading_since)
    if node.status is NodeStatus.READY:
        newest = max(newest, view.arrived_at)  # its first call may have timed out
    if node.status is NodeStatus.READY and node.status_since <= survey.now:
        newest = max(newest, node.status_since)  # else it is from a leader with another clock
    return Millis(max(0, survey.now - newest))


def _all_connected_at(view: View, since: Millis) -> Millis:
    """When every agent has had its turn at a leader that has listened *since* that time."""
    return max(Millis(since + RECONNECT_MS), view.arrived_at)


def _verdict(survey: Survey, node: Node, *, brake: bool) -> NodeStatus:
    silence = silence_of(survey, node)
    if node.status is NodeStatus.READY:
        return NodeStatus.SUSPECT if silence > SUSPECT_AFTER_MS else NodeStatus.READY
    if _silent_for(survey, node) <= SUSPECT_AFTER_MS and node.name in survey.view.heard:
        return NodeStatus.READY
    if node.status is NodeStatus.SUSPECT and silence > DOWN_AFTER_MS and not brake:
        return NodeStatus.DOWN
    return node.status


def _reason(survey: Survey, node: Node, verdict: NodeStatus) -> str:
    if verdict is NodeStatus.READY:
        return "it answers again"
    return f"nothing heard for {_silent_for(survey, node) / 1000:.0f} s"


def _brake_reason(survey: Survey, *, on: bool) -> str:
    if not on:
        return "at least half of the nodes answer again"
    silent = sum(
        node.status is not NodeStatus.DOWN and silence_of(survey, node) > BRAKE_AFTER_MS
        for node in _doubtful(survey)
    )
    total = len(survey.state.nodes)
    return f"{silent} of {total} nodes became silent together: evictions are paused"


def losses(survey: Survey) -> Iterator[LoseTasks]:
    """Mark tasks as lost if their node is down or gone, or never accepted them."""
    state = survey.state
    for name in list(state.tasks_on_node):
        node = state.nodes.get(name)
        if node is None or node.status is NodeStatus.DOWN:
            why = f"node {name} is {'gone' if node is None else 'down'}"
            kept = () if node is None else {task.id for task in _kept(survey, node)}
            if lost := tuple(task for task in state.tasks_on_node[name] if task not in kept):
                yield LoseTasks(tasks=lost, reason=why)
    yield from _unacknowledged(survey)


def _kept(survey: Survey, node: Node) -> Iterator[Task]:
    """The databases that may still run on a node that is down, with their sidecars. A new leader
    must ask first, and during the brake there may be nobody to ask."""
    state = survey.state
    is_unknown = state.brake_since is not None or silence_of(survey, node) <= DOWN_AFTER_MS
    for task in state.tasks_at(node.name):
        if (is_unknown or task.id in survey.view.reached) and may_be_kept(state, task):
            yield from with_joined(state, task)


def _unacknowledged(survey: Survey) -> Iterator[LoseTasks]:
    waiting = [
        task
        for places in survey.unsettled.values()
        for place in places
        for task in (*place.wanted, *place.stopping)
        if task.state is TaskState.ASSIGNED
    ]
    patience = UNACKNOWLEDGED_AFTER_MS + UNACKNOWLEDGED_PER_TASK_MS * len(waiting)
    patience *= survey.view.patience
    late: dict[NodeName, list[TaskId]] = {}
    for task in waiting:
        node = survey.node_of(task)
        if node is None or node.status is not NodeStatus.READY:
            continue
        if survey.now - _asked_since(survey, task, node) > patience:
            late.setdefault(node.name, []).append(task.id)
    for name, tasks in late.items():
        why = f"node {name} did not take it within {patience // 1000} s"
        yield LoseTasks(tasks=tuple(tasks), reason=why)


def _asked_since(survey: Survey, task: Task, node: Node) -> Millis:
    """Since when this node could have answered this leader."""
    view = survey.view
    since = max(task.since, view.leading_since, view.arrived_at, node.status_since)
    return Millis(max(since, min(view.receiving_at.get(node.name, 0), since + RECEIVING_MS_MAX)))


def stand_ins(survey: Survey) -> Iterator[CreateTasks]:
    """Create stand-ins for replicas that only run on silent nodes or are out with their engine,
    unless the brake is on. A replica with COPIES_MAX such tasks gets no further one."""
    has_trouble = any(node.facts.trouble for node in survey.state.nodes.values())
    if (survey.silent or has_trouble) and survey.state.brake_since is None:
        yield from merged(_stand_ins(survey))


def _lasting_places(survey: Survey) -> Iterator[Place]:
    """The `lasting_parts` of all replicas. Most services have one revision, and so no parts."""
    for key, places in survey.kept.items():
        if survey.retained_revision(survey.state.services[key]) is None:
            yield from places
        else:
            yield from (part for place in places for part in lasting_parts(survey, place))


def _stand_ins(survey: Survey) -> Iterator[CreateTasks]:
    for place in _lasting_places(survey):
        nodes = (task.node for task in place.wanted)
        silent = tuple(name for name in nodes if name is not None and name in survey.silent)
        out = (*silent, *_out_with_engine(survey, place))
        if not out or len(out) < len(place.wanted) or len(out) >= COPIES_MAX:
            continue
        if survey.data_home(place.replica.key) is not None or has_completed(place, survey.now):
            continue
        if starts_no_tasks(survey, place.service):
            continue
        is_due = survey.now >= next_try_at(place) and not saves_last_attempt(survey, place)
        # A silent node loses its tasks soon, but one without its engine keeps them.
        serves = not silent and is_internal_server(survey.state, place.service)
        if not (is_due and may_have_stand_in(place.service, is_server=serves)):
            continue
        if silent and any(stays_with_database(survey.state, task) for task in place.wanted):
            continue  # the database could not follow, and would lose its requests
        if any(has_first_agent(survey.state, name) for name in silent):
            continue  # it reports no anonymous volumes, and is silent during its upgrade
        reason = f"stand-in for {', '.join(dict.fromkeys(out))}"
        yield creation(place, Cause.STAND_IN, reason, avoid=tuple(dict.fromkeys(silent)))


def _out_with_engine(survey: Survey, place: Place) -> Iterator[NodeName]:
    """The nodes of tasks that are not ready any more while their engine does not answer, if another
    node could run the replica. Only the engine can tell of their end, so they are not restarted."""
    for task in place.wanted:
        node = survey.node_of(task)
        if node is None or not node.facts.trouble or node.name in survey.silent:
            continue
        is_out = task.served_since is not None and not task.ready and not is_over(place, survey.now)
        if not is_out or _awaits_stop(survey, place) or waits_for_engine(survey.state, place, task):
            continue
        if survey.has_other_node(place.service, ()):
            yield node.name


def _awaits_stop(survey: Survey, place: Place) -> bool:
    """Whether the replica, or one that must share its node, stops first. Without an engine its task
    may still run, and cannot be stopped."""
    state = survey.state
    others = (state.services.get(key.owner) for key in colocation.group(state, place.replica.key))
    return stops_first(state, place) or any(each and each.stops_first for each in others)


def may_have_stand_in(service: Service, *, is_server: bool = False) -> bool:
    """Whether two copies do no harm and the service may run on any node."""
    spec = service.spec
    has_data = service.is_stateful or sole_writers.folders(service, spec.task)
    is_work = (runs_once(spec) and not is_server) or is_periodic(spec) or may_still_finish(service)
    return not (has_data or spec.is_global or is_work)


def informed_at(survey: Survey, wait_ms: int | None = None) -> Millis:
    """The earliest end of a wait of that length: it may have passed without a leader, and tasks may
    have ended meanwhile. At the latest, it ends when each node has reported or is suspect."""
    view = survey.view
    end = _all_connected_at(view, view.watching_since) + SUSPECT_AFTER_MS * view.patience
    if end <= survey.now < end + DOWN_AFTER_MS and survey.has_unheard_nodes:
        end = survey.now + 1  # they become suspect in this pass, and only the next one sees that
    if wait_ms is not None:
        end = min(end, view.watching_since + wait_ms * view.patience)
    return Millis(end)
