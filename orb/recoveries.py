"""Tells servers that are left over from before an `orb-server recover`.

Each recovery has a random identity. The state lists those that its data has been through, the
oldest first, and an agent remembers the list of the last leader that it has obeyed.
"""

from collections.abc import Sequence
from typing import Final

from orb.errors import Conflict

RECOVERIES_MAX: Final = 100
"""Recoveries in a list; the oldest is dropped at the limit."""


class LeftOver(Conflict):
    """The agent has obeyed a server that was recovered from this cluster."""


def is_left_over(leader: Sequence[str], known: Sequence[str]) -> bool:
    """Whether an agent that remembers the recoveries *known* must refuse a *leader* with these.

    A leader whose last recovery the agent does not know is never refused: it may have been restored
    later from an older copy, and neither clocks nor terms can tell that.
    """
    return leader[-1] in known[:-1] if leader else bool(known)
