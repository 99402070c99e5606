"""The rule that keeps a replica of a database off the bound folder of another one."""

from collections.abc import Sequence

import numpy as np

from controlplane.scheduler.amounts import Mask
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.room import Room


def has_no_sibling(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    """The rows without the database files of another replica."""
    if not request.sibling_folders:
        return None
    names, row_of = room.candidates.names, room.candidates.row_of
    mask: Mask = np.ones(len(names), np.bool_)
    for nodes, own in request.sibling_folders:
        if nodes not in room.without_copies:
            room.without_copies[nodes] = np.array([one not in nodes for one in names], np.bool_)
        free = room.without_copies[nodes].copy()
        free[[row_of[one] for one in own if one in row_of]] = True
        mask &= free
    return mask[at]


def why_sibling(_: Room, __: PlacementRequest, rows: Sequence[int]) -> list[tuple[str, int]]:
    """The objection to these rows."""
    return [("its bound folder has the database of another replica", len(rows))]


def leave_sibling(_: Room, __: PlacementRequest, ___: int) -> str:
    """No change of such a node is safe."""
    return "let the node with its files take it, or copy them to one without a replica"
