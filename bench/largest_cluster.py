"""A leader with a core of its own, and as many nodes as Orb supports.

Repeat with: python -m bench.largest_cluster [nodes]. It has the steps of bench.large_network. The
other two servers and the nodes (bench/light_fleet.py) share the remaining cores.
"""

import asyncio
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from bench.endtoend import FILES
from bench.fleet import raise_file_limit
from bench.large_network import COUNTED, steps
from orb.concurrency import run_until_first_ends
from tests.cluster.harness import Cluster, a_cluster

CORES: Final = sorted(os.sched_getaffinity(0))


@contextmanager
def a_fleet(cluster: Cluster, nodes: int) -> Iterator[subprocess.Popen[bytes]]:
    cluster.authority.save(cluster.folder / "ca")
    servers = ",".join(f"127.0.0.1:{client}" for client, _ in cluster.ports.values())
    words = [sys.executable, "-m", "bench.light_fleet", str(cluster.folder / "ca"), servers]
    with subprocess.Popen([*words, str(nodes)], stdout=subprocess.PIPE) as fleet:
        try:
            assert fleet.stdout is not None
            assert fleet.stdout.readline(), "the fleet has not started"
            yield fleet
        finally:
            fleet.terminate()


async def give_core_to_leader(cluster: Cluster) -> None:
    """The logs tell who leads: a busy server may not answer."""
    terms = dict.fromkeys(cluster.names, 0)
    while True:
        for name in cluster.names:
            before, terms[name] = terms[name], cluster.log(name).count(COUNTED["new_leaderships"])
            for other, process in cluster.processes.items() if terms[name] > before else ():
                pin(process.pid, CORES[:1] if other == name else CORES[1:])
        await asyncio.sleep(1)


def pin(pid: int, cores: list[int]) -> None:
    for thread in Path(f"/proc/{pid}/task").glob("*"):
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), cores)


def main() -> None:
    nodes = int(sys.argv[1]) if sys.argv[1:] else 5_000
    if not CORES[1:]:
        sys.exit("this benchmark needs two cores")
    raise_file_limit(FILES)
    pin(os.getpid(), CORES[1:])
    print(f"{nodes} nodes", flush=True)
    with (
        tempfile.TemporaryDirectory(prefix="orb-bench-") as folder,
        a_cluster(Path(folder)) as cluster,
        a_fleet(cluster, nodes),
    ):
        asyncio.run(run_until_first_ends(steps(cluster, nodes), give_core_to_leader(cluster)))


if __name__ == "__main__":
    main()
