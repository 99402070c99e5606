"""The leader's work for the container network of a large cluster, beside a cluster without one.

Repeat with: python -m bench.large_network [agents] [off] [on] [proxies]; the last is `on` with
proxies. Server and sessions are real. The agents report networks and acknowledge routes, but set up
nothing (bench/fleet_network.py, bench/fleet_proxy.py).
"""

import asyncio
import json
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from time import perf_counter
from typing import Final

from bench.endtoend import FILES, cpu_seconds, start_fleet
from bench.fleet import raise_file_limit
from cli.client import Client
from orb.errors import OrbError
from orb.spec import AppSpec, ContainerSpec, Mode, Port, ServiceSpec, TaskSpec
from tests.cluster.harness import Cluster, a_cluster

SERVER: Final = "s1"
STEP_SECONDS: Final = 30.0
"""Each step is watched for this long, or until the cluster is well again."""
STEP_SECONDS_MAX: Final = 180.0
APPS: Final = 50
OPTIONS: Final = {"off": (), "on": ("--network",), "proxies": ("--network", "--proxy")}


def an_app(name: str, mode: Mode) -> AppSpec:
    task = TaskSpec(container=ContainerSpec(image="bench:v1"), ports=(Port(target=80),))
    return AppSpec(name=name, services=(ServiceSpec(name="s", task=task, mode=mode, replicas=10),))


async def is_well(client: Client, agents: int, tasks: int) -> bool:
    with suppress(OrbError):  # the server is too busy
        status = await client.status()
        return (status.nodes["ready"], status.services["ready"]) == (agents, tasks)
    return False


@asynccontextmanager
async def step(cluster: Cluster, name: str, agents: int, tasks: int) -> AsyncIterator[Client]:
    """Print the leader's CPU time, and when a node or a task was last not ready."""
    pid = cluster.processes[SERVER].pid
    before, began = cpu_seconds(pid), perf_counter()
    passed, unwell, slowest, well = 0.0, 0.0, 0.0, False
    async with cluster.client() as client:
        yield client
        while passed < (STEP_SECONDS if well else STEP_SECONDS_MAX):
            await asyncio.sleep(1)
            asked = perf_counter()
            well = await is_well(client, agents, tasks)
            passed, slowest = perf_counter() - began, max(slowest, perf_counter() - asked)
            unwell = unwell if well else passed
    figures = {
        "leader_cpu_seconds": round(cpu_seconds(pid) - before, 1),
        "watched_seconds": round(passed),
        "well_after_seconds": round(unwell) if well else None,
        "slowest_status_seconds": round(slowest, 1),
    }
    print(f"  {name}: {json.dumps(figures)}", flush=True)


async def steps(cluster: Cluster, agents: int) -> None:
    async with step(cluster, "all nodes join", agents, 0):
        pass
    async with step(cluster, f"{APPS} apps start", agents, 10 * APPS) as client:
        for number in range(APPS):
            await client.apply("default", an_app(f"app{number}", Mode.REPLICATED))
            await asyncio.sleep(0.2)
    tasks = 10 * APPS + agents
    async with step(cluster, "a global service starts", agents, tasks) as client:
        await client.apply("default", an_app("everywhere", Mode.GLOBAL))
    cluster.kill(SERVER)
    cluster.start(SERVER)
    async with step(cluster, "the leader restarts", agents, tasks):
        pass


def main() -> None:
    agents = int(sys.argv[1]) if sys.argv[1:] else 1_000
    raise_file_limit(FILES)
    for network in sys.argv[2:] or OPTIONS:
        print(f"{agents} agents, container network {network}", flush=True)
        with (
            tempfile.TemporaryDirectory(prefix="orb-bench-") as folder,
            a_cluster(Path(folder), (SERVER,)) as cluster,
        ):
            fleet = start_fleet(cluster, agents, *OPTIONS[network])
            try:
                asyncio.run(steps(cluster, agents))
            finally:
                fleet.terminate()
                fleet.wait(60)


if __name__ == "__main__":
    main()
