"""Names and addresses between nodes with engines and networks of their own."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import docker
import pytest

from tests.cluster.harness import Cluster, a_cluster, patiently
from tests.cluster.wires import wired
from tests.docker.commands import run_in
from tests.docker.conftest import IMAGE
from tests.docker.engines import Engine, an_engine

pytestmark = [
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="addresses of services need root"),
]

NETWORK = "10.241.0.0/16"
SHOP = """
name: shop
services:
  web:
    image: orb-example:1
    command: [sh, -c, "echo web > /tmp/index.html; exec httpd -f -p 80 -h /tmp"]
    expose: [80]
    networks: {default: {aliases: [www]}}
    stop_grace_period: 0s
    deploy: {replicas: 3, placement: {constraints: [node.name == n2]}}
  asker:
    image: orb-example:1
    command: [sleep, "1000000"]
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.name == n1]}}
"""


@dataclass(frozen=True)
class Lab:
    cluster: Cluster
    engines: tuple[Engine, ...]
    other: str
    """The address of n2."""

    def run(self, *words: str) -> str:
        """What a command says in the container on n1."""
        (container,) = self.engines[0].client.containers.list()
        return str(run_in(container, *words).output.decode())

    def address(self, name: str) -> str:
        found = self.run("nslookup", name).split("Address:")
        return found[2].split()[0] if len(found) > 2 else "no such name"

    def get(self, name: str) -> str:
        return self.run("wget", "-O", "-", f"http://{self.address(name)}/")


@asynccontextmanager
async def a_lab(folder: Path, here: docker.DockerClient) -> AsyncIterator[Lab]:
    image = b"".join(here.images.get(IMAGE).save(named=True))
    async with AsyncExitStack() as stack:
        wires = stack.enter_context(wired("n1", "n2"))
        machines = wires.machines.items()
        engines = tuple(stack.enter_context(an_engine(each.space)) for _, each in machines)
        cluster = stack.enter_context(a_cluster(folder, ("s1",), wires.address))
        for (name, machine), engine in zip(machines, engines, strict=True):
            engine.client.images.load(image)
            arguments = ("--runtime=docker", f"--docker-host={engine.host}")
            cluster.start_agent(name, *arguments, space=machine.space, address=machine.address)

        async def named() -> bool:
            said = f"services answer network={NETWORK}"
            return said in cluster.log("n1") and said in cluster.log("n2")

        await patiently(named)
        yield Lab(cluster, engines, wires.machines["n2"].address)


@pytest.mark.long
async def test_containers_find_services_of_other_nodes_by_name_also_without_servers(
    tmp_path: Path, engine: docker.DockerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    path = tmp_path / "compose.yaml"
    path.write_text(SHOP)
    async with a_lab(tmp_path, engine) as lab:
        code, said = await lab.cluster.orbctl("apply", "-f", str(path), "--timeout=90")
        assert code == 0, said + lab.cluster.log("n1") + lab.cluster.log("n2")

        def look() -> None:
            for name in ("web", "www", "web.shop", "web.shop.default.orb"):
                assert "web\n" in lab.get(name), name
            assert "service = 0 1 80 web.shop.default.orb" in lab.run(
                *("nslookup", "-type=srv", "_80._tcp.web")
            ).replace("\t", " ")
            assert lab.address("3.web.shop") == lab.other
            assert "NXDOMAIN" in lab.run("nslookup", "nosuch.shop.default.orb")

        await asyncio.to_thread(look)
        lab.cluster.kill("s1")
        await asyncio.to_thread(look)
