"""Chooses the nodes for the tasks of one request, within the room that is free."""

from typing import Final

from controlplane.scheduler.explain import reachable
from controlplane.scheduler.fill import fill
from controlplane.scheduler.filters import admitted
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.room import Room
from controlplane.scheduler.scores import best, by_disk

ONE_BY_ONE_MAX: Final = 2
"""Up to this many tasks of a group, placing each alone is faster than sorting."""


def place(room: Room, request: PlacementRequest, count: int) -> list[int]:
    """Reserve rows for up to *count* tasks of *request*, in order."""
    is_updated = bool(
        request.current_nodes and request.demand.per_node_max
    )  # on its own node, it adds no replica
    if (
        count > ONE_BY_ONE_MAX
        and request.home is None
        and request.cordoned_node is None
        and not is_updated
    ):
        return _place_at_once(room, request, count)
    at = reachable(room, request)
    rows: list[int] = []
    while len(rows) < count:
        row = choose(room, request, at)
        if row is None:
            break
        room.take(request, row)
        rows.append(row)
    return rows


def exchange_home(room: Room, request: PlacementRequest) -> None:
    """Give it the first of its other homes that takes it now, unless its present one does."""
    home, others = request.home, request.other_homes
    if not (home and others) or admitted(room, request, reachable(room, request)).any():
        return
    takes = admitted(room, request, room.all)[[*map(room.candidates.row_of.__getitem__, others)]]
    if takes.any():
        request.home = others.pop(int(takes.argmax()))
        others.append(home)


def _place_at_once(room: Room, request: PlacementRequest, count: int) -> list[int]:
    rows: list[int] = []
    for mask in by_disk(room, request, admitted(room, request, room.all), room.all):
        if len(rows) < count and len(filled := fill(room, request, mask, count - len(rows))):
            room.take_many(request, filled)
            rows += filled.tolist()
    return rows


def choose(room: Room, request: PlacementRequest, at: slice) -> int | None:
    """The row for one task; its own cordoned node is preferred, then its preferred one."""
    for name in filter(None, (request.cordoned_node, request.preferred_node)):
        room.census(request)  # count neighbours before adding the new task
        row = room.candidates.row_of[name]
        if at.start <= row < at.stop and admitted(room, request, slice(row, row + 1)).all():
            return row
    return best(room, request, admitted(room, request, at), at)
