"""Networks of an app whose services run on nodes that know only each other's addresses."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import docker
import pytest

from agent.runtime.containers.body import LABEL_REPLICA
from cli.queries import Query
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

NETWORK = "10.242.0.0/16"
APP = """
name: shop
x-there: &there
  image: orb-example:1
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.name == n2]}, update_config: {monitor: 0s}}
x-here: &here
  image: orb-example:1
  command: [sleep, "1000000"]
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.name == n1]}, update_config: {monitor: 0s}}
services:
  api:
    <<: *there
    command: [sh, -c, "echo api > /tmp/index.html; exec httpd -f -p 5000 -h /tmp"]
    networks: [back]
    ports: ["8085:5000"]
  vault:
    <<: *there
    command: [sh, -c, "echo vault > /tmp/index.html; exec httpd -f -p 5001 -h /tmp"]
    networks: [inner]
  web: {<<: *here, networks: [front, back, inner]}
  edge: {<<: *here, networks: [front]}
  inside: {<<: *here, networks: [inner]}
networks: {front: {}, back: {}, inner: {internal: true}}
"""


@dataclass(frozen=True)
class Lab:
    """Two nodes with an engine each."""

    cluster: Cluster
    engine: Engine
    """That of n1."""

    async def get(self, replica: str, place: str) -> str:
        """What a container on n1 is answered; a static busybox asks for names by `nslookup`."""
        name, _, port = place.partition(":")
        found = [name]
        if not name[0].isdigit():
            said = await self.run(replica, "nslookup", name)
            found = [line.split()[1] for line in said.splitlines() if line.startswith("Address:")]
            found = found[1:]  # the first one is of who answers
        if not found:
            return "no such name"
        url = f"http://{found[0]}:{port}/"
        return await self.run(replica, "timeout", "3", "wget", "-q", "-O", "-", url)

    async def run(self, replica: str, *words: str) -> str:
        """What a command in a container on n1 says."""
        ours = {"label": f"{LABEL_REPLICA}=default/shop/{replica}"}
        (container,) = self.engine.client.containers.list(filters=ours)
        said = await asyncio.to_thread(run_in, container, *words)
        return str(said.output.decode()).strip()

    async def place_of(self, service: str, target: int) -> str:
        """Where other nodes reach a port of it."""
        async with self.cluster.client() as client:
            (found,) = await client.replicas(Query(kind="replicas", app="shop", service=service))
            (port,) = (each for each in found.ports if each.container == target)
            return f"{port.address}:{port.host}"


@asynccontextmanager
async def a_lab(folder: Path, here: docker.DockerClient) -> AsyncIterator[Lab]:
    image = b"".join(here.images.get(IMAGE).save(named=True))
    async with AsyncExitStack() as stack:
        wires = stack.enter_context(wired("n1", "n2"))
        engines = [stack.enter_context(an_engine(each.space)) for each in wires.machines.values()]
        cluster = stack.enter_context(a_cluster(folder, ("s1",), wires.address))
        for (name, machine), engine in zip(wires.machines.items(), engines, strict=True):
            engine.client.images.load(image)
            cluster.start_agent(
                name,
                "--runtime=docker",
                f"--docker-host={engine.host}",
                space=machine.space,
                address=machine.address,
                beside=engine.pid,
            )

        async def named() -> bool:
            said = f"services answer network={NETWORK}"
            return said in cluster.log("n1") and said in cluster.log("n2")

        await patiently(named)
        yield Lab(cluster, engines[0])


@pytest.mark.long
async def test_networks_are_apart_on_all_nodes_and_every_port_is_reached(
    tmp_path: Path, engine: docker.DockerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    path = tmp_path / "compose.yaml"
    path.write_text(APP)
    async with a_lab(tmp_path, engine) as lab:
        code, said = await lab.cluster.orbctl("apply", "-f", str(path), "--timeout=90")
        assert code == 0, said + lab.cluster.log("n1") + lab.cluster.log("n2")

        async def reached() -> bool:
            """That of vault is named nowhere: it is found once somebody listens."""
            return (await lab.get("web/1", "api:5000"), await lab.get("web/1", "vault:5001")) == (
                "api",
                "vault",
            )

        await patiently(reached)
        assert await lab.get("inside/1", "vault:5001") == "vault"
        for replica, place in (
            ("edge/1", "api:5000"),
            ("edge/1", "api.shop.default.orb:5000"),
            ("edge/1", "vault:5001"),
            ("inside/1", "api:5000"),
        ):
            assert await lab.get(replica, place) == "no such name", (replica, place)
        outside = await lab.place_of("api", 5000)
        assert await lab.get("web/1", outside) == "api"
        assert await lab.get("inside/1", outside) != "api"
