"""The rules for nodes that may take a task. Each has a mask and an explanation.

The mask is for speed and the explanation for people; they are next to each other so that they stay
consistent. In explanations, a node counts under the first rule that it breaks. A task's home is not
a rule: only that node is examined.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from controlplane.scheduler import sibling_folders as siblings
from controlplane.scheduler.amounts import Ints, Mask, amount, listed
from controlplane.scheduler.engine_filter import has_engine, provide_engine, why_no_engine
from controlplane.scheduler.own_data import has_one_copy_per_node, related
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.process_nodes import missing_on
from controlplane.scheduler.room import Room
from controlplane.scheduler.spread import value_of
from controlplane.state.indexes import spec_key
from controlplane.state.tables import Node
from orb.constraints import Operator, canonical_arch, matches, parse_stored
from orb.errors import InvalidInput
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import Availability, NodeStatus

Reason = tuple[str, int]
"""An objection and the number of nodes with it."""


@dataclass(frozen=True, slots=True)
class Filter:
    """One rule. *admits* may return None if all rows satisfy it."""

    admits: Callable[[Room, PlacementRequest, slice], Mask | None]
    reasons: Callable[[Room, PlacementRequest, Sequence[int]], list[Reason]]
    """The reasons for rejecting these rows, all of which the rule rejects."""
    remedy: Callable[[Room, PlacementRequest, int], str]
    """The change with which the rule would accept this row."""


# --- state --------------------------------------------------------------------------------------
def _is_open(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    row = (
        None if request.cordoned_node is None else room.candidates.row_of.get(request.cordoned_node)
    )
    if row is None or not at.start <= row < at.stop:
        return room.candidates.open[at]
    mask = room.candidates.open[at].copy()
    mask[row - at.start] = True
    return mask


def _closed_because(node: Node) -> str:
    match node.status, node.availability:
        case NodeStatus.DOWN, _:
            return "down"
        case NodeStatus.SUSPECT, _:
            return "suspect (its heartbeats are missing)"
        case _, Availability.DRAINING:
            return "draining"
        case _, Availability.CORDONED:
            return "cordoned"
        case _:
            return f"its {_runtime_of(node)} does not answer"


def _runtime_of(node: Node) -> str:
    return "Docker Engine" if node.facts.runtime == "docker" else "runtime"


def _why_closed(room: Room, _: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    return Counter(_closed_because(room.candidates.nodes[row]) for row in rows).most_common()


def _open_it(room: Room, _: PlacementRequest, row: int) -> str:
    node = room.candidates.nodes[row]
    if node.status is not NodeStatus.READY:
        return f"bring {node.name} back"
    if node.availability is not Availability.ACTIVE:
        return f"uncordon {node.name}"
    return f"make the {_runtime_of(node)} of {node.name} answer"


# --- platform -----------------------------------------------------------------------------------
def _platform_of(node: Node) -> str:
    return f"{node.facts.os}/{node.facts.arch}"


def _same_platform(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    if not request.demand.platform:
        return None
    system, _, arch = request.demand.platform.partition("/")
    systems, system_code = room.candidates.values("node.platform.os")
    arches, arch_code = room.candidates.values("node.platform.arch")
    wanted = canonical_arch(arch.partition("/")[0])
    mask: Mask = np.array([name == system for name in systems], np.bool_)[system_code[at]]
    if wanted:
        suits = [canonical_arch(name) == wanted for name in arches]
        mask &= np.array(suits, np.bool_)[arch_code[at]]
    return mask


def _why_platform(room: Room, request: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    found = Counter(_platform_of(room.candidates.nodes[row]) for row in rows)
    wanted = request.demand.platform
    return [(f"platform {has}, not {wanted}", count) for has, count in found.most_common()]


def _change_platform(room: Room, request: PlacementRequest, row: int) -> str:
    if request.home is not None:
        return f"use an image for {_platform_of(room.candidates.nodes[row])}"
    return f"add a node with the platform {request.demand.platform}"


# --- constraints --------------------------------------------------------------------------------
def _satisfies(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    if not request.demand.constraints:
        return None
    return room.candidates.satisfying(request.demand.constraints)[at]


def _first_broken(room: Room, request: PlacementRequest, row: int) -> str:
    for text in request.demand.constraints:
        if not room.candidates.satisfying((text,))[row]:
            return text
    return ""


def _why_constraint(room: Room, request: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    found = Counter(_first_broken(room, request, row) for row in rows)
    return [(f"constraint {text!r} not met", count) for text, count in found.most_common()]


def _meet_constraint(room: Room, request: PlacementRequest, row: int) -> str:
    text, node = _first_broken(room, request, row), room.candidates.nodes[row]
    try:
        constraint = parse_stored(text)
    except InvalidInput:
        return f"correct the constraint {text!r}, which cannot be read"
    label = constraint.attribute.removeprefix("node.labels.")
    value = constraint.values[0]
    settable = label != constraint.attribute and constraint.op in {Operator.EQUAL, Operator.IN}
    if settable and matches(constraint, {constraint.attribute: value}):
        return f"give {node.name} the label {label}={value}"
    has = value_of(node, constraint.attribute)
    return f"drop the constraint {text!r} ({node.name} has {has!r})"


# --- remote volumes -----------------------------------------------------------------------------
def _has_volumes(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    if not (volumes := request.demand.remote_volumes):
        return None
    return np.array([not missing_on(node, volumes) for node in room.candidates.nodes[at]], np.bool_)


def _why_no_volume(_: Room, __: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    return [("processes cannot mount the volume of a file server or plugin", len(rows))]


def _provide_volume(room: Room, request: PlacementRequest, row: int) -> str:
    node = room.candidates.nodes[row]
    folder = f"processes/volumes/{missing_on(node, request.demand.remote_volumes)}"
    return f"mount it on {node.name} at {folder} in the agent's folder, or use a node with Docker"


# --- avoided ------------------------------------------------------------------------------------
def _is_not_avoided(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    if not request.avoid:
        return None
    mask: Mask = np.ones(len(room.candidates.names), np.bool_)
    for name in request.avoid:
        if name in room.candidates.row_of:
            mask[room.candidates.row_of[name]] = False
    return mask[at]


def _why_avoided(_: Room, __: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    return [("avoided, because the replica failed there or was not taken", len(rows))]


def _stop_avoiding(_: Room, __: PlacementRequest, ___: int) -> str:
    return "make room on another node"


# --- replicas per node --------------------------------------------------------------------------
def _has_few(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    most = request.demand.per_node_max
    if not most:
        return None
    full = [
        row
        for row, count in room.other_replicas(request).items()
        if count + request.same_service_count >= most
    ]
    if not full:
        return None
    mask: Mask = np.ones(len(room.candidates.names), np.bool_)
    mask[full] = False
    return mask[at]


def _why_many(_: Room, request: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    most, name = request.demand.per_node_max, request.service.service
    return [(f"already {most} of {name}, the most allowed on a node", len(rows))]


def _allow_more(room: Room, request: PlacementRequest, _: int) -> str:
    """A higher limit, unless that puts two replicas on one volume or bound folder."""
    state, key = room.state, request.service
    change = f"raise max_replicas_per_node to {request.demand.per_node_max + 1}"
    if request.home is not None:
        is_second = request.home_reason and has_one_copy_per_node(state.services[key])
        return f"run fewer replicas of {key.service}" if is_second else change
    is_shared = request.demand.volumes or any(map(has_one_copy_per_node, related(state, key)))
    return "add a node that suits it" if is_shared else f"add a node, or {change}"


# --- host ports ---------------------------------------------------------------------------------
def _ports_are_free(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    if not request.demand.ports:
        return None
    taken = [row for port in request.demand.ports for row in room.taken(port)]
    if not taken:
        return None
    mask: Mask = np.ones(len(room.candidates.names), np.bool_)
    mask[taken] = False
    return mask[at]


def _taken_port(room: Room, request: PlacementRequest, row: int) -> int:
    return next(port.number for port in request.demand.ports if row in room.taken(port))


def _why_port(room: Room, request: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    found = Counter(_taken_port(room, request, row) for row in rows)
    return [(f"host port {number} in use", count) for number, count in found.most_common()]


def _free_port(room: Room, request: PlacementRequest, row: int) -> str:
    number, name = _taken_port(room, request, row), room.candidates.names[row]
    is_own = _is_used_by(room, name, number, request.service)
    if request.home is not None:
        without = f"publish no host port, which only one replica on {name} can have"
        return without if is_own else f"stop what uses port {number} on {name}"
    return "add a node" if is_own else f"add a node, or stop what uses port {number} on {name}"


def _is_used_by(room: Room, node: NodeName, number: int, service: ServiceKey) -> bool:
    """Whether a task of the service uses the port on the node."""
    state = room.state
    tasks = (task for task in state.tasks_at(node) if task.replica.owner == service)
    demands = (room.demands.of(spec_key(task), state.spec_of(task)) for task in tasks)
    return any(port.number == number for demand in demands for port in demand.ports)


# --- resources ----------------------------------------------------------------------------------
def _has_room(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    return room.with_room(room.free, request, at)


def demanded(room: Room, request: PlacementRequest) -> list[tuple[str, int, Ints]]:
    """Each required resource with its amount, and the free amount of each row."""
    resources, table = room.candidates.resources, room.free.table
    none: Ints = np.zeros(len(room.candidates.names), np.int64)
    free = dict(zip(resources, table, strict=True))
    return [(what, needed, free.get(what, none)) for what, needed in request.demand.needs]


def _why_short(room: Room, request: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    """The missing resources; a node that lacks several counts under each."""
    at = np.array(rows, np.int64)
    missing = [(what, needed - has[at]) for what, needed, has in demanded(room, request)]
    code = np.sum([(amounts > 0) << place for place, (_, amounts) in enumerate(missing)], axis=0)
    reasons = []
    for kind, count in zip(*np.unique(code, return_counts=True), strict=True):
        parts = [
            amount(what, int(amounts[code == kind].min()), int(amounts[code == kind].max()))
            for place, (what, amounts) in enumerate(missing)
            if kind >> place & 1
        ]
        reasons.append((f"{listed(parts)} short", int(count)))
    return sorted(reasons, key=lambda reason: -reason[1])


def _add_resources(room: Room, request: PlacementRequest, row: int) -> str:
    short = [
        amount(what, needed - has.item(row), needed - has.item(row))
        for what, needed, has in demanded(room, request)
        if needed > has.item(row)
    ]
    less = short[0] if len(short) == 1 else "that much"
    return f"add {listed(short)} to {room.candidates.names[row]}, or reserve {less} less"


# --- companions ---------------------------------------------------------------------------------
def _suits_companions(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    """Checks all rules for the companions except room, which is part of the sum."""
    if not request.companions:
        return None
    mask: Mask = np.ones(at.stop - at.start, np.bool_)
    for companion in request.companions:
        mask &= suitable(room, companion, at)
    return mask


def _objecting(room: Room, request: PlacementRequest, row: int) -> tuple[PlacementRequest, Filter]:
    at = slice(row, row + 1)
    for companion in request.companions:
        for rule in (*FIXED, *CHANGING):
            admitted = rule.admits(room, companion, at)
            if admitted is not None and not admitted.all():
                return companion, rule
    raise AssertionError("some companion objects to the row")


def _why_companion(room: Room, request: PlacementRequest, rows: Sequence[int]) -> list[Reason]:
    found: Counter[str] = Counter()
    for row in rows:
        companion, rule = _objecting(room, request, row)
        ((why, _), *_) = rule.reasons(room, companion, [row])
        found[f"{why}, for {companion.service.service}"] += 1
    return found.most_common()


def _please_companion(room: Room, request: PlacementRequest, row: int) -> str:
    companion, rule = _objecting(room, request, row)
    return rule.remedy(room, companion, row)


STATE: Final = Filter(_is_open, _why_closed, _open_it)
PLATFORM: Final = Filter(_same_platform, _why_platform, _change_platform)
CONSTRAINTS: Final = Filter(_satisfies, _why_constraint, _meet_constraint)
ENGINE: Final = Filter(has_engine, why_no_engine, provide_engine)
VOLUMES: Final = Filter(_has_volumes, _why_no_volume, _provide_volume)
SIBLINGS: Final = Filter(siblings.has_no_sibling, siblings.why_sibling, siblings.leave_sibling)
OWN_VOLUMES: Final = Filter(siblings.has_own_volumes, siblings.why_shared, siblings.add_node)
AVOIDED: Final = Filter(_is_not_avoided, _why_avoided, _stop_avoiding)
PER_NODE: Final = Filter(_has_few, _why_many, _allow_more)
PORTS: Final = Filter(_ports_are_free, _why_port, _free_port)
COMPANIONS: Final = Filter(_suits_companions, _why_companion, _please_companion)
RESOURCES: Final = Filter(_has_room, _why_short, _add_resources)

FIXED: Final = (STATE, PLATFORM, CONSTRAINTS)
"""Rules whose results never change within a pass."""
CHANGING: Final = (ENGINE, VOLUMES, SIBLINGS, AVOIDED, PER_NODE, PORTS, OWN_VOLUMES, COMPANIONS)
"""Rules that are checked for every placement, and which preemption cannot satisfy."""
FILTERS: Final = (*FIXED, *CHANGING, RESOURCES)


def suitable(room: Room, request: PlacementRequest, at: slice) -> Mask:
    """The rows that satisfy all rules but that for resources. Read-only."""
    fixed = None if request.cordoned_node is not None else room.fixed.get(request.demand.where)
    if request.cordoned_node is not None:
        fixed = _all_admit(room, request)
    elif fixed is None:
        fixed = room.fixed[request.demand.where] = _all_admit(room, request)
    mask = fixed[at]
    for rule in CHANGING:
        admitted = rule.admits(room, request, at)
        if admitted is not None:
            mask = mask & admitted
    return mask


def meets_placement(room: Room, request: PlacementRequest, row: int) -> bool:
    """Whether the node has the platform and satisfies the constraints."""
    masks = (rule.admits(room, request, slice(row, row + 1)) for rule in (PLATFORM, CONSTRAINTS))
    return all(mask is None or mask.all() for mask in masks)


def _all_admit(room: Room, request: PlacementRequest) -> Mask:
    mask: Mask = np.ones(len(room.candidates.names), np.bool_)
    for rule in FIXED:
        admitted = rule.admits(room, request, room.all)
        if admitted is not None:
            mask &= admitted
    return mask


def admitted(room: Room, request: PlacementRequest, at: slice) -> Mask:
    """The rows that can take a task of *request* now."""
    return room.with_room(room.free, request, at) & suitable(room, request, at)
