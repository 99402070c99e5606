"""The rule for tasks that take their command from the image: a node that runs processes has no
images, so such a task would fail there at every start."""

from collections.abc import Sequence

from controlplane.scheduler.amounts import Mask
from controlplane.scheduler.placement_request import PlacementRequest
from controlplane.scheduler.room import Room


def has_engine(room: Room, request: PlacementRequest, at: slice) -> Mask | None:
    """The rows that can run the task. One that has no choice fails at once and says why, which is
    better than waiting for the deadline of its release."""
    if not request.demand.needs_image or request.home is not None:
        return None
    engines = room.mixed_engines
    return None if engines is None else engines[at]


def why_no_engine(_: Room, __: PlacementRequest, rows: Sequence[int]) -> list[tuple[str, int]]:
    """The objection to these rows."""
    return [("runs processes, and the service has no command", len(rows))]


def provide_engine(room: Room, _: PlacementRequest, row: int) -> str:
    """What would let the node take the task."""
    return f"install Docker on {room.candidates.names[row]}, or give the service a command"
