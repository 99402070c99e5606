"""Simulations in which a database runs on without its agent. `make sim-dead-agents` runs more."""

import pytest

from tests.simulation.__main__ import report
from tests.simulation.dead_agents import simulate_dead_agents
from tests.soak import blocks

FIRST_SEED = 104


@pytest.mark.parametrize("number", blocks(60, tested=4))
def test_a_database_that_other_nodes_reach_stays_the_only_one(number: int) -> None:
    outcome = simulate_dead_agents(FIRST_SEED + number)
    assert not outcome.wrong, report(outcome)


def test_a_database_gets_its_home_back_after_a_version_with_an_anonymous_volume() -> None:
    outcome = simulate_dead_agents(101)
    assert not outcome.wrong, report(outcome)
