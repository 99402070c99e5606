"""A replica that has served does not end up down, whatever a release wants of nearly full nodes."""

import pytest

from tests.reconcilers.full_nodes import left_down
from tests.soak import blocks

WORLDS_PER_BLOCK = 30
FAILED_ONCE = (30, 41, 48, 81, 108, 112, 139, 174, 236, 260, 294, 379, 893, 2067, 2629)
LOST_THEIR_ROOM = (327, 330, 373, 760, 793, 914, 1069, 1453, 1553, 2037, 2299, 2707, 2749, 4003)
"""A replica crashes or loses its node while the release needs more."""
NEVER_CAME_TO_REST = (2680, 2904)
HAD_A_SIDECAR_DOWN = (4966,)
STOPPED_FOR_AN_UPDATE = (3559, 3896, 5888, 6057)
NEW_ON_A_DRAINED_NODE = (4907,)


@pytest.mark.parametrize("block", blocks(30, tested=1))
def test_what_has_served_still_serves(block: int) -> None:
    seeds = range(block * WORLDS_PER_BLOCK, (block + 1) * WORLDS_PER_BLOCK)
    assert [found for found in map(left_down, seeds) if found] == []


@pytest.mark.parametrize(
    "seed", FAILED_ONCE + NEVER_CAME_TO_REST + HAD_A_SIDECAR_DOWN + NEW_ON_A_DRAINED_NODE
)
def test_so_it_does_in_a_world_that_failed_once(seed: int) -> None:
    assert left_down(seed) == ""


@pytest.mark.parametrize("seed", STOPPED_FOR_AN_UPDATE)
def test_a_replica_that_has_stopped_for_its_update_gets_the_room_it_counted_on(seed: int) -> None:
    assert left_down(seed) == ""


@pytest.mark.parametrize("longer_s", [0, 120])
@pytest.mark.parametrize("seed", LOST_THEIR_ROOM)
def test_a_replica_returns_although_the_release_needs_its_room(seed: int, longer_s: int) -> None:
    assert left_down(seed, longer_s) == ""
