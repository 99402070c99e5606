"""`close-task-ports` closes the ports of tasks, and nothing else."""

import re
import socket
import subprocess
from contextlib import suppress

import pytest

from tests.cluster.harness import patiently
from tests.docker.conftest import saved
from tests.docker.machines import fleet, start_agent

pytestmark = [pytest.mark.docker, pytest.mark.long, pytest.mark.timeout(900, func_only=True)]

APP = """
name: shop
services:
  db:
    image: orb-example:1
    ports: ["127.0.0.1:5432:8080"]
    post_start: [{ command: [busybox, httpd, -p, "9000"] }]
    deploy: { placement: { constraints: [node.name == n1] } }
  web:
    image: orb-example:1
    ports: ["27017:8080", { target: 8080, published: 51000, mode: host }]
    deploy: { mode: global }
"""


def accepts(address: str, port: int) -> bool:
    with suppress(OSError), socket.create_connection((address, port), timeout=2):
        return True
    return False


async def open_to_strangers(cluster, machine) -> set[str]:
    _, said = await cluster.orbctl("ps", "shop.db")
    places = {target: int(port) for port, target in re.findall(r":(\d+)->(\d+)", said)}
    places |= {"published": 27017, "host": 51000}
    return {name for name, port in places.items() if accepts(machine.address, port)}


def table_of(machine) -> str:
    return "".join(re.findall(r"orb_task_ports_\w+", machine.run("nft", "list", "tables")))


def answers(*command: str) -> bool:
    return subprocess.run(command, capture_output=True, check=False, timeout=60).returncode == 0


def from_container(machine, service: str, place: str) -> bool:
    container = machine.run("docker", "ps", "--quiet", f"--filter=name=shop-{service}-").strip()
    fetch = ("timeout", "5", "wget", "-q", "-O", "-", place)
    return answers(*machine.command("docker", "exec", container, *fetch))


@pytest.mark.usefixtures("engine")
async def test_only_nodes_reach_tasks(tmp_path, monkeypatch):
    manifest = tmp_path / "compose.yaml"
    manifest.write_text(APP)
    images = saved(tmp_path / "images.tar")
    # Without the mesh, calls between nodes need these ports.
    with fleet(tmp_path, images, mesh="off", names=("n1", "n2")) as (cluster, found):
        n1, n2 = found.values()

        async def have_joined():
            async with cluster.client() as client:
                return len(await client.nodes()) == len(found)

        async def until_open(*names: str) -> None:
            async def are_open():
                return await open_to_strangers(cluster, n1) == {"published", "host", *names}

            await patiently(are_open, 90, 0.5)

        def restart_agent(**options: str) -> None:
            cluster.terminate("n1")
            with monkeypatch.context() as patch:
                for name, value in options.items():
                    patch.setenv(f"ORB_AGENT_{name.upper()}", value)
                start_agent(cluster, n1)

        await cluster.leader()
        await patiently(have_joined, 120, 0.5)
        code, said = await cluster.orbctl("apply", "-f", str(manifest))
        assert code == 0, said
        await until_open("8080", "9000")
        restart_agent(close_task_ports="true")
        await until_open()
        code, said = await cluster.orbctl("restart", "shop.db")
        assert code == 0, said
        assert await open_to_strangers(cluster, n1) == {"published", "host"}
        n1.run("nft", "flush", "table", "inet", table_of(n1))
        await until_open()
        assert from_container(n2, "web", "db:8080")
        assert from_container(n1, "web", "db:8080")
        assert from_container(n1, "db", f"{n2.address}:27017")
        restart_agent(close_task_ports="true", task_clients=n1.wires.address)
        await until_open("8080", "9000")
        (redirected,) = re.findall(r":(\d+)->9000", (await cluster.orbctl("ps", "shop.db"))[1])
        restart_agent(close_task_ports="true", proxy="off")

        async def is_unlisted():
            return f". {redirected}" not in n1.run("nft", "list", "table", "inet", table_of(n1))

        await patiently(is_unlisted, 90, 0.5)
        assert not accepts(n1.address, int(redirected))
        cluster.leave("n1")
        assert not table_of(n1)
