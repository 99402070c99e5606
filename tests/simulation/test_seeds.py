"""The simulated cluster: many short runs, each from one seed."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.simulation.__main__ import report
from tests.simulation.dead_agents import simulate_dead_agents
from tests.simulation.life import Outcome, simulate, simulate_calm
from tests.simulation.mixed import simulate_mixed
from tests.simulation.renamed_nodes import simulate_renames
from tests.simulation.upgrades import simulate_upgrade
from tests.soak import blocks

pytestmark = pytest.mark.long

SEEDS = Path(__file__).with_name("seeds.txt")
LIVES: dict[str, Callable[[int, int, int], Outcome]] = {
    "": simulate,
    "calm": simulate_calm,
    "mixed": simulate_mixed,
    "upgrade": simulate_upgrade,
    "dead-agents": simulate_dead_agents,
    "renames": simulate_renames,
}
SEEDS_PER_BLOCK = 5
KEPT_TESTED = 2
"""This many of the newest seeds that once failed run in `make test`: later changes of the
simulation have changed what older seeds produce."""


def kept_seeds() -> Iterator[tuple[int, int, int, str]]:
    for line in SEEDS.read_text().splitlines():
        if line and not line.startswith("#"):
            seed, nodes, seconds, *kind = line.partition(" - ")[0].split()
            yield int(seed), int(nodes), int(seconds), "".join(kind)


def newest_tested(kept: list[tuple[int, int, int, str]]) -> list[object]:
    """The newest seeds; the older ones run in `make soak`."""
    older = len(kept) - KEPT_TESTED
    return [
        pytest.param(*one, marks=pytest.mark.soak if number < older else ())
        for number, one in enumerate(kept)
    ]


@pytest.mark.parametrize("block", blocks(40, tested=1))
def test_short_lives_of_small_clusters_break_no_promise(block: int) -> None:
    for seed in range(block * SEEDS_PER_BLOCK, (block + 1) * SEEDS_PER_BLOCK):
        outcome = simulate(seed, nodes=2 + seed % 4, seconds=18)
        assert not outcome.wrong, report(outcome)


@pytest.mark.parametrize("block", blocks(10, tested=1))
def test_without_faults_nobody_goes_unserved(block: int) -> None:
    for seed in range(block * SEEDS_PER_BLOCK, (block + 1) * SEEDS_PER_BLOCK):
        outcome = simulate_calm(seed, nodes=2 + seed % 4, seconds=30)
        assert not outcome.wrong, report(outcome)


@pytest.mark.parametrize(("seed", "nodes", "seconds", "kind"), newest_tested(list(kept_seeds())))
def test_a_seed_that_failed_once_does_not_fail_again(
    seed: int, nodes: int, seconds: int, kind: str
) -> None:
    outcome = LIVES[kind](seed, nodes, seconds)
    assert not outcome.wrong, report(outcome)


@pytest.mark.parametrize(
    ("seed", "nodes", "seconds"),
    [(3, 200, 5), pytest.param(4, 1_000, 10, marks=pytest.mark.soak)],  # these settle soon
)
def test_many_nodes_break_no_promise(seed: int, nodes: int, seconds: int) -> None:
    outcome = simulate(seed, nodes, seconds)
    assert not outcome.wrong, report(outcome)


def test_a_world_does_not_depend_on_the_hash_seed_of_the_process() -> None:
    command = [sys.executable, "-m", "tests.simulation", "--seed=5", "--nodes=5", "--seconds=25"]
    results = {
        subprocess.run(
            command,
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("0", "4242")
    }
    assert len(results) == 1
    assert "good" in results.pop()


def test_another_seed_is_another_world() -> None:
    hashes = {simulate(seed, nodes=2, seconds=10).trace_hash for seed in range(2)}
    assert len(hashes) == 2
