"""Records the room that services had when an unfinished release removed them.

Their tasks are forgotten once they have ended. A task that waits would then take the room, and
neither the new name of a service nor its old one could start (controlplane.scheduler.renamed_room).
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from controlplane.state.diffs import by_name
from controlplane.state.tables import App, Release, State
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.resources import Resources
from orb.spec import AppSpec

LEFT_ROOM_RULES: Final = 3
"""Since these rules, apps have that record."""


def left_room(
    state: State, before: Release | None, good: Release | None, spec: AppSpec
) -> Mapping[str, Mapping[NodeName, Resources]]:
    """The value of `App.left_room` for a release of *spec* that follows *before*."""
    if before is None or good is None or state.rules < LEFT_ROOM_RULES:
        return {}
    app, ties = before.app, state.ties.get(before.app)
    found = {} if before.status is ReleaseStatus.DONE else dict(state.apps[app].left_room)
    was_good, wanted = by_name(good.spec), by_name(spec)
    names = [name for name in was_good if name not in wanted]
    if ties is not None:  # those beside them stop with them
        names += [one for name in names if name in ties for one in ties.related_services(name)]
    for name in dict.fromkeys(names):
        if name in was_good and (held := _held_by(state, ServiceKey(*app, name))):
            found[name] = {**found.get(name, {}), **held}
    return found


def with_node_names(app: App, names: Mapping[NodeName, NodeName]) -> App:
    """The app after nodes have got other names."""
    renamed = {
        service: {names.get(node, node): needs for node, needs in room.items()}
        for service, room in app.left_room.items()
    }
    return replace(app, left_room=renamed)


def _held_by(state: State, key: ServiceKey) -> dict[NodeName, Resources]:
    """What a task of each replica of the service reserves, by node."""
    held: dict[NodeName, Resources] = {}
    for replica in state.replicas_in(key):
        task = next((one for one in state.tasks_in(replica.key) if one.wanted and one.node), None)
        if task is not None and task.node is not None:
            held[task.node] = held.get(task.node, Resources()) + state.spec_of(task).reservations
    return held
