"""A canary that fails every request never advances, whatever happens around it."""

import pytest

from tests.reconcilers.bad_canaries import broken
from tests.soak import blocks

WORLDS_PER_BLOCK = 40


@pytest.mark.parametrize("block", blocks(30, tested=2))
def test_the_good_version_returns_and_a_remedy_helps(block):
    seeds = range(block * WORLDS_PER_BLOCK, (block + 1) * WORLDS_PER_BLOCK)
    assert [found for found in map(broken, seeds) if found] == []
