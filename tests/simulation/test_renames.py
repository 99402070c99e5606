"""Simulations in which users rename nodes. `make sim-renames` runs more."""

import pytest

from tests.simulation.__main__ import report
from tests.simulation.renamed_nodes import simulate_renames
from tests.soak import blocks

FIRST_SEED = 1_800_004


@pytest.mark.parametrize("number", blocks(12, tested=1))
def test_renamed_nodes_break_no_promise(number: int) -> None:
    outcome = simulate_renames(FIRST_SEED + number)
    assert not outcome.wrong, report(outcome)
