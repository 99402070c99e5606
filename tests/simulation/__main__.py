"""`python -m tests.simulation --seed 7 --nodes 100`: runs one simulation and prints its hash and
any violation.

`--mixed 200` runs that many simulations that combine random features, starting with this seed.
With `--upgrade`, they begin while some servers are of the first release.
With `--dead-agents`, the agent of a database dies while its containers run on.
With `--renames`, users also rename nodes.
"""

import argparse
import sys
from collections.abc import Callable, Sequence
from typing import Final

from tests.simulation.dead_agents import simulate_dead_agents
from tests.simulation.life import Outcome, simulate
from tests.simulation.mixed import simulate_mixed
from tests.simulation.renamed_nodes import simulate_renames
from tests.simulation.upgrades import simulate_upgrade

SECONDS: Final = 60
NODES: Final = 10
MIXED_SECONDS: Final = 40
TAIL_LINES: Final = 80


def main() -> int:
    """Run the simulations of the command line; return 1 if an invariant was violated."""
    parser = argparse.ArgumentParser(prog="tests.simulation", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="everything follows from it")
    parser.add_argument("--nodes", type=int, default=0, help="10, or what the seed says")
    parser.add_argument("--seconds", type=int, default=0, help="of faults, before the quiet")
    parser.add_argument("--mixed", type=int, default=0, metavar="WORLDS")
    parser.add_argument("--upgrade", action="store_true", help="of the servers, in mixed worlds")
    parser.add_argument("--dead-agents", action="store_true", help="of databases, in mixed worlds")
    parser.add_argument("--renames", action="store_true", help="of nodes, in mixed worlds")
    given = parser.parse_args()
    if given.mixed:
        seeds = range(given.seed, given.seed + given.mixed)
        life = simulate_upgrade if given.upgrade else simulate_mixed
        life = simulate_dead_agents if given.dead_agents else life
        life = simulate_renames if given.renames else life
        return _mixed(life, seeds, given.nodes, given.seconds or MIXED_SECONDS)
    outcome = simulate(given.seed, given.nodes or NODES, given.seconds or SECONDS)
    sys.stdout.write(report(outcome))
    return 1 if outcome.wrong else 0


def _mixed(
    life: Callable[[int, int, int], Outcome], seeds: Sequence[int], nodes: int, seconds: int
) -> int:
    """Run simulations that combine features; print a line for each violation."""
    broken = 0
    for seed in seeds:
        outcome = life(seed, nodes, seconds)
        if outcome.wrong:
            broken += 1
            told = report(outcome) if len(seeds) == 1 else f"{seed}: {outcome.wrong}\n"
            sys.stdout.write(told)
            sys.stdout.flush()
    sys.stdout.write(f"{broken} of {len(seeds)} worlds broke a promise\n")
    return 1 if broken else 0


def report(outcome: Outcome) -> str:
    """The result in one line, with the end of the trace if an invariant was violated."""
    run = f"--seed {outcome.seed} --nodes {outcome.nodes} --seconds {outcome.seconds}"
    run += " --mixed 1" if outcome.is_mixed else ""
    run += " --upgrade" if outcome.is_upgraded else ""
    run += " --dead-agents" if outcome.has_dead_agents else ""
    run += " --renames" if outcome.has_renames else ""
    facts = f"{outcome.entries} entries, {outcome.tasks} tasks, trace {outcome.trace_hash}"
    if not outcome.wrong:
        return f"{run}: good; {facts}\n"
    tail = "\n".join(outcome.tail[-TAIL_LINES:])
    again = f"python -m tests.simulation {run}"
    return f"{tail}\n{run}: BROKEN: {outcome.wrong}\n{facts}; again: {again}\n"


if __name__ == "__main__":
    sys.exit(main())
