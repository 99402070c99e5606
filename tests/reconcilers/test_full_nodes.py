"""A replica that has served does not end up down, whatever a release wants of nearly full nodes."""

import pytest

from tests.reconcilers.full_nodes import left_down
from tests.soak import blocks

WORLDS_PER_BLOCK = 30
FAILED_ONCE = (30, 41, 48, 81, 108, 112, 139, 174, 236, 260, 294, 379, 893, 2067, 2629)
AT_THE_LIMIT = (327, 330, 373, 793, 914, 1069, 1453, 1553, 2299)
"""A replica finds no room: the release is rolled back, or its service is reported as failing."""


@pytest.mark.parametrize("block", blocks(30, tested=1))
def test_what_has_served_still_serves(block: int) -> None:
    seeds = range(block * WORLDS_PER_BLOCK, (block + 1) * WORLDS_PER_BLOCK)
    assert [found for found in map(left_down, seeds) if found] == []


@pytest.mark.parametrize("seed", FAILED_ONCE)
def test_so_it_does_in_a_world_that_failed_once(seed: int) -> None:
    assert left_down(seed) == ""


@pytest.mark.parametrize("seed", AT_THE_LIMIT)
def test_a_replica_that_lost_its_room_returns_with_a_rollback_or_is_reported(seed: int) -> None:
    assert left_down(seed) == ""
