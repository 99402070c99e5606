"""A command may arrive before any pass of a release: all reconcilers then act on one view."""

import pytest

from tests.reconcilers.same_pass import broken
from tests.soak import blocks

RELEASES_PER_BLOCK = 20


@pytest.mark.parametrize("block", blocks(30, tested=2))
def test_no_command_in_a_release_takes_a_service_down_needlessly(block):
    seeds = range(block * RELEASES_PER_BLOCK, (block + 1) * RELEASES_PER_BLOCK)
    assert [found for found in map(broken, seeds) if found] == []
