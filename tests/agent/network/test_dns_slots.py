"""How callers share the DNS server."""

from agent.network.dns_slots import Slots
from orb.clock import SystemClock


def test_each_owner_leaves_half_of_the_free_slots_and_released_ones_return() -> None:
    slots = Slots(8, SystemClock(), "full")
    for _ in range(2):
        taken = "".join(owner for owner in "abcdef" for _ in range(20) if slots.take(owner))
        assert taken == "aaaaaaaabbbbccde"
        for owner in taken:
            slots.release(owner)
