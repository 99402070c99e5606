"""What a change of labels, which is not made yet, does to the services that run."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

from controlplane.api.nodes import full_name, listed
from controlplane.state import colocation
from controlplane.state.commands import SetLabels
from controlplane.state.homes import has_local_data
from controlplane.state.last_tasks import is_not_restarted, runs_once
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Service, State, Task
from orb.data_folders import database_folders, runs_database
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import Availability, NodeStatus
from orb.spec import Placement

_NO_COPY: Final = (
    "Orb does not copy the folder: there it stays down without one, and starts empty with an "
    "empty one"
)


@dataclass(frozen=True, slots=True)
class LabelEffects:
    """The services that have to leave the node, or may now come to it."""

    node: NodeName
    stopped: tuple[ServiceKey, ...] = ()
    """Global services that the node no longer suits."""
    moving: tuple[ServiceKey, ...] = ()
    """Other services that it no longer suits, except `leaving`."""
    leaving: tuple[ServiceKey, ...] = ()
    """Databases that would leave their bound folder on the node."""
    coming: tuple[ServiceKey, ...] = ()
    """Databases that would leave their bound folder on another node, which cannot keep them."""

    @property
    def moves_databases(self) -> bool:
        """Whether a database may start without its files."""
        return bool(self.leaving or self.coming)

    @property
    def warnings(self) -> list[str]:
        """One line for each kind of effect."""
        leaves = f"a database with a bound folder moves if another node suits it. {_NO_COPY}"
        comes = f"a database with a bound folder moves to it. {_NO_COPY}"
        moves = "replicas move, or stay down after their next crash or restart if they cannot"
        effects = (
            ("no longer", self.stopped, "global services stop there"),
            ("no longer", self.moving, moves),
            ("no longer", self.leaving, f"{leaves}. Keep the label unless that node has its files"),
            ("now", self.coming, f"{comes}. Do not use this label unless the node has its files"),
        )
        return [
            f"warning: {self.node} {when} meets the constraints of "
            f"{listed([full_name(key) for key in keys])}: {effect}"
            for when, keys, effect in effects
            if keys
        ]


def effects_of_labels(state: State, command: SetLabels) -> LabelEffects:
    """Compare the node's labels before and after the *command*."""
    node = state.nodes.get(command.node)
    if node is None:
        return LabelEffects(command.node)
    kept = {key: text for key, text in node.labels.items() if key not in command.remove}
    changed = replace(node, labels={**kept, **command.labels})
    before, after = Suitability(state.nodes), Suitability({node.name: changed})
    stopped: set[ServiceKey] = set()
    moving: set[ServiceKey] = set()
    leaving: set[ServiceKey] = set()
    coming: set[ServiceKey] = set()
    for service in state.services.values():
        placement = service.spec.task.placement
        suited = before.suits(placement, node.name)
        if suited == after.suits(placement, node.name) or _is_one_time_work(state, service):
            continue
        tasks = list(_placed(state, service))
        if not suited:
            others = (one for one in tasks if one.node != node.name)
            misplaced = (one for one in others if _looks_for_node(before, placement, one))
            coming.update(key for one in misplaced for key in _databases_with(state, one))
            continue
        for task in (one for one in tasks if one.node == node.name):
            if task.wanted:
                (stopped if service.spec.is_global else moving).add(service.key)
            leaving.update(_databases_with(state, task))
    groups = (stopped, moving - leaving, leaving, coming)
    return LabelEffects(node.name, *(tuple(sorted(keys)) for keys in groups))


def _is_one_time_work(state: State, service: Service) -> bool:
    """A database only looks like such work, and so may a service with `on-failure` that runs."""
    if not runs_once(service.spec) or runs_database(service.spec.task):
        return False
    return is_not_restarted(service.spec) or not any(one.ready for one in _placed(state, service))


def _looks_for_node(nodes: Suitability, placement: Placement, task: Task) -> bool:
    """Whether its replica moves as soon as another node suits it."""
    node = nodes.nodes.get(task.node) if task.node else None
    if node is None or not nodes.suits(placement, node.name):
        return True
    return node.status is NodeStatus.DOWN or node.availability is Availability.DRAINING


def _placed(state: State, service: Service) -> Iterator[Task]:
    """The tasks that have a node; for a replica that is down or scaled away, its last one."""
    for replica in state.replicas_in(service.key):
        placed = [task for task in state.tasks_in(replica.key) if task.node]
        yield from [task for task in placed if task.wanted] or placed[-1:]


def _databases_with(state: State, task: Task) -> list[ServiceKey]:
    """The databases with a bound folder that move when the task does: its own service and its
    sidecars. None moves if a volume ties one of them to the node."""
    keys = (task.replica, *colocation.all_followers(state, [task.replica]))
    group = [state.services[key.owner] for key in keys if key.owner in state.services]
    if any(one.spec.is_global or has_local_data(state, one) for one in group):
        return []
    return [one.key for one in group if database_folders(one.spec.task)]
