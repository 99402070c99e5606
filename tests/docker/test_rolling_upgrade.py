"""The upgrade of docs/install.md, while customers order in the book shop."""

import asyncio
import re
import shutil
from collections.abc import Collection
from importlib.metadata import version
from pathlib import Path

import pytest

from tests.cluster.harness import ROOT, SERVERS, Cluster, patiently
from tests.cluster.test_upgrade import agents_are, released, restart
from tests.docker.machines import Machine, machines, start_agent
from tests.docker.test_week import images
from tests.week.customers import Customers
from tests.week.shop import docker

__all__ = ["images", "released"]
pytestmark = [pytest.mark.docker, pytest.mark.soak, pytest.mark.timeout(900, func_only=True)]

NODES = ("n1", "n2")
IMAGES = [f"bookshop-{name}:1" for name in ("db", "redis", "proxy", "app")]
ORDERS_PER_STEP = 30


@pytest.mark.usefixtures("images")
async def test_it_loses_no_request_container_or_order(released: Path, tmp_path: Path) -> None:
    manifest = shutil.copytree(ROOT / "examples/bookshop", tmp_path / "shop") / "compose.yaml"
    manifest.write_text(re.sub(r" *build:.*\n", "", manifest.read_text()))
    docker("save", "--output", str(tmp_path / "images.tar"), *IMAGES)
    with machines(NODES, tmp_path, tmp_path / "images.tar") as found:
        nodes = found.values()
        customers = Customers([(node.address, 8090) for node in nodes], count=1)
        cluster = Cluster(tmp_path, SERVERS, found["n1"].wires.address)
        cluster.sources = dict.fromkeys([*SERVERS, *NODES], released)
        cluster.start()
        try:
            for node in nodes:
                start_agent(cluster, node)
            await have_joined(cluster)
            await orbctl(cluster, "apply", "-f", str(manifest))
            before = containers(nodes)
            with customers.shopping():
                await upgrade(cluster, nodes, customers)
                assert containers(nodes) == before
                await orbctl(cluster, "restart", "web")
            await orbctl(cluster, "restart", "db")  # its next container must find the volume
            query = ("psql", "--username=postgres", "--command=SELECT id FROM orders")
            stored = await orbctl(cluster, "exec", "db/1", "--", *query)
            await cluster.digests_agree()
        finally:
            cluster.close()

    assert customers.faults() == []
    assert set(customers.orders) - set(stored.split()) == set()


async def upgrade(cluster: Cluster, nodes: Collection[Machine], customers: Customers) -> None:
    for server in SERVERS:
        await restart(cluster, server, today=True)
        await have_ordered(customers)
    for node in nodes:
        cluster.terminate(node.name)
        del cluster.sources[node.name]
        start_agent(cluster, node)
        await have_joined(cluster)
        await have_ordered(customers)


async def have_joined(cluster: Cluster) -> None:
    versions = ["0.1.0" if node in cluster.sources else version("orb") for node in NODES]
    async with cluster.client() as client:
        await patiently(lambda: agents_are(client, versions))


async def have_ordered(customers: Customers) -> None:
    enough = len(customers.orders) + ORDERS_PER_STEP
    await patiently(lambda: asyncio.to_thread(lambda: len(customers.orders) >= enough))


async def orbctl(cluster: Cluster, *arguments: str) -> str:
    code, said = await cluster.orbctl(*arguments)
    assert code == 0, said
    return said


def containers(nodes: Collection[Machine]) -> list[str]:
    return [node.run("docker", "ps", "--quiet") for node in nodes]
