"""Hung tasks are replaced where that helps, and no database pays for it."""

import pytest

from tests.reconcilers.hung_tasks import broken
from tests.soak import blocks

WORLDS_PER_BLOCK = 50


@pytest.mark.parametrize("block", blocks(30, tested=2))
def test_the_service_returns_and_databases_run_on(block):
    seeds = range(block * WORLDS_PER_BLOCK, (block + 1) * WORLDS_PER_BLOCK)
    assert [found for found in map(broken, seeds) if found] == []
