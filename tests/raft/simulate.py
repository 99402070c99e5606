"""Run many seeds of the simulation of agreement, and print what happened and was survived.

`python -m tests.raft.simulate --runs 10000 --seed 1 --keep runs.json`: with --keep it can be
interrupted and given again, and goes on where it was, as long as the code is the same.
Each seed runs twice: the second time with purges and lost files.
"""

import argparse
import gc
import hashlib
import json
import logging
import sys
import time
from collections import Counter
from pathlib import Path

from orb.errors import OrbError
from tests.raft.faults import run_seed
from tests.raft.file_faults import run_file_seed
from tests.raft.ledger import Broken

ROOT = Path(__file__).resolve().parents[2]
LENGTHS_S = (8, 20, 8, 10, 6, 15, 8, 6, 12, 7)
"""Virtual seconds under faults, by the last digit of the seed: many short runs find what is rare
at the beginning of a life, some long ones what needs a history."""
BUSY_EVERY = 7
"""Every so many runs have busy clients; what the others save goes into more runs."""
CALM_S = 0.15
SAVE_EVERY_RUNS = 25
SIMULATION = ("faults.py", "file_faults.py", "ledger.py", "simdisk.py", "world.py")


def code() -> str:
    """Which version of agreement and of its simulation this is."""
    paths = sorted((ROOT / "controlplane/raft").glob("*.py"))
    paths += [ROOT / "tests/raft" / name for name in SIMULATION]
    digest = hashlib.sha256()
    for path in paths:
        digest.update(path.name.encode() + path.read_bytes())
    return digest.hexdigest()[:12]


class Tally:
    """What all runs so far have come to."""

    def __init__(self, keep: Path | None, first: int) -> None:
        self.keep = keep
        self.first = self.next = first
        self.total: Counter[str] = Counter()
        self.broken: dict[int, str] = {}
        self.seconds = 0.0
        """Virtual time under faults."""
        if keep is not None and keep.exists():
            self._resume(json.loads(keep.read_text()))

    def _resume(self, kept: dict[str, object]) -> None:
        if kept["code"] != code() or kept["first"] != self.first:
            raise SystemExit(f"{self.keep} was written by other code or began elsewhere: remove it")
        self.next = int(str(kept["next"]))
        self.seconds = float(str(kept["seconds"]))
        total, broken = kept["total"], kept["broken"]
        assert isinstance(total, dict)
        assert isinstance(broken, dict)
        self.total = Counter(total)
        self.broken = {int(seed): why for seed, why in broken.items()}

    def run(self, seed: int, seconds: float) -> None:
        try:
            pace_s = 0.05 if seed % BUSY_EVERY == 0 else CALM_S
            self.total += run_seed(seed, seconds, pace_s=pace_s)
            self.total += run_file_seed(seed, seconds, pace_s=pace_s)
        except (Broken, AssertionError, OrbError) as error:
            self.broken[seed] = f"{type(error).__name__} {error}"
            sys.stdout.write(f"seed {seed}, {seconds} s: {self.broken[seed]}\n")
        self.seconds += 2 * seconds
        self.next = seed + 1

    def save(self) -> None:
        if self.keep is None:
            return
        kept = {
            "code": code(),
            "first": self.first,
            "next": self.next,
            "seconds": self.seconds,
            "total": self.total,
            "broken": self.broken,
        }
        beside = self.keep.with_suffix(".tmp")
        beside.write_text(json.dumps(kept, indent=1))
        beside.rename(self.keep)

    def report(self) -> None:
        for name, count in sorted(self.total.items()):
            sys.stdout.write(f"{name:32} {count:12,}\n")
        faults = sum(count for name, count in self.total.items() if name.startswith("fault: "))
        healed = self.total["fault: heal_network"]
        sys.stdout.write(
            f"{self.next - self.first:,} runs (seeds {self.first} to {self.next - 1}), "
            f"code {code()}, {self.seconds:,.0f} s of virtual time, {faults - healed:,} faults "
            f"(healings not counted): {len(self.broken)} broken {sorted(self.broken)}\n"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=100)
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seconds", type=float, help="virtual time under faults; else by the seed")
    parser.add_argument("--keep", type=Path, help="a file to go on from")
    chosen = parser.parse_args()
    logging.basicConfig(handlers=[logging.NullHandler()])  # expected errors would hide the result
    gc.disable()  # what circles there are go with the run; a run is small
    tally = Tally(chosen.keep, chosen.seed)
    begun, at = time.monotonic(), tally.next
    for seed in range(tally.next, chosen.seed + chosen.runs):
        tally.run(seed, chosen.seconds or LENGTHS_S[seed % len(LENGTHS_S)])
        done = tally.next - chosen.seed
        if done % SAVE_EVERY_RUNS == 0:
            tally.save()
            gc.collect()
        if done % (40 * SAVE_EVERY_RUNS) == 0:
            each = (time.monotonic() - begun) / (tally.next - at)
            left = (chosen.runs - done) * each / 60
            sys.stderr.write(
                f"{done:,} of {chosen.runs:,} runs, {len(tally.broken)} broken, "
                f"{left:.0f} minutes left\n"
            )
    tally.save()
    tally.report()
    raise SystemExit(bool(tally.broken))


if __name__ == "__main__":
    main()
