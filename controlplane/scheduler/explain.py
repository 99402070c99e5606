"""Explains why a task is on its node, or why it waits, with the smallest change that would help."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from controlplane.scheduler.amounts import Ints, Mask, listed, many
from controlplane.scheduler.filters import (
    CHANGING,
    CONSTRAINTS,
    FILTERS,
    FIXED,
    PORTS,
    Filter,
    Reason,
    demanded,
)
from controlplane.scheduler.placement_request import Demand, PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.state.indexes import spec_key
from orb.lifecycle import Availability

STOP_FIRST: Final = "let the old task stop first (`order: stop-first` in `update_config`)"
EMPTY: Final = (
    ". If its data is lost, give a new machine that name, or see `Lost data of a node` in "
    "docs/troubleshooting.md"
)
GROUPS_NAMED_MAX: Final = 5
"""Zones in one reason; the rest are counted."""


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why no node takes a task."""

    nodes: int
    """The number of nodes, or 1 for a task with a home."""
    reasons: tuple[Reason, ...]
    """The objections and the number of nodes for each; every node counts once."""
    change: str
    """The smallest change with which a node would take the task."""
    home: str = ""
    because: str = ""
    """Why the task has a home."""
    companions: int = 0
    """The number of tasks that need room on the same node."""
    has_data: bool = False
    """Whether the home is the node with its volumes."""

    def __str__(self) -> str:
        return f"{self._lead()}{self._objections()}. To place it: {self.change}."

    def _lead(self) -> str:
        reasons = [self.because] if self.because else []
        if self.companions:
            reasons.append(f"needs room for {many(self.companions + 1, 'task')} on one node")
        return f"{'; '.join(reasons)}: " if reasons else ""

    def _objections(self) -> str:
        if self.home:
            what = self.reasons[0][0] if self.reasons else "not in the cluster"
            why = "where its data lies" if self.has_data else "its only possible node"
            return f"{self.home}, {why}: {what}"
        if not self.reasons:
            return "the cluster has no node"
        (first, count), *rest = self.reasons
        whole = f"{count} of {many(self.nodes, 'node')}: {first}"
        return "; ".join([whole, *(f"{count}: {text}" for text, count in rest)])


def reachable(room: Room, request: PlacementRequest) -> slice:
    """The rows that are allowed: one for a task with a home, else all."""
    if request.home is None:
        return room.all
    row = room.candidates.row_of.get(request.home)
    return slice(0, 0) if row is None else slice(row, row + 1)


def refusal(room: Room, request: PlacementRequest) -> Refusal:
    """Why no node in *room* takes one more task of *request*."""
    at = reachable(room, request)
    size = at.stop - at.start
    open_still: Mask = np.ones(size, np.bool_)
    broken: Ints = np.zeros(size, np.int64)
    objecting: list[tuple[Filter, Mask]] = []
    reasons: list[Reason] = []
    for rule in FILTERS:
        admitted = rule.admits(room, request, at)
        if admitted is None or admitted.all():
            continue
        objecting.append((rule, ~admitted))
        broken += ~admitted
        rows = np.flatnonzero(open_still & ~admitted) + at.start
        reasons += rule.reasons(room, request, rows.tolist()) if len(rows) else []
        open_still = open_still & admitted
    change = _smallest_change(room, request, at, objecting, broken)
    because = request.home_reason
    if request.awaited_path and request.home is None:
        because, change = request.awaited_path
    if _has_it_itself(room, request, at):
        change += f", or {STOP_FIRST}"
    ordered = tuple(sorted(reasons, key=lambda reason: -reason[1]))
    has_data = bool(request.demand.volumes) and not request.home_reason
    others = len(request.companions)
    return Refusal(size, ordered, change, request.home or "", because, others, has_data)


def _smallest_change(
    room: Room,
    request: PlacementRequest,
    at: slice,
    objecting: list[tuple[Filter, Mask]],
    broken: Ints,
) -> str:
    """What would satisfy all rules that reject the node with the fewest objections.

    With equal numbers, the node that lacks least is used, then the one that the scheduler prefers.
    Nodes that meet the constraints, also those of its companions, come before all others: these may
    tie a task to its data. Among them, the closed node that the replica is leaving comes last.
    """
    if not len(broken) and request.home is None:
        return "add a node"
    if not len(broken):
        has_data = request.demand.volumes and not request.home_reason
        return f"bring {request.home} back{EMPTY if has_data else ''}"
    met = (CONSTRAINTS.admits(room, each, at) for each in (request, *request.companions))
    excluded = sum((~mask for mask in met if mask is not None), np.zeros_like(broken))
    left = _being_left(room, request, at)
    nearest = np.lexsort(
        (room.keys(request.demand)[at], _missing(room, request, at), broken, left, excluded)
    )
    place = int(nearest[0])
    rules = [rule for rule, objects in objecting if objects[place]]
    row = at.start + place
    remedies = dict.fromkeys(rule.remedy(room, request, row) for rule in rules)
    change = listed(list(remedies)) or "nothing: there is room now"
    return f"add a node that suits it, or {change}" if left[place] else change


def _being_left(room: Room, request: PlacementRequest, at: slice) -> Mask:
    """The cordoned or drained nodes where the replica still runs, if it could run on others. They
    were probably closed so that it leaves."""
    mask: Mask = np.zeros(at.stop - at.start, np.bool_)
    for name in request.current_nodes if request.home is None else ():
        if (row := room.candidates.row_of.get(name)) is not None:
            mask[row] = room.candidates.nodes[row].availability is not Availability.ACTIVE
    return mask


def _has_it_itself(room: Room, request: PlacementRequest, at: slice) -> bool:
    """Whether the task that this one replaces uses the room or the ports that it needs."""
    state, demands = room.state, room.demands
    for name in request.current_nodes:
        row = room.candidates.row_of.get(name, -1)
        if not at.start <= row < at.stop:
            continue
        old = [t for t in state.tasks_at(name) if t.wanted and t.replica.owner == request.service]
        for each in (demands.of(spec_key(task), state.spec_of(task)) for task in old):
            needs = dict(each.needs)
            has_room = all(
                n <= has[row] + needs.get(what, 0) for what, n, has in demanded(room, request)
            )
            if has_room and _suits_after(room, request, row, each):
                return True
    return False


def _suits_after(room: Room, request: PlacementRequest, row: int, old: Demand) -> bool:
    """Whether the row satisfies all rules but that for resources once a task with the demand *old*
    has released its ports."""
    for rule in (*FIXED, *CHANGING):
        admitted = rule.admits(room, request, slice(row, row + 1))
        if admitted is None or admitted.all():
            continue
        taken = (port for port in request.demand.ports if row in room.taken(port))
        if rule is not PORTS or any(port not in old.ports for port in taken):
            return False
    return True


def _missing(room: Room, request: PlacementRequest, at: slice) -> Ints:
    """How much each row lacks, in a unit in which resources can be added."""
    total = np.zeros(at.stop - at.start)
    for _, needed, has in demanded(room, request):
        total += np.maximum(needed - has[at], 0) / max(needed, 1)
    result: Ints = (total * 1_000_000).astype(np.int64)
    return result


def why_there(room: Room, request: PlacementRequest, rows: Sequence[int]) -> str:
    """The scheduler's explanation for tasks of *request* that were just placed on *rows*."""
    if request.home_reason:
        return request.home_reason
    if request.home is not None:
        return "its volumes lie here" if request.demand.volumes else "one on every suitable node"
    if request.preferred_node == room.candidates.names[rows[0]]:
        return "its sidecar has its data here"
    if len(rows) == 1:
        return f"{_neighbourhood(room, request, rows[0])}{_fullness(room, rows[0])}"
    return f"{_spread(room, request, rows)}the fullest nodes with the fewest first"


def _neighbourhood(room: Room, request: PlacementRequest, row: int) -> str:
    """How many tasks of the service are in the row's group, including the new one."""
    groups = room.candidates.groups(request.demand.spread)
    if not groups:
        return ""
    code, neighbours = groups[0].code, room.neighbours(request)
    name = groups[0].names[code.item(row)]
    if len(neighbours) == 1:
        return f"{name} now has {neighbours[row]} of {neighbours[row]}; "
    inside = sum(count for other, count in neighbours.items() if code[other] == code[row])
    return f"{name} now has {inside} of {sum(neighbours.values())}; "


def _fullness(room: Room, row: int) -> str:
    capacity, free = room.candidates.capacity[:2, row].tolist(), room.free.table[:2, row].tolist()
    cpu, memory = (
        100 - 100 * left // most if most else 0 for most, left in zip(capacity, free, strict=True)
    )
    return (
        f"the fullest of the nodes with the fewest that have room"
        f" (now CPU {cpu} %, memory {memory} % reserved)"
    )


def _spread(room: Room, request: PlacementRequest, rows: Sequence[int]) -> str:
    groups = room.candidates.groups(request.demand.spread)
    counts = np.bincount(rows)
    nodes = f"{many(int((counts > 0).sum()), 'node')}, at most {counts.max()} on one; "
    if not groups:
        return f"{many(len(rows), 'task')} on {nodes}"
    sizes = np.bincount(groups[0].code[list(rows)], minlength=len(groups[0].names)).tolist()
    parts = [f"{size} in {groups[0].names[group]}" for group, size in enumerate(sizes) if size]
    more = f" and {len(parts) - GROUPS_NAMED_MAX} more" if len(parts) > GROUPS_NAMED_MAX else ""
    return f"{', '.join(parts[:GROUPS_NAMED_MAX])}{more}, on {nodes}"
