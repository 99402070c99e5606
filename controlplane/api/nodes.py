"""Views of nodes, with what a drain waits for and why tasks cannot leave."""

from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Final

from controlplane.api.closed_databases import kept_on
from controlplane.api.idle_data import with_databases, with_former_data, with_idle_data
from controlplane.api.late_moves import why_they_stay
from controlplane.api.look import Filter, Look, amounts, option_for
from controlplane.api.mesh import mesh_of, why_without_blocks
from controlplane.api.moving_databases import moves
from controlplane.api.sleepers import with_last_image, with_last_node
from controlplane.api.tied_tasks import data_owners, is_tied, returning_to
from controlplane.api.traffic import troubles_of_node
from controlplane.api.unreached_nodes import unreached_nodes
from controlplane.reconcilers.arrivals import Arrival
from controlplane.reconcilers.delay_reasons import why_no_version_starts
from controlplane.reconcilers.drain import (
    is_awaited,
    jobs_until,
    leaves_with_its_service,
    why_it_is_kept,
    why_successor_fails,
)
from controlplane.reconcilers.replicas import kept_as_surplus
from controlplane.state import colocation
from controlplane.state.kept_databases import kept_replicas
from controlplane.state.scaling import TURNED_OFF
from controlplane.state.tables import Node, State, Task
from orb.cluster import Amounts, NodeView
from orb.ids import ReplicaKey, ServiceKey
from orb.lifecycle import Availability, NodeStatus, TaskState
from orb.resources import Resources
from orb.spec import DEFAULT_ENVIRONMENT

NAMES_MAX: Final = 5
"""Names in one sentence; the rest are counted."""
LISTED_PEERS_MAX: Final = 10_000
"""Peers in the list of all nodes, which every `apply` reads. Agents name silent ones first."""


def nodes(look: Look, wanted: Filter) -> Iterator[NodeView]:
    """The requested nodes, by name; each view is made when it is consumed."""
    listed = 1 if wanted.name or wanted.node else len(look.state.nodes)
    back = look.with_lost_containers
    names = unreached_nodes(look.state, wanted, back) if wanted.unreached else look.state.nodes
    for name in sorted(names, key=natural):
        node = look.state.nodes.get(name)
        if node is not None and {wanted.name, wanted.node} <= {"", name}:
            yield node_view(look, node, max(1, LISTED_PEERS_MAX // listed))


def node_view(look: Look, node: Node, peers_max: int | None = None) -> NodeView:
    """The view of one node."""
    facts, usage = node.facts, look.usage.get(node.name)
    used = (
        None
        if usage is None
        else Amounts(cpus=usage.milli_cpus / 1000, memory_bytes=usage.memory_bytes)
    )
    moving = [one.replica for one in _arrivals(look, node) if not one.failure]
    on_their_way = len(moving) + sum(not one.is_stuck for one in moves(look, node))
    has_lost = node.name in look.with_lost_containers and node.status is not NodeStatus.DOWN
    on_their_way += has_lost and node.availability is Availability.DRAINING
    return NodeView(
        name=node.name,
        state=node.status.name.lower(),
        state_since=node.status_since,
        availability=node.availability.name.lower(),
        address=facts.address,
        zone=node.zone,
        labels=dict(sorted(node.all_labels.items())),
        resources=amounts(facts.capacity),
        reserved=amounts(look.state.reserved.get(node.name, Resources())),
        used=used,
        tasks=len(look.state.tasks_on_node.get(node.name, ())) + on_their_way,
        os=facts.os,
        arch=facts.arch,
        runtime=facts.runtime,
        runtime_version=facts.runtime_version,
        agent_version=facts.agent_version,
        kernel=facts.kernel,
        joined_at=node.joined_at,
        heard_at=look.heard.get(node.name),
        proxy=facts.proxy,
        proxy_late=node.name in look.proxies.late,
        troubles=troubles_of_node(look.proxies, node.name),
        jobs=tuple(f"{task.replica.app}.{task.replica.name}" for task in awaited_jobs(look, node)),
        jobs_until=jobs_until(node, look.jumps),
        obstacles=tuple(obstacles(look, node)),
        blocks=node.blocks,
        without_blocks=why_without_blocks(look.state, node),
        mesh=mesh_of(look, node, peers_max),
        tied_tasks=sum(is_tied(look, each) for each in _to_move(look, node)),
        last_images=tuple(_turned_off_with_image(look, node)),
        idle_data=tuple(_idle_data(look, node)),
        databases=tuple(map(full_name, with_databases(look, node))),
        moving=tuple(f"{key.app}.{key.name}" for key in moving),
        kept=tuple(kept_replicas(look.state, node.name, look.now)),
        stops_lost_tasks=has_lost,
    )


def natural(name: str) -> tuple[str, int, str]:
    """A sort key that puts `n10` after `n2`."""
    digits = len(name) - len(name.rstrip("0123456789"))
    stem = name[: len(name) - digits]
    return stem, int(name[len(name) - digits :] or 0), name


def awaited_jobs(look: Look, node: Node) -> list[Task]:
    """The jobs that the drain of a node waits for."""
    if node.availability is not Availability.DRAINING:
        return []
    seen = look.survey
    working = (task for task in look.state.tasks_at(node.name) if is_awaited(seen, task))
    return [task for task in working if not leaves_with_its_service(seen, task)]


def _to_move(look: Look, node: Node) -> list[Task]:
    """The tasks that must move off a draining node. Jobs end there, and tasks of global services
    are stopped."""
    if node.availability is not Availability.DRAINING:
        return []
    services = look.state.services
    return [
        task
        for task in look.state.tasks_at(node.name)
        if task.wanted
        and not is_awaited(look.survey, task)
        and not ((own := services.get(task.replica.owner)) and own.spec.is_global)
    ]


def _arrivals(look: Look, node: Node) -> list[Arrival]:
    """The replicas that are down since they left a draining node, without the databases that
    `moves` reports."""
    if node.availability is not Availability.DRAINING:
        return []
    known = {one.replica for one in moves(look, node)}
    return [one for one in look.arrivals_from(node.name) if one.replica not in known]


def _is_spare(state: State, key: ReplicaKey) -> bool:
    """Whether only more load brings the replica back."""
    return key.number > max(1, state.services[key.owner].spec.replicas)


def _turned_off_with_image(look: Look, node: Node) -> Iterator[str]:
    """The periodic tasks and the services that a person has scaled to 0, whose image may leave with
    a draining node. No request waits for them, so they are no obstacle."""
    for key in with_last_image(look, node) if node.availability is Availability.DRAINING else ():
        if look.state.services[key].spec.autoscale is None:
            yield full_name(key)


def _idle_data(look: Look, node: Node) -> Iterator[str]:
    yield from map(full_name, with_idle_data(look, node))
    for key in with_former_data(look.state, node):
        where = "" if key.environment == DEFAULT_ENVIRONMENT else f" in {key.environment}"
        yield f"{key.app}{where} ({'earlier releases' if key in look.state.apps else 'deleted'})"


def full_name(key: ServiceKey) -> str:
    """`shop.web`, with its environment unless that is the default."""
    where = "" if key.environment == DEFAULT_ENVIRONMENT else f" in {key.environment}"
    return f"{key.app}.{key.service}{where}"


def obstacles(look: Look, node: Node) -> Iterator[str]:
    """Why replicas cannot leave a draining node: their data or image is there, or no other node
    has room."""
    if node.availability is not Availability.DRAINING:
        return
    tasks, returning = _to_move(look, node), list(returning_to(look, node))
    needed = [key for key in returning if not _is_spare(look.state, key)]
    tied = [task for task in tasks if is_tied(look, task)]
    movable = [task for task in tasks if task not in tied]
    waits = _without_node(look, node, movable)
    if bound := [*(task.replica for task in tied), *needed]:
        yield f"{_volumes(look, node, bound)}{_way_out(look, node, bound)}"
    if spare := [key for key in returning if _is_spare(look.state, key)]:
        yield (
            f"{_volumes(look, node, spare)}. Autoscaling has removed these replicas, "
            "and starts them there again under load unless you lower its `max`; with named "
            "volumes they wait for the node also after `orbctl forget`"
        )
    if stuck := [one.replica for one in moves(look, node) if one.is_stuck or one.has_failed]:
        names = listed([f"{key.app}.{key.name}" for key in stuck])
        yield (
            f"{names} is down: its files are there, and it has started on no other node. "
            "Orb keeps trying, and would start it on half a copy: scale it to 0 while you copy "
            f"its bound folders to one. Or `orbctl uncordon {node.name}` starts it again"
        )
    yield from _failed_elsewhere(look, node)
    yield from _of_sleepers(look, node, {key.owner for key in needed})
    yield from _held_by_brake(look, node)
    yield from kept_on(look, node.name)
    yield from _held_by_engine(look, node, tied)
    if movable and not any(other.schedulable for other in look.state.nodes.values()):
        yield f"no node takes {_names(movable)}"
    else:
        for names, why in _by_reason(waits):
            yield f"no other node takes {names}: {why}"
    yield from _held_by_tasks(look, [task for task in movable if task.replica not in waits])


def _of_sleepers(look: Look, node: Node, with_data: Container[ServiceKey]) -> Iterator[str]:
    """What services without a replica would lack. Those *with_data* need the node anyway."""
    if bound := [full_name(key) for key in with_last_node(look, node) if key not in with_data]:
        yield f"no other node could wake {listed(bound)}, which has no replica now"
    waking = (key for key in with_last_image(look, node) if look.state.services[key].spec.autoscale)
    if idle := [key for key in waking if key not in with_data]:
        yield (
            "no registry, and no other node as far as is known, has the image of "
            f"{listed([f'{key.app}.{key.service}' for key in idle])}, which has no replica now: "
            f"{_scaling(look, dict.fromkeys(idle, 1))} copies it"
        )


def _volumes(look: Look, node: Node, bound: Sequence[ReplicaKey]) -> str:
    owners = dict.fromkeys(data_owners(look.state, node, bound))
    others = [key for key in dict.fromkeys(bound) if key not in owners]
    beside = f", and {_replicas(others)} must be on the same node" if others else ""
    return f"the volumes of {_replicas([*owners])} lie there{beside}"


def _held_by_tasks(look: Look, tasks: Sequence[Task]) -> Iterator[str]:
    """The *tasks* that stay because their successors or other replicas do not work."""
    reasons = ((task.replica, why_successor_fails(look.survey, task)) for task in tasks)
    for names, why in _by_reason({key: why for key, why in reasons if why}):
        yield f"the new task of {names} does not work, so the old one stays: {why}"
    for key in dict.fromkeys(task.replica.owner for task in tasks):
        held, surplus = look.held_up_in(key), kept_as_surplus(look.survey, key)
        if stay := [task for task in tasks if task.replica in held]:
            yield why_they_stay(look.survey, held[stay[0].replica], _names(stay))
        if stay := [task for task in tasks if task.replica in surplus]:
            yield (
                f"{key.app}.{surplus[stay[0].replica].name} has ended for good, so Orb keeps the "
                f"surplus {_names(stay)}: {_restart(look, key)} starts it again"
            )


def _restart(look: Look, key: ServiceKey) -> str:
    option = option_for(look.state, key.environment)
    return f"`orbctl rollout restart{option} {key.app}.{key.service}`"


def _failed_elsewhere(look: Look, node: Node) -> Iterator[str]:
    if failed := [one for one in _arrivals(look, node) if one.failure]:
        names = listed([f"{one.replica.app}.{one.replica.name}" for one in failed])
        given_up = dict.fromkeys(one.replica.owner for one in failed if one.is_given_up)
        then = f", if you then run {listed([_restart(look, key) for key in given_up])}"
        yield (
            f"{names} is down: it has stopped there, and cannot start on another node: "
            f"{failed[0].failure}. `orbctl uncordon {node.name}` lets it return"
            f"{then if given_up else ''}"
        )


def _held_by_engine(look: Look, node: Node, tied: Sequence[Task]) -> Iterator[str]:
    """A node whose engine does not answer cannot stop its tasks. The *tied* ones stay anyway."""
    if node.facts.trouble and node.status is NodeStatus.READY:
        tasks = [task for task in look.state.tasks_at(node.name) if task not in tied]
        tasks = [task for task in tasks if task.state >= TaskState.STARTING]
        if tasks:
            yield f"its engine must answer to stop {_names(tasks)}: {node.facts.trouble}"


def _held_by_brake(look: Look, node: Node) -> Iterator[str]:
    """A silent node cannot report that its tasks have ended, and the brake does not give it up."""
    is_held = node.status is NodeStatus.SUSPECT and look.state.brake_since is not None
    if is_held and look.state.tasks_on_node.get(node.name):
        yield (
            "it must answer to stop its tasks, because evictions are paused; "
            f"`orbctl forget {node.name}` gives it up if it is lost for good"
        )


def _way_out(look: Look, node: Node, bound: Sequence[ReplicaKey]) -> str:
    """What to do with services whose data is on a node that needs repair. Scaling would also stop
    their replicas on other nodes."""
    here = Counter(key.owner for key in set(bound))
    keys = dict.fromkeys(key.owner for key in bound)
    specs = {key: own.spec for key in keys if (own := look.state.services.get(key))}
    spread = [key for key, spec in specs.items() if spec.replicas > here[key]]
    specs = {key: spec for key, spec in specs.items() if key not in spread}
    counts = {key: spec.replicas for key, spec in specs.items() if spec.autoscale is None}
    told = ". Free some space first: a stop now can lose what a database could not save"
    told = told if node.facts.disk_full and not node.facts.disk_read_only else ""
    if spread:
        told += (
            f". Scaling {listed([full_name(key) for key in spread])} to 0 would also stop"
            " replicas on other nodes. For a repair, do not scale: replicas restart with the"
            f" node. Afterwards run `orbctl uncordon {node.name}`"
        )
    if automatic := [f"{key.app}.{key.service}" for key in specs if key not in counts]:
        told += (
            f". Autoscaling keeps {listed(automatic)} running: for the time of the repair, apply"
            f" the manifest {TURNED_OFF}; afterwards `orbctl uncordon {node.name}`, and apply it"
            " as it was"
        )
    if counts:  # last, because an apply would start them again
        which = "the other services" if spread or automatic else "them"
        then = "After the first apply, " if automatic else ""
        told += (
            f". {then}{_scaling(look, dict.fromkeys(counts, 0))} stops {which} for the time of the"
            f" repair; afterwards `orbctl uncordon {node.name}` and {_scaling(look, counts)} start"
            " them with their data"
        )
    return told


def _scaling(look: Look, counts: Mapping[ServiceKey, int]) -> str:
    """The commands that scale services, one for each environment."""
    words: dict[str, str] = {}
    for key, count in counts.items():
        before = words.get(
            key.environment, f"orbctl scale{option_for(look.state, key.environment)}"
        )
        words[key.environment] = f"{before} {key.app}.{key.service}={count}"
    return " and ".join(f"`{command}`" for command in words.values())


def _without_node(look: Look, node: Node, movable: Sequence[Task]) -> dict[ReplicaKey, str]:
    """Why no other node takes replicas. A sidecar is left out if it waits for a container that
    moves, or that waits for its turn."""
    moving = {one.replica for one in _arrivals(look, node)}
    moving |= {task.replica for task in look.state.tasks_at(node.name) if not task.wanted}
    waiting = dict(_waiting(look, movable)) if movable else {}
    others = (task.replica for task in movable if task.replica not in waiting)
    moving |= {key for key in others if sum(one.wanted for one in look.state.tasks_in(key)) == 1}
    return {
        key: why
        for key, why in (*waiting.items(), *_stopped_in_vain(look, node))
        if moving.isdisjoint(colocation.leaders(look.state, key))
    }


def _waiting(look: Look, tasks: Sequence[Task]) -> Iterator[tuple[ReplicaKey, str]]:
    """The replicas whose replacements have no node or would find none, with the reasons."""
    seen = look.survey
    for task in tasks:
        why = _why_it_waits(look, task.replica) or why_it_is_kept(seen, task)
        if why := why or why_no_version_starts(seen, task):
            yield task.replica, why


def _stopped_in_vain(look: Look, node: Node) -> Iterator[tuple[ReplicaKey, str]]:
    """The replicas that the drain has stopped and that find no node, with the reasons."""
    for one in _arrivals(look, node):
        if one.has_no_node:
            yield one.replica, _why_it_waits(look, one.replica) or "it waits for a node"


def _why_it_waits(look: Look, key: ReplicaKey) -> str:
    """Why the next task of the replica has no node; empty if it has one or does not exist yet."""
    others = look.state.tasks_in(key)
    return next((why for other in others if (why := look.pending.get(other.id, ""))), "")


def _by_reason(reasons: Mapping[ReplicaKey, str]) -> Iterator[tuple[str, str]]:
    """The replicas that share a reason, and that reason; only the first few of these."""
    for why in [*dict.fromkeys(reasons.values())][:NAMES_MAX]:
        yield _replicas([key for key in reasons if reasons[key] == why]), why


def _names(tasks: Sequence[Task]) -> str:
    return _replicas([task.replica for task in tasks])


def _replicas(keys: Sequence[ReplicaKey]) -> str:
    """Their names, with app and environment for those that have the same one."""
    counts = Counter(key.name for key in set(keys))
    names = []
    for key in keys:
        where = "" if key.environment == DEFAULT_ENVIRONMENT else f" in {key.environment}"
        names.append(f"{key.app}.{key.name}{where}" if counts[key.name] > 1 else key.name)
    return listed(names)


def listed(names: list[str]) -> str:
    """The first few names and the number of the others."""
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    return ", ".join(names[:NAMES_MAX]) + more
