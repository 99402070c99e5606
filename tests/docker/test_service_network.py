"""Running containers keep their services when the servers get another `service-network`."""

import asyncio
import os
from pathlib import Path

import docker
import pytest

from tests.cluster.harness import patiently
from tests.docker.test_networks import NETWORK, a_lab

pytestmark = [
    pytest.mark.long,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="addresses of services need root"),
]

APP = """
name: shop
x-there: &there
  image: orb-example:1
  command: [sh, -c, "echo ok > /tmp/index.html; httpd -p 80 -h /tmp; exec httpd -f -p 5432 -h /tmp"]
  expose: [80, 5432]
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.name == n2]}, update_config: {monitor: 0s}}
x-here: &here
  <<: *there
  deploy: {placement: {constraints: [node.name == n1]}, update_config: {monitor: 0s}}
services:
  db: {<<: *there, networks: [default, inner]}
  web: {<<: *here}
  inside: {<<: *here, networks: [inner]}
  plain: {<<: *here, network_mode: bridge}
networks:
  inner: {internal: true}
"""
CALLERS = ("web/1", "inside/1", "plain/1")
NAME = "db.shop.default.orb"


@pytest.mark.parametrize("mesh", ["vxlan", pytest.param("off", marks=pytest.mark.soak)])
async def test_names_and_former_addresses_lead_to_services_after_each_change(
    tmp_path: Path, engine: docker.DockerClient, monkeypatch: pytest.MonkeyPatch, mesh: str
) -> None:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    monkeypatch.setenv("ORB_SERVER_MESH", mesh)
    path = tmp_path / "compose.yaml"
    path.write_text(APP)
    async with a_lab(tmp_path, engine) as lab:
        code, said = await lab.cluster.orbctl("apply", "-f", str(path), "--timeout=90")
        assert code == 0, said + lab.cluster.log("n1")
        known: list[str] = []

        async def reach(network: str) -> None:
            address = network.partition("/")[0].removesuffix("0") + known[0].rpartition(".")[2]
            known.append(address)

            async def reached() -> bool:
                for caller in CALLERS:
                    if address not in await lab.run(caller, "timeout", "2", "nslookup", NAME):
                        return False
                places = [f"{one}:{port}" for one in set(known) for port in (80, 5432)]
                return all([await lab.get(one, at) == "ok" for one in CALLERS for at in places])

            await patiently(reached)

        def change(network: str) -> None:
            lab.cluster.kill("s1")
            monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", network)
            lab.cluster.start("s1")

        known.append((await lab.run("web/1", "nslookup", NAME)).rpartition("Address: ")[2])
        await reach(NETWORK)
        change("10.243.7.0/24")
        await reach("10.243.7.0/24")

        lab.cluster.kill("n1")  # the next agent finds rules that lead away from the network
        change(NETWORK)
        lab.cluster.start_agent("n1")
        await reach(NETWORK)
        assert "service-network" not in (await lab.cluster.orbctl("status"))[1]


async def test_nodes_stay_reachable_if_the_network_is_their_own(
    tmp_path: Path, engine: docker.DockerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    monkeypatch.setenv("ORB_SERVER_MESH", "vxlan")
    path = tmp_path / "compose.yaml"
    path.write_text(APP.replace("web: {<<: *here}", 'web: {<<: *here, ports: ["8081:80"]}'))
    async with a_lab(tmp_path, engine) as lab:
        code, said = await lab.cluster.orbctl("apply", "-f", str(path), "--timeout=90")
        assert code == 0, said + lab.cluster.log("n1")
        node = (await lab.place_of("web", 80)).partition(":")[0]

        def change(network: str) -> None:
            lab.cluster.kill("s1")
            monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", network)
            lab.cluster.start("s1")

        async def is_named() -> bool:
            return (await lab.cluster.orbctl("status"))[1].count("is in use") == 2

        async def finds_services() -> bool:
            return await lab.get("web/1", f"{NAME}:80") == "ok"

        change(f"{node.rsplit('.', 2)[0]}.0.0/16")
        await patiently(is_named)
        # It ends once the firewall of the node has the new routes.
        code, said = await lab.cluster.orbctl("scale", "shop.plain=2")
        assert code == 0, said
        _, writer = await asyncio.wait_for(asyncio.open_connection(node, 8081), 30)
        writer.close()

        change(NETWORK)
        await patiently(finds_services)
