"""The firewall rules of docs/install.md close the ports of tasks, and nothing else."""

import re
import subprocess

import pytest

from tests.cluster.harness import ROOT, patiently
from tests.docker.conftest import saved
from tests.docker.machines import fleet

pytestmark = [pytest.mark.docker, pytest.mark.long, pytest.mark.timeout(900, func_only=True)]

APP = """
name: shop
services:
  db:
    image: orb-example:1
    ports: ["127.0.0.1:5432:8080"]
    deploy: { placement: { constraints: [node.name == n1] } }
  web:
    image: orb-example:1
    ports: ["27017:8080", { target: 8080, published: 25565, mode: host }]
    deploy: { mode: global }
"""
FETCH = ("curl", "--noproxy", "*", "--silent", "--fail", "--max-time", "5")


def answers(*command: str) -> bool:
    return subprocess.run(command, capture_output=True, check=False, timeout=60).returncode == 0


def from_container(machine, service: str, place: str) -> bool:
    container = machine.run("docker", "ps", "--quiet", f"--filter=name=shop-{service}-").strip()
    fetch = ("timeout", "5", "wget", "-q", "-O", "-", place)
    return answers(*machine.command("docker", "exec", container, *fetch))


@pytest.mark.usefixtures("engine")
async def test_only_nodes_reach_tasks(tmp_path):
    manual = (ROOT / "docs/install.md").read_text()
    (rules,) = re.findall(r"```sh\n(iptables -N task-ports.*?)```", manual, re.DOTALL)
    (opening,) = re.findall(r"`(iptables [^`]* 25565 [^`]*)`", manual)
    manifest = tmp_path / "compose.yaml"
    manifest.write_text(APP)
    images = saved(tmp_path / "images.tar")
    # Without the mesh, calls between nodes need these ports.
    with fleet(tmp_path, images, mesh="off", names=("n1", "n2")) as (cluster, found):
        n1, n2 = found.values()

        async def have_joined():
            async with cluster.client() as client:
                return len(await client.nodes()) == len(found)

        await cluster.leader()
        await patiently(have_joined, 120, 0.5)
        code, said = await cluster.orbctl("apply", "-f", str(manifest))
        assert code == 0, said
        (db,) = re.findall(r"db/1 .* (\S+)->8080", (await cluster.orbctl("ps"))[1])
        places = {"db": db, "published": f"{n1.address}:27017", "host": f"{n1.address}:25565"}

        def open_to_strangers() -> list[str]:
            return [name for name, place in places.items() if answers(*FETCH, place)]

        assert open_to_strangers() == ["db", "published", "host"]
        rules = rules.replace("10.0.0.21", n1.address).replace("10.0.0.22", n2.address)
        n1.run("sh", "-ec", rules)
        assert open_to_strangers() == ["published"]
        assert from_container(n2, "web", "db:8080")
        assert from_container(n1, "web", "db:8080")
        assert from_container(n1, "db", f"{n2.address}:27017")
        n1.run("sh", "-ec", opening)
        assert open_to_strangers() == ["published", "host"]
