"""The real state machine under Raft. Repeat with: python -m bench.state [--tasks N].

Three servers have a state of 100 MB and four clients that write. Measures the delay of a 1 ms timer
in the leader's loop, in turns without and with a snapshot, and the duration of an entry with 10,000
placements. Before that, it measures the CPU time for which a snapshot blocks the interpreter.
"""

import argparse
import asyncio
import json
import statistics
import time
from collections.abc import Mapping, Sequence
from typing import Any

from controlplane.main import tune
from tests.raft.heavy import TASKS_PER_100_MB, Heavy
from tests.raft.servers import Cluster, Server

WRITERS = 4
BYTES = 256


async def ask(server: Server, **question: str) -> Mapping[str, Any]:
    """Send a question that may take minutes."""
    reader, writer = await asyncio.open_connection("127.0.0.1", server.control, limit=2**28)
    writer.write(json.dumps(question).encode() + b"\n")
    answer: Mapping[str, Any] = json.loads(await reader.readline())
    writer.close()
    return answer


def at(part: float, times: Sequence[float]) -> float:
    """That quantile of *times*, in milliseconds."""
    ordered = sorted(times)
    return ordered[min(len(ordered) - 1, int(len(ordered) * part))] * 1e3


def held(tasks: int, rounds: int) -> None:
    """The CPU time for copying the state, and for the longest encoded part."""
    machine = Heavy(tasks)
    tune()
    for _ in range(rounds):
        started = time.thread_time()
        chunks = iter(machine.snapshot())
        forked = time.thread_time() - started
        parts = []
        done = False
        while not done:
            started = time.thread_time()
            done = next(chunks, None) is None
            parts.append(time.thread_time() - started)
        print(
            f"processor time: forking the state {forked * 1e3:.1f} ms; {len(parts)} parts encoded, "
            f"the longest in {max(parts) * 1e3:.1f} ms"
        )


async def pauses(leader: Server, rounds: int) -> None:
    """The delays of timers without and with a snapshot, in turns, while others write."""
    without: list[float] = []
    during: list[float] = []
    worst: list[tuple[float, float]] = []
    for _ in range(rounds):
        quiet = await ask(leader, do="lag", ms="1500", snapshot="no")
        busy = await ask(leader, do="lag", ms="0", snapshot="yes")
        if not busy["lags"]:
            print("no further snapshot: the writers have ended, because this machine is slow")
            break
        without += quiet["lags"]
        during += busy["lags"]
        worst.append((max(quiet["lags"]), max(busy["lags"])))
        print(
            f"snapshot of {busy['bytes'] / 1e6:.0f} MB in {busy['seconds']:.2f} s; forking the "
            f"state {busy['copied'] * 1e3:.1f} ms; longest pause {worst[-1][1] * 1e3:.1f} ms "
            f"(before it {worst[-1][0] * 1e3:.1f} ms)"
        )
    for name, lags in (("without a snapshot", without), ("with one", during)):
        print(
            f"{name:20} {len(lags):6} timers, late p50 {at(0.5, lags):.2f}  p99 "
            f"{at(0.99, lags):.2f}  p99.9 {at(0.999, lags):.2f}  max {at(1, lags):.1f} ms"
        )
    quiet_ms, busy_ms = (statistics.median(pair[turn] for pair in worst) * 1e3 for turn in (0, 1))
    print(f"median of the longest pauses: {busy_ms:.1f} ms with, {quiet_ms:.1f} ms without")


async def measure(tasks: int, rounds: int) -> None:
    """Run three servers that start with the same state."""
    cluster = Cluster(3, "--snapshot-every=0", f"--tasks={tasks}", module="tests.raft.heavy")
    await cluster.start()
    try:
        leader = await cluster.leader(within=120.0)
        writing = asyncio.ensure_future(
            ask(leader, do="load", writers=str(WRITERS), ms=str(rounds * 3500), bytes=str(BYTES))
        )
        await pauses(leader, rounds)
        times = (await writing)["times"]
        print(
            f"meanwhile {len(times)} writes, p50 {at(0.5, times):.1f}, p99 {at(0.99, times):.1f} ms"
        )
        leader = await cluster.leader()
        times = (await ask(leader, do="placements", rounds=str(rounds)))["times"]
        median = statistics.median(times) * 1e3
        print(
            f"10,000 placements agreed on and applied: median {median:.0f}, "
            f"best {min(times) * 1e3:.0f}, worst {max(times) * 1e3:.0f} ms of {len(times)}"
        )
    finally:
        await cluster.stop()


def main() -> None:
    """Print the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, default=TASKS_PER_100_MB)
    parser.add_argument("--rounds", type=int, default=6)
    chosen = parser.parse_args()
    held(chosen.tasks, chosen.rounds)
    asyncio.run(measure(chosen.tasks, chosen.rounds))


if __name__ == "__main__":
    main()
