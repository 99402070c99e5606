"""The rules that keep a replica off the bound folder or the volume of another one."""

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


def has_own_volumes(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    """The rows where no other replica has its volumes, or is about to create them."""
    if not request.needs_own_volumes or request.home is not None:
        return None
    mask: Mask = np.ones(len(room.candidates.names), np.bool_)
    mask[[room.candidates.row_of[name] for name in request.sibling_volumes]] = False
    mask[list(room.neighbours(request))] = False
    return mask[at]


def why_shared(_: Room, __: PlacementRequest, rows: Sequence[int]) -> list[tuple[str, int]]:
    """The objection to these rows."""
    return [("its volume there has the data of another replica", len(rows))]


def add_node(room: Room, request: PlacementRequest, row: int) -> str:
    """The safe change, and the one that allows sharing. Where a limit or a port excludes the row
    too, it has the words of that rule, so that they appear once."""
    if row in room.neighbours(request) and (request.demand.per_node_max or request.demand.ports):
        return "add a node that suits it" if request.demand.per_node_max else "add a node"
    return "add a node that suits it, or set `max_replicas_per_node: 2` if both may write to it"
