"""The order of suitable nodes: spread over groups, then over nodes, then the fullest first.

Spreading uses tasks of the same service: the group (zone) with the fewest comes first, then the
node with the fewest. Packing uses the node: those with idle devices come last, then the least
remaining room, then the fullest, then the name. The packing order is one number per row, the key in
`Room`.
"""

import numpy as np

from controlplane.scheduler.amounts import Ints, Mask
from controlplane.scheduler.candidates import Groups
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.room import NEVER, Room


def neighbour_counts(room: Room, request: PlacementRequest) -> Ints | None:
    """The number of tasks of the service's other replicas on each row; None if there are none."""
    if not request.sibling_volumes and not room.neighbours(request):
        return None
    counts = _running(room, request)
    if users := request.sibling_volumes:
        rows = [*map(room.candidates.row_of.__getitem__, users)]
        counts[rows] = np.maximum(counts[rows], [*users.values()])
    return counts


def _running(room: Room, request: PlacementRequest) -> Ints:
    neighbours = room.neighbours(request)
    counts: Ints = np.zeros(len(room.candidates.names), np.int64)
    counts[list(neighbours)] = list(neighbours.values())
    return counts


def group_counts(groups: Groups, counts: Ints) -> Ints:
    """The number of tasks in each group, from the *counts* of all its rows."""
    return np.bincount(groups.code, weights=counts, minlength=len(groups.names)).astype(np.int64)


def by_disk(room: Room, request: PlacementRequest, mask: Mask, at: slice) -> tuple[Mask, ...]:
    """The parts of *mask* in order. Rows with a full disk come last: a task rarely starts there.
    Not those with its data, because it would start empty elsewhere."""
    full = room.candidates.disk_full[at]
    if len(mask) == 1 or not full.any():
        return (mask,)
    if request.demand.volumes:
        full = full & ~room.with_data(request.demand)[at]
    others = mask & ~full
    return (others, mask & full) if others.any() else (mask,)


def best(room: Room, request: PlacementRequest, mask: Mask, at: slice) -> int | None:
    """The first of the rows that *mask* (over *at*) allows; None if it allows none."""
    room.census(request)  # count neighbours before adding the new task
    mask = by_disk(room, request, mask, at)[0]
    # A global service has one row for each task: reading all rows each time would be quadratic.
    counts = neighbour_counts(room, request) if len(mask) > 1 else None
    if counts is not None:
        for groups in room.candidates.groups(request.demand.spread):
            mask = _fewest(group_counts(groups, counts)[groups.code[at]], mask)
        mask = _fewest(counts[at], mask)
        if request.sibling_volumes:  # rather a copy that is not in use
            mask = _fewest(_running(room, request)[at], mask)
    keys = np.where(mask, room.keys(request.demand)[at], NEVER)
    place = int(keys.argmin()) if len(keys) else 0
    return at.start + place if len(keys) and keys.item(place) < NEVER else None


def _fewest(counts: Ints, mask: Mask) -> Mask:
    """The rows in *mask* with the smallest count."""
    least = np.where(mask, counts, NEVER).min(initial=NEVER)
    fewest: Mask = mask & (counts == least)
    return fewest
