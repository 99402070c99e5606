"""Renaming a service creates a new one; clients of its host or port must not notice."""

import pytest

from controlplane.state import predecessors, releases
from tests.simulation.__main__ import report
from tests.simulation.life import simulate_names
from tests.soak import blocks


@pytest.mark.parametrize("seed", blocks(8, tested=4))
def test_a_service_gets_another_name_and_nobody_goes_unanswered(seed: int) -> None:
    outcome = simulate_names(seed, nodes=2 + seed % 4, seconds=60)
    assert not outcome.wrong, report(outcome)


def test_removing_a_service_at_once_would_be_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(releases, predecessors.still_serving.__name__, lambda *_: ({}, {}))
    assert any(simulate_names(seed, nodes=3, seconds=60).wrong for seed in range(4))
