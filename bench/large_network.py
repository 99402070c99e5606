"""The leader's work for the container network of a large cluster, beside a cluster without one.

Repeat with: python -m bench.large_network [agents] [off] [on] [proxies]; the last is `on` with
proxies. Three servers and the sessions are real. The agents report networks and acknowledge routes,
but set up nothing (bench/fleet_network.py, bench/fleet_proxy.py).
"""

import asyncio
import json
import signal
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from statistics import median
from time import perf_counter
from typing import Final

from bench.endtoend import FILES, cpu_seconds, start_fleet
from bench.fleet import raise_file_limit
from bench.light_fleet import UNSETTLED
from cli.client import Client
from orb.errors import OrbError
from orb.spec import AppSpec, ContainerSpec, Mode, Port, ServiceSpec, TaskSpec
from tests.cluster.harness import Cluster, a_cluster

STEP_SECONDS: Final = 30.0
"""Each step is watched for this long, and until the cluster has been well for WELL_SECONDS."""
WELL_SECONDS: Final = 15.0
STEP_SECONDS_MAX: Final = 600.0
LOOK_EVERY_SECONDS: Final = 2.0
STALL_SECONDS: Final = 2
APPS: Final = 50
COUNTED: Final = {"new_leaderships": "this server leads", "new_sessions": "an agent has connected"}
OPTIONS: Final = {"off": (), "on": ("--network",), "proxies": ("--network", "--proxy")}


def an_app(name: str, mode: Mode) -> AppSpec:
    task = TaskSpec(container=ContainerSpec(image="bench:v1"), ports=(Port(target=80),))
    return AppSpec(name=name, services=(ServiceSpec(name="s", task=task, mode=mode, replicas=10),))


async def look(client: Client, agents: int, tasks: int) -> tuple[bool, int]:
    """Whether all nodes and tasks are ready, and how many nodes are suspect or down. A new leader
    shows nodes as ready before it has heard them."""
    try:
        status = await client.status()
        is_well = (status.nodes["ready"], status.services["ready"]) == (agents, tasks)
        is_well = is_well and all(node.heard_at for node in await client.nodes())
    except OrbError:  # the server is too busy
        return False, 0
    return is_well, status.nodes["suspect"] + status.nodes["down"]


def logged(cluster: Cluster, words: str) -> int:
    """How often the servers have logged these words."""
    return sum(cluster.log(name).count(words) for name in cluster.names)


@asynccontextmanager
async def step(cluster: Cluster, name: str, agents: int, tasks: int) -> AsyncIterator[Client]:
    """Print the leader's CPU time, when the cluster was last not well, and how many nodes were
    taken for lost although all run."""
    before = {one.pid: cpu_seconds(one.pid) for one in cluster.processes.values()}
    counts = {name: logged(cluster, words) for name, words in COUNTED.items()}
    began = perf_counter()
    passed, unwell, slowest, well, most_blamed = 0.0, 0.0, 0.0, False, 0
    async with cluster.client() as client:
        yield client
        while passed < (max(STEP_SECONDS, unwell + WELL_SECONDS) if well else STEP_SECONDS_MAX):
            await asyncio.sleep(LOOK_EVERY_SECONDS * max(1, agents / 2_000))  # a look is load too
            asked = perf_counter()
            well, blamed = await look(client, agents, tasks)
            passed, slowest = perf_counter() - began, max(slowest, perf_counter() - asked)
            unwell, most_blamed = unwell if well else passed, max(most_blamed, blamed)
    figures = {
        "leader_cpu_seconds": round(max(cpu_seconds(pid) - before[pid] for pid in before), 1),
        "watched_seconds": round(passed),
        "well_after_seconds": round(unwell) if well else None,
        "most_suspect_nodes": most_blamed,
        "slowest_look_seconds": round(slowest, 1),
        **{name: logged(cluster, words) - counts[name] for name, words in COUNTED.items()},
    }
    print(f"  {name}: {json.dumps(figures)}", flush=True)
    await wait_for_network(cluster.folder / UNSETTLED, began)


async def wait_for_network(file: Path, began: float) -> None:
    """Print when the container network is complete. Only a light fleet writes the *file*."""
    with suppress(FileNotFoundError):
        while (waiting := await asyncio.to_thread(file.read_text)) != "0":
            if waiting and perf_counter() - began > 2 * STEP_SECONDS_MAX:
                break
            await asyncio.sleep(LOOK_EVERY_SECONDS)
        passed = perf_counter() - began
        print(f"    {waiting} nodes wait for the network after {passed:.0f} s", flush=True)


async def apply(client: Client, apps: list[AppSpec]) -> None:
    """Apply one after the other, and print how long that takes. Repeats those that fail."""
    times, failed = [], 0
    while apps:
        began = perf_counter()
        try:
            await client.apply("default", apps[-1])
            apps.pop()
        except OrbError:
            if (failed := failed + 1) > APPS:
                raise
        times.append(perf_counter() - began)
        await asyncio.sleep(0.2)
    figures = f"median {median(times):.2f} s, slowest {max(times):.1f} s, {failed} failed"
    print(f"  apply: {figures}", flush=True)


async def steps(cluster: Cluster, agents: int) -> None:
    async with step(cluster, "all nodes join", agents, 0):
        pass
    async with step(cluster, f"{APPS} apps start", agents, 10 * APPS) as client:
        await apply(client, [an_app(f"app{number}", Mode.REPLICATED) for number in range(APPS)])
    tasks = 10 * APPS + agents
    async with step(cluster, "a global service starts", agents, tasks) as client:
        await apply(client, [an_app("everywhere", Mode.GLOBAL)])
    async with step(cluster, f"the leader stalls for {STALL_SECONDS} s", agents, tasks):
        process = cluster.processes[await cluster.leader()]
        process.send_signal(signal.SIGSTOP)
        try:
            await asyncio.sleep(STALL_SECONDS)
        finally:
            process.send_signal(signal.SIGCONT)
    leader = await cluster.leader()
    cluster.kill(leader)
    cluster.start(leader)
    async with step(cluster, "the leader is killed", agents, tasks):
        pass


def main() -> None:
    agents = int(sys.argv[1]) if sys.argv[1:] else 1_000
    raise_file_limit(FILES)
    for network in sys.argv[2:] or OPTIONS:
        print(f"{agents} agents, container network {network}", flush=True)
        with (
            tempfile.TemporaryDirectory(prefix="orb-bench-") as folder,
            a_cluster(Path(folder)) as cluster,
        ):
            fleet = start_fleet(cluster, agents, *OPTIONS[network])
            try:
                asyncio.run(steps(cluster, agents))
            finally:
                fleet.terminate()
                fleet.wait(60)


if __name__ == "__main__":
    main()
