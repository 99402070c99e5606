"""Agreement on virtual time under every fault a seed can draw; each run ends in agreement."""

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.raft.faults import is_short, run_seed
from tests.raft.file_faults import run_file_seed
from tests.raft.test_trouble import leader_of, others
from tests.raft.world import World
from tests.soak import blocks

pytestmark = pytest.mark.long

HERE = Path(__file__).parent
KEPT = [
    line.split()[:2]
    for line in (HERE / "seeds.txt").read_text().splitlines()
    if line and not line.startswith("#")
]


@pytest.mark.parametrize(("seed", "kind"), KEPT)
def test_a_seed_that_once_broke_a_promise_keeps_it(seed: str, kind: str) -> None:
    kills = kind == "kills"
    run_seed(int(seed), members=kind != "plain", names=kind == "names" or kills, kills=kills)


def test_a_member_that_has_lost_its_disk_does_not_keep_the_log_long() -> None:
    world = World(3, 3)
    world.run(5.0)
    leader = leader_of(world)
    world.newcomer(others(world, leader)[0].name).wiped = True
    for _ in range(300):
        world.propose(leader)
        world.run(0.01)
    assert leader.server is not None
    assert is_short(leader.server)


@pytest.mark.parametrize("block", blocks(6, tested=1))
def test_nothing_acknowledged_is_lost_doubled_or_different(block: int) -> None:
    for seed in range(block * 10, (block + 1) * 10):
        counts = run_seed(seed, seconds=12.0)
        assert counts["acknowledged"] > 50
        assert counts["reads"] > 0


@pytest.mark.parametrize("block", blocks(6, tested=1))
def test_purges_leave_no_secret_and_a_stop_stores_lost_files(block: int) -> None:
    counts: Counter[str] = Counter()
    for seed in range(block * 20, (block + 1) * 20):
        counts += run_file_seed(seed)
    assert counts["purges"] > 100
    assert counts["repairs at a stop"] > 5


def test_a_run_is_the_same_in_every_process() -> None:
    program = "from tests.raft.faults import run_seed; print(sorted(run_seed(4, 8.0).items()))"
    outputs = {
        subprocess.run(
            [sys.executable, "-c", program],
            cwd=HERE.parents[1],
            env={**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": "."},
            capture_output=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }
    assert len(outputs) == 1
