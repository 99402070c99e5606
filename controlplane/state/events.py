"""Events for people."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from controlplane.state.commands import Answer, Applied, Refused
from controlplane.state.own_commands import Happened
from controlplane.state.stamp import Stamp
from controlplane.state.tables import EVENTS_LASTING_MAX, EVENTS_MAX, Event, State, Task
from orb.ids import AppKey

EVENT_CHARACTERS_MAX: Final = 500
"""The longest message of an event; a longer one is cut."""
KIND_CHARACTERS_MAX: Final = 50
"""The longest kind of an event; a longer one is refused."""
REPLICAS_PER_EVENT_MAX: Final = 100
"""Replicas for which an event is indexed; with more, it is only found by its service."""
NAMES_REPLICAS_RULES: Final = 2
"""Since these rules, an event about several replicas lists them."""
NODES_PER_EVENT_MAX: Final = 100
"""Nodes for which an event is indexed; with so many, it is found by any node."""
NAMES_NODES_RULES: Final = 3
"""Since these rules, an event about several tasks lists their nodes."""
NAMES_PER_EVENT_MAX: Final = 5
"""Replicas in one message; the rest are counted."""
DELETED_FIRST_RULES: Final = 3
"""Since these rules, old events of deleted apps are dropped before others."""
MARKS_CUT_RULES: Final = 3
"""Since these rules, a cut message ends with `…`, by which the rest of a password is known."""
_FLEETING: Final = ("task.", "traffic.", "autoscale.")


@dataclass(frozen=True, slots=True, kw_only=True)
class About:
    """The object of an event; empty if there is none."""

    environment: str = ""
    app: str = ""
    service: str = ""
    replica: int = 0
    replicas: tuple[int, ...] = ()
    """Several replicas of the service."""
    node: str = ""
    nodes: tuple[str, ...] = ()
    """The nodes of several tasks."""


NOTHING: Final = About()


def record(state: State, stamp: Stamp, kind: str, message: str, about: About = NOTHING) -> None:
    """Store an event; drops the oldest at the limit."""
    if len(message) > EVENT_CHARACTERS_MAX and state.rules >= MARKS_CUT_RULES:
        message = f"{message[: EVENT_CHARACTERS_MAX - 1].removesuffix('…')}…"
    state.events_seen += 1
    event = Event(
        sequence=state.events_seen,
        at=stamp.now,
        kind=kind,
        message=message[:EVENT_CHARACTERS_MAX],
        environment=about.environment,
        app=about.app,
        service=about.service,
        replica=about.replica,
        replicas=about.replicas if state.rules >= NAMES_REPLICAS_RULES else (),
        node=about.node,
        nodes=about.nodes if state.rules >= NAMES_NODES_RULES else (),
        author=stamp.author,
    )
    keep(state, event)


def keep(state: State, event: Event) -> None:
    """Store the newest event and drop the oldest at the limit. Events not only about tasks and
    requests are kept longer: a crash loop creates four events a minute."""
    if len(state.events) == EVENTS_MAX and not state.events[0].kind.startswith(_FLEETING):
        if len(state.lasting) == EVENTS_LASTING_MAX and state.rules >= DELETED_FIRST_RULES:
            del state.lasting[_least_needed(state)]
        state.lasting.append(state.events[0])
    state.events.append(event)


def _least_needed(state: State) -> int:
    """The position of the lasting event to drop: the oldest of a deleted app, such as a preview,
    or else the oldest. The newer half stays, because a deletion may have been a mistake."""
    for position, one in enumerate(islice(state.lasting, EVENTS_LASTING_MAX // 2)):
        if one.app and (one.environment, one.app) not in state.apps:
            return position
    return 0


def happened(state: State, stamp: Stamp, command: Happened) -> Answer:
    """Store an event that only the leader observed."""
    if len(command.kind) > KIND_CHARACTERS_MAX:
        return Refused(f"a kind of events has at most {KIND_CHARACTERS_MAX} characters")
    about = About(
        environment=command.environment,
        app=command.app,
        service=command.service,
        node=command.node,
    )
    record(state, stamp, command.kind, command.message, about)
    return Applied(number=1)


def record_tasks(
    state: State, stamp: Stamp, kind: str, tasks: Sequence[Task], what: str, node: str = ""
) -> None:
    """Store an event for several tasks, one for each service."""
    for group in _by_service(tasks):
        record(state, stamp, kind, f"{_names(group)} {what}", _of_group(group, node))


def record_placed(state: State, stamp: Stamp, tasks: Sequence[Task]) -> None:
    """Store an event for the placement of several tasks, one for each service."""
    for group in _by_service(tasks):
        nodes = tuple(dict.fromkeys([task.node or "" for task in group]))
        what = f"{_names(group)} placed on {_listed(nodes, len(nodes))}"
        record(state, stamp, "task.assigned", what, _of_group(group))


def _by_service(tasks: Sequence[Task]) -> Iterable[list[Task]]:
    groups: dict[tuple[str, ...], list[Task]] = {}
    for task in tasks:
        groups.setdefault(task.replica[:3], []).append(task)
    return groups.values()


def _of_group(group: Sequence[Task], node: str = "") -> About:
    first = of_task(group[0])
    if len(group) == 1:
        return replace(first, node=node or first.node)
    numbers = tuple(task.replica.number for task in group)
    named = numbers if len(numbers) <= REPLICAS_PER_EVENT_MAX else ()
    nodes = () if node else tuple(dict.fromkeys(task.node for task in group if task.node))
    return replace(first, replica=0, replicas=named, node=node, nodes=nodes[:NODES_PER_EVENT_MAX])


def _names(tasks: Sequence[Task]) -> str:
    shown = [task.replica.name for task in tasks[:NAMES_PER_EVENT_MAX]]
    return _listed(shown, len(tasks))


def _listed(names: Sequence[str], count: int) -> str:
    """The first of *count* names: `web/1, web/2 and 7 more`."""
    shown = ", ".join(names[:NAMES_PER_EVENT_MAX])
    more = count - NAMES_PER_EVENT_MAX
    return f"{shown} and {more} more" if more > 0 else shown


def of_app(key: AppKey) -> About:
    """An event about an app."""
    return About(environment=key.environment, app=key.app)


def of_task(task: Task) -> About:
    """An event about a task, with its replica and node."""
    return About(
        environment=task.replica.environment,
        app=task.replica.app,
        service=task.replica.service,
        replica=task.replica.number,
        node=task.node or "",
    )
