"""Finds replicas that have lately left the files in their bound folders on another node.

They look healthy, although their users miss data.
"""

from collections.abc import Iterator, Sequence
from itertools import chain, takewhile
from typing import Final

from controlplane.api.look import Filter, Look
from controlplane.api.nodes import listed
from controlplane.state import releases
from controlplane.state.moved_folders import LEFT
from controlplane.state.tables import Event
from orb.ids import ReplicaKey, ServiceKey

SHOWN_MS: Final = 24 * 3_600_000
_FOR_ONE: Final = (
    "if it misses them, merge them with its new files, or name their node in `placement`"
)
_FOR_SEVERAL: Final = (
    "if it misses them, compare before you copy: another replica may use the same folder"
)
"""`placement` would take all replicas to one copy."""


def problems(look: Look, wanted: Filter) -> Iterator[str]:
    """A line for each such service, until its replicas move again or its app has a new release."""
    found: dict[ServiceKey, list[str]] = {}
    for key, moves in sorted(_moves(look).items()):
        if wanted.takes(*key.owner):
            found.setdefault(key.owner, []).append(_told(moves))
    for service, messages in found.items():
        where = "" if service.environment == "default" else f" in {service.environment}"
        more = f" (and {len(messages) - 1} more)" if len(messages) > 1 else ""
        remedy = _FOR_ONE if look.state.services[service].spec.replicas <= 1 else _FOR_SEVERAL
        yield f"{service.app}.{service.service}{where}: {messages[0]}{more}; {remedy}"


def _moves(look: Look) -> dict[ReplicaKey, list[Event]]:
    """The recent events of each replica since the last release, the newest first. They begin with
    the move to its present node: later ones were those of stand-ins that have stopped."""
    stored = chain(reversed(look.state.events), reversed(look.state.lasting))
    recent = takewhile(lambda one: look.now - one.at <= SHOWN_MS, stored)
    moves: dict[ReplicaKey, list[Event]] = {}
    for event in (one for one in recent if one.kind == LEFT):
        key = ReplicaKey(event.environment, event.app, event.service, event.replica)
        release = releases.current(look.state, key.owner.owner)
        replica = look.state.replicas.get(key)
        counts = key in moves or (replica is not None and replica.bound == event.node)
        if counts and release is not None and release.at <= event.at:
            moves.setdefault(key, []).append(event)
    return moves


def _told(moves: Sequence[Event]) -> str:
    """The last move, and the nodes of earlier ones: the first of those has most of the files."""
    nodes = dict.fromkeys(node for one in reversed(moves) for node in one.nodes)
    earlier = [node for node in nodes if node not in moves[0].nodes]
    return moves[0].message + (f"; it has left older files on {listed(earlier)}" if earlier else "")
