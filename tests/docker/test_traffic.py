"""An app of several services on one engine: its names, its addresses, its published ports."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from random import randrange

import docker
import pytest

from agent.runtime.containers.body import LABEL_CLUSTER, LABEL_REPLICA
from cli.client import Client
from orb.tls import cluster_mark
from tests.cluster.harness import Cluster, a_cluster, free_port, patiently
from tests.docker.commands import run_in

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(os.geteuid() != 0, reason="addresses of services need root"),
]

SHOP = """
name: shop
services:
  web:
    image: orb-example:1
    command: [sh, -c, "echo web > /tmp/index.html; exec httpd -f -p 80 -h /tmp"]
    ports: ["{port}:80"]
    networks: {{default: {{aliases: [www]}}}}
  db:
    image: orb-example:1
    command: [sh, -c, "echo db > /tmp/index.html; exec httpd -f -p 8000 -h /tmp"]
    expose: [8000]
    container_name: shop-db
    deploy: {{replicas: 2}}
  worker:
    image: orb-example:1
    command: [sleep, "1000000"]
  own:
    image: orb-example:1
    command: [sleep, "1000000"]
    dns: [127.0.0.1]
"""


@dataclass
class Node:
    cluster: Cluster
    client: Client
    engine: docker.DockerClient
    mark: str

    def containers(self) -> dict[str, str]:
        found = self.engine.api.containers(filters={"label": f"{LABEL_CLUSTER}={self.mark}"})
        return {one["Labels"][LABEL_REPLICA].split("/", 2)[2]: one["Id"] for one in found}

    def run(self, container: str, *words: str) -> str:
        identity = self.containers()[container]
        code, output = run_in(self.engine.containers.get(identity), *words)
        return output.decode() if code == 0 else f"[{code}] {output.decode()}"

    def get(self, container: str, place: str) -> str:
        """What a service says to a container that knows its name."""
        name, _, port = place.partition(":")
        found = self.run(container, "nslookup", name).split("Address:")
        if len(found) < 3:
            return "no such name"
        address = found[2].split()[0]
        return self.run(container, "wget", "-O", "-", f"http://{address}:{port or 80}/")


@pytest.fixture
def removed(engine: docker.DockerClient) -> Iterator[list[str]]:
    marks: list[str] = []
    yield marks
    for mark in marks:
        ours = {"label": f"{LABEL_CLUSTER}={mark}"}
        for container in engine.api.containers(all=True, filters=ours):
            engine.api.remove_container(container["Id"], force=True, v=True)
        for network in engine.networks.list(filters=ours):
            network.remove()


@asynccontextmanager
async def a_node(
    folder: Path,
    engine: docker.DockerClient,
    removed: list[str],
    servers: tuple[str, ...] = ("s1",),
) -> AsyncIterator[Node]:
    with a_cluster(folder, servers) as cluster:
        mark = cluster_mark(folder / "certs" / "admin" / "ca.pem")
        removed.append(mark)
        cluster.start_agent("n1", "--runtime=docker")
        async with cluster.client() as client:
            yield Node(cluster, client, engine, mark)


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> str:
    """A network of services that no other cluster of this machine has."""
    mine = f"10.{randrange(211, 250)}.0.0/16"
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", mine)
    return mine


async def until_named(node: Node, network: str) -> None:
    """Wait until the node's DNS answers: containers that are made later ask it."""

    async def look() -> bool:
        return f"services answer network={network}" in node.cluster.log("n1")

    await patiently(look)


@pytest.mark.long
async def test_names_of_an_app_resolve_as_people_expect(
    tmp_path: Path, engine: docker.DockerClient, removed: list[str], network: str
) -> None:
    port = free_port()
    (tmp_path / "compose.yaml").write_text(SHOP.format(port=port))
    async with a_node(tmp_path, engine, removed) as node:
        await until_named(node, network)
        code, said = await node.cluster.orbctl(
            "apply", "-f", str(tmp_path / "compose.yaml"), "--timeout=60"
        )
        assert code == 0, said + node.cluster.log("n1")[-3000:]

        async def says(container: str, place: str, what: str) -> None:
            async def look() -> bool:
                return what in await asyncio.to_thread(node.get, container, place)

            try:
                await patiently(look, 15)
            except AssertionError:
                raise AssertionError(
                    f"{container} -> {place}: {node.get(container, place)}"
                ) from None

        for name in ("web", "www", "web.shop", "web.shop.default.orb"):
            await says("worker/1", name, "web\n")
        for name in ("db:8000", "shop-db:8000", "db.shop:8000"):
            await says("web/1", name, "db\n")
        await says("web/1", "web", "web\n")
        await says("own/1", "db:8000", "db\n")
        assert await asyncio.to_thread(node.get, "worker/1", "nosuch") == "no such name"
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        assert (await reader.read()).endswith(b"web\n")
        writer.close()


ON_DEMAND = """
name: shop
services:
  web:
    image: orb-example:1
    command: [sh, -c, "echo web > /tmp/index.html; exec httpd -f -p 80 -h /tmp"]
    ports: ["{port}:80"]
    stop_grace_period: 1s
    deploy: {{update_config: {{monitor: 1s}}}}
    x-orb:
      ingress: {{host: shop.example, tls: "off"}}
      autoscale: {{min: 0, max: 3, requests: 50/s, down_after: 5s}}
  worker:
    image: orb-example:1
    command: [sleep, "1000000"]
"""


@pytest.mark.long
async def test_a_service_that_nobody_uses_goes_and_the_next_requests_are_answered(
    tmp_path: Path, engine: docker.DockerClient, removed: list[str], network: str
) -> None:
    port = free_port()
    (tmp_path / "compose.yaml").write_text(ON_DEMAND.format(port=port))
    async with a_node(tmp_path, engine, removed, ("s1", "s2", "s3")) as node:
        await until_named(node, network)
        code, said = await node.cluster.orbctl(
            "apply", "-f", str(tmp_path / "compose.yaml"), "--timeout=60"
        )
        assert code == 0, said + node.cluster.log("n1")[-3000:]

        async def is_gone() -> bool:
            return await asyncio.to_thread(lambda: node.containers().keys() == {"worker/1"})

        async def ask(place: int, host: str) -> str:
            reader, writer = await asyncio.open_connection("127.0.0.1", place)
            writer.write(f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
            said = (await reader.read()).decode()
            writer.close()
            return said.rpartition("\r\n")[2]

        async def ask_all() -> None:
            async with asyncio.timeout(90):
                said = await asyncio.gather(
                    *(ask(port, "x") for _ in range(5)),
                    *(ask(80, "shop.example") for _ in range(5)),
                    asyncio.to_thread(node.get, "worker/1", "web"),
                )
            assert [one for one in said if "web\n" not in one] == []

        await patiently(is_gone)
        await ask_all()
        await patiently(is_gone)
        asking = asyncio.ensure_future(ask_all())
        node.cluster.kill(await node.cluster.leader())
        await asking


UNEXPOSED = """
name: shop
services:
  home:
    image: orb-example:1
    command: [sh, -c, "echo home > /tmp/index.html; exec httpd -f -p {port} -h /tmp"]
    network_mode: host
    x-orb: {{ingress: {{host: home.example, port: {port}, tls: "off"}}}}
  high:
    image: orb-example:1
    command: [sh, -c, "echo high > /tmp/index.html; exec httpd -f -p 51821 -h /tmp"]
    x-orb: {{ingress: {{host: high.example, port: 51821, tls: "off"}}}}
"""


@pytest.mark.long
async def test_an_ingress_reaches_a_port_that_nothing_exposes(
    tmp_path: Path, engine: docker.DockerClient, removed: list[str], network: str
) -> None:
    (tmp_path / "compose.yaml").write_text(UNEXPOSED.format(port=free_port()))
    async with a_node(tmp_path, engine, removed) as node:
        await until_named(node, network)
        code, said = await node.cluster.orbctl(
            "apply", "-f", str(tmp_path / "compose.yaml"), "--timeout=60"
        )
        assert code == 0, said + node.cluster.log("n1")[-3000:]

        async def ask(name: str) -> str:
            reader, writer = await asyncio.open_connection("127.0.0.1", 80)
            writer.write(f"GET / HTTP/1.0\r\nHost: {name}.example\r\n\r\n".encode())
            answer = (await reader.read()).decode()
            writer.close()
            return answer.rpartition("\r\n")[2]

        async def both_answer() -> bool:
            return [await ask("home"), await ask("high")] == ["home\n", "high\n"]

        await patiently(both_answer, 30)
