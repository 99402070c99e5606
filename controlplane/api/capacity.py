"""Explains why a cluster is full: too few nodes, or reservations far above the usage."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from controlplane.api.look import Look
from controlplane.state.homes import data_home
from controlplane.state.indexes import spec_key
from controlplane.state.suitability import Suitability
from controlplane.state.tables import Node, SpecKey, Task
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import Availability, NodeStatus
from orb.resources import Resources

TASKS_MAX: Final = 1_000
"""Waiting tasks that are examined; with more, the number of missing nodes is too low."""
VERSIONS_MAX: Final = 30
"""Revisions of services that are examined, each with all nodes."""
NAMES_MAX: Final = 3

FULL_SHARE: Final = 0.8
"""Reservations are the likely reason if at least this share of the CPUs is reserved,"""
IDLE_SHARE: Final = 0.5
"""but at most this share is used."""


def problems(look: Look) -> Iterator[str]:
    """A line for each full node that tasks must wait for, and for each kind of node that is
    missing."""
    for home, tasks in _by_home(look).items():
        yield f"{home} has no room for {_names(tasks)}, which can only run there"
    waiting, are_all = _waiting(look)
    for like, tasks in _by_node(look, waiting).items():
        count = _nodes_for(
            [look.state.spec_of(task).reservations for task in tasks],
            look.state.nodes[like].facts.capacity,
        )
        least = "" if are_all else "at least "
        what = "node" if count == 1 else "nodes"
        more = f"{least}{count} more {what} like {like} would do"
        yield f"no node has room for {_names(tasks)}: {more}"


def _names(tasks: Sequence[Task]) -> str:
    """The services of the tasks with their numbers: `2 of shop.web, 1 of shop.db`."""
    services = Counter(f"{task.replica.app}.{task.replica.service}" for task in tasks)
    names = ", ".join(f"{count} of {name}" for name, count in services.most_common(NAMES_MAX))
    rest = len(services) - NAMES_MAX
    return f"{names} and {rest} more services" if rest > 0 else names


def _by_home(look: Look) -> Mapping[NodeName, Sequence[Task]]:
    """The tasks that wait for room on the only node where they can run."""
    found: dict[NodeName, list[Task]] = {}
    for number in list(look.pending)[:TASKS_MAX]:
        task = look.state.tasks.get(number)
        home = None if task is None else _home(look, task)
        node = None if home is None else look.state.nodes.get(home)
        if task is None or not task.wanted or task.node is not None:
            continue
        if node is None or not node.schedulable:
            continue
        if not _has_room(look, node, look.state.spec_of(task).reservations):
            found.setdefault(node.name, []).append(task)
    return found


def _home(look: Look, task: Task) -> NodeName | None:
    """The only possible node of a task: that of a global service, or the one with its data."""
    state, key = look.state, task.replica
    service, replica = state.services.get(key.owner), state.replicas.get(key)
    if service is not None and replica is not None and service.spec.is_global:
        return replica.home
    return data_home(state, key)


def _waiting(look: Look) -> tuple[Mapping[SpecKey, Sequence[Task]], bool]:
    """The tasks without a node by revision of their service, and whether these are all."""
    found: dict[SpecKey, list[Task]] = {}
    are_all = len(look.pending) <= TASKS_MAX
    for number in list(look.pending)[:TASKS_MAX]:
        task = look.state.tasks.get(number)
        if task is None or not task.wanted or task.node is not None or _home(look, task):
            continue
        key = spec_key(task)
        if key in found or len(found) < VERSIONS_MAX:
            found.setdefault(key, []).append(task)
        else:
            are_all = False
    return found, are_all


def _by_node(
    look: Look, waiting: Mapping[SpecKey, Sequence[Task]]
) -> Mapping[NodeName, Sequence[Task]]:
    """The tasks that wait for room, by the largest node that would suit them if it were empty."""
    state, suitability = look.state, Suitability(look.state.nodes)
    open_nodes = [node for node in state.nodes.values() if node.schedulable]
    open_nodes.sort(key=_size, reverse=True)
    found: dict[NodeName, list[Task]] = {}
    for tasks in waiting.values():
        spec = state.spec_of(tasks[0])
        suited = [
            node
            for node in open_nodes
            if suitability.suits(spec.placement, node.name)
            and spec.reservations.fits(node.facts.capacity)
        ]
        if suited and not any(_has_room(look, node, spec.reservations) for node in suited):
            found.setdefault(suited[0].name, []).extend(tasks)
    return found


def _size(node: Node) -> tuple[int, int]:
    return node.facts.capacity.milli_cpus, node.facts.capacity.memory_bytes


def _has_room(look: Look, node: Node, needs: Resources) -> bool:
    held = look.state.reserved.get(node.name, Resources())
    return needs.fits_beside(held, node.facts.capacity)


def _nodes_for(needs: Sequence[Resources], capacity: Resources) -> int:
    """The number of new nodes: each task goes to the first one with room, largest first."""
    held: list[Resources] = []
    last: Resources | None = None
    place = 0
    for one in sorted(needs, key=lambda one: (one.milli_cpus, one.memory_bytes), reverse=True):
        place = place if one == last else 0  # where there was no room for the last one is none now
        while place < len(held) and not one.fits_beside(held[place], capacity):
            place += 1
        if place < len(held):
            held[place] += one
        else:
            held.append(one)
        last = one
    return len(held)


def idle_though_full(look: Look) -> str:
    """A note if most CPUs are reserved but idle, with the service that reserves most beyond its
    usage; else empty."""
    whole = reserved = used = 0
    for node in look.state.nodes.values():
        reported = look.metrics.nodes.get(node.name)
        if reported is not None and _takes_tasks(node):
            whole += node.facts.capacity.milli_cpus
            reserved += look.state.reserved.get(node.name, Resources()).milli_cpus
            used += reported.metrics.cpu_millis
    if not whole or reserved < FULL_SHARE * whole or used > IDLE_SHARE * whole:
        return ""
    beyond = _beyond_use(look)
    if not beyond:
        return ""
    key, (held, needed) = max(beyond.items(), key=lambda one: one[1][0] - one[1][1])
    return (
        f"{_percent(reserved, whole)} of the CPUs are reserved, but only {_percent(used, whole)} "
        f"are used: {key.app}.{key.service} reserves {held / 1000:.3g} cpus and uses "
        f"{needed / 1000:.3g}{_suggested(look, key)}; see `orbctl top services`"
    )


def _takes_tasks(node: Node) -> bool:
    return node.status is NodeStatus.READY and node.availability is Availability.ACTIVE


def _beyond_use(look: Look) -> dict[ServiceKey, tuple[int, int]]:
    """The reserved and used CPUs of each service, as far as its tasks are measured."""
    found: dict[ServiceKey, tuple[int, int]] = {}
    for metrics in look.metrics.tasks.values():
        task = look.state.tasks.get(metrics.task)
        if task is not None:
            held, used = found.get(task.replica.owner, (0, 0))
            reserves = look.state.spec_of(task).reservations.milli_cpus
            found[task.replica.owner] = (held + reserves, used + metrics.cpu_millis)
    return found


def _suggested(look: Look, key: ServiceKey) -> str:
    suggestion = look.advice.suggestion(key, look.now)
    if suggestion is None:
        return ""
    return f" (one replica needs about {suggestion.milli_cpus / 1000:.3g})"


def _percent(part: int, whole: int) -> str:
    return f"{100 * part / whole:.0f}%"
