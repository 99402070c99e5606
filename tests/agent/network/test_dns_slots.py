"""How callers share the DNS server."""

import resource

from agent.network.dns_slots import Slots
from orb.clock import SystemClock


def with_files(files: int, owner_max: int) -> Slots:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, limits[1]))
    try:
        return Slots(owner_max, SystemClock(), "full")
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def test_callers_leave_the_agent_files_for_all_else() -> None:
    found = [with_files(files, 1_000) for files in (1_024, 2_048, 4_096, 8_192)]
    taken = [sum(slots.take(str(owner)) for owner in range(5_000)) for slots in found]
    assert taken == [500, 1_000, 2_000, 2_000]


def test_each_owner_leaves_half_of_the_free_slots_and_released_ones_return() -> None:
    slots = with_files(4_096, 8)
    for _ in range(2):
        taken = "".join(owner for owner in "abcdef" for _ in range(20) if slots.take(owner))
        assert taken == "aaaaaaaabbbbccde"
        for owner in taken:
            slots.release(owner)
