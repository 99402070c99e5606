"""A rollout of 20 replicas, one and five at a time, compared with the same engine without Orb.

Without Orb, a simple loop starts and stops the same containers in the same order.

Repeat with: python -m bench.rollout [replicas] [rounds]. Needs a Docker Engine and orb-example:1
(`make images`). Both start a new container before they stop an old one, and take turns. Orb also
waits until the new one answers, and until no proxy uses the old one.
"""

import asyncio
import statistics
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from time import perf_counter
from typing import Final

import docker

from agent.runtime.containers.body import LABEL_CLUSTER
from cli.client import Client
from cli.queries import Query
from orb.cluster import RolloutView
from orb.ids import Millis
from orb.resources import Resources
from orb.spec import AppSpec, ContainerSpec, Port, ServiceSpec, TaskSpec, UpdateConfig
from orb.tls import cluster_mark
from tests.cluster.harness import a_cluster, patiently

IMAGE: Final = "orb-example:1"
NODES: Final = ("n1", "n2", "n3")
LABEL: Final = "orb.bench.rollout"
GRACE_S: Final = 10
PARALLELISMS: Final = (1, 5)


def raw(engine: docker.DockerClient, count: int, parallelism: int) -> float:
    """Seconds in which the engine alone replaces *count* containers, so many at a time."""
    api = engine.api
    network = engine.networks.create("orb-bench-rollout", labels={LABEL: "raw"})
    config = api.create_host_config(
        network_mode=network.id, mem_limit=64 << 20, port_bindings={8080: ("127.0.0.1", None)}
    )

    def start(_: int) -> str:
        made = api.create_container(IMAGE, labels={LABEL: "raw"}, ports=[8080], host_config=config)
        api.start(made["Id"])
        return str(made["Id"])

    def replace(old: str) -> None:
        start(0)
        api.stop(old, timeout=GRACE_S)
        api.remove_container(old)

    try:
        with ThreadPoolExecutor(8) as pool:
            old = list(pool.map(start, range(count)))
        began = perf_counter()
        with ThreadPoolExecutor(parallelism) as pool:
            list(pool.map(replace, old))
        return perf_counter() - began
    finally:
        for container in api.containers(all=True, filters={"label": LABEL}):
            api.remove_container(container["Id"], force=True)
        network.remove()


def an_app(version: int, count: int, parallelism: int) -> AppSpec:
    """The same containers with another value of a variable."""
    task = TaskSpec(
        container=ContainerSpec(
            image=IMAGE,
            environment={"VERSION": str(version)},
            stop_grace_period_ms=Millis(GRACE_S * 1_000),
        ),
        reservations=Resources(milli_cpus=20, memory_bytes=8 << 20),
        limits=Resources(memory_bytes=64 << 20),
        ports=(Port(target=8080),),
    )
    update = UpdateConfig(parallelism=parallelism, monitor_ms=Millis(0))
    web = ServiceSpec(name="web", task=task, replicas=count, update=update)
    return AppSpec(name="rollout", services=(web,))


class Orb:
    """A cluster that replaces its containers with each version."""

    def __init__(self, client: Client, engine: docker.DockerClient, mark: str) -> None:
        self._client, self._engine = client, engine
        self._ours = {"label": f"{LABEL_CLUSTER}={mark}"}
        self._version = 0

    async def begin(self, count: int) -> None:
        """Start *count* containers of the first version."""
        await self._roll(count, 0)

    async def replace(self, count: int, parallelism: int) -> float:
        """Seconds from `apply` until the new version is ready and the old one has ended."""
        began = perf_counter()
        await self._roll(count, parallelism)
        return perf_counter() - began

    async def end(self) -> None:
        """Stop everything."""
        await self._client.delete("default", "rollout")

        async def empty() -> bool:
            return not self._engine.api.containers(all=True, filters=self._ours)

        await patiently(empty, 120)

    async def _roll(self, count: int, parallelism: int) -> None:
        self._version += 1
        applied = await self._client.apply("default", an_app(self._version, count, parallelism))

        async def done() -> bool:
            views = await self._client.get(Query(kind="rollouts", app="rollout"))
            statuses = {(v.release, v.status, v.old) for v in views if isinstance(v, RolloutView)}
            return statuses == {(applied.release, "done", 0)}

        await patiently(done, 300)


async def compare(count: int, rounds: int) -> None:
    """Measure in turns, and print medians and ratio for each parallelism."""
    engine = docker.from_env()
    with tempfile.TemporaryDirectory() as folder, a_cluster(Path(folder)) as cluster:
        mark = cluster_mark(Path(folder) / "certs" / "admin" / "ca.pem")
        for node in NODES:
            cluster.start_agent(node, "--runtime=docker")
        async with cluster.client() as client:

            async def joined() -> bool:
                return len(await client.nodes()) == len(NODES)

            await patiently(joined, 60)
            orb = Orb(client, engine, mark)
            await orb.begin(count)
            for parallelism in PARALLELISMS:
                pairs = [
                    (raw(engine, count, parallelism), await orb.replace(count, parallelism))
                    for _ in range(rounds)
                ]
                floor, ours = (statistics.median(each) for each in zip(*pairs, strict=True))
                print(
                    f"{count} replicas, {parallelism} at a time: engine alone {floor:.2f} s, "
                    f"orb {ours:.2f} s: {ours / floor:.2f} times (medians of {rounds})"
                )
            await orb.end()


def main() -> None:
    """Read the arguments and compare."""
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 20
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 3
    print(f"python -m bench.rollout {count} {rounds}")
    asyncio.run(compare(count, rounds))


if __name__ == "__main__":
    main()
