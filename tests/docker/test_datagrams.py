"""A UDP server on several networks answers callers on each of them, on all nodes."""

import asyncio
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.agent.mesh.lab import python
from tests.cluster.harness import patiently
from tests.docker.conftest import saved
from tests.docker.machines import Machine, fleet
from tests.docker.test_ways import connected, done

pytestmark = [pytest.mark.docker, pytest.mark.long, pytest.mark.slow]

APP = """
name: shop
x-common: &common
  image: orb-example:1
  init: true
  command: [sleep, "1000000"]
  deploy: {placement: {constraints: [node.name == n1]}, update_config: {monitor: 0s}}
services:
  stats: {<<: *common, networks: [front, back, closed], expose: [8125/udp]}
  front: {<<: *common, networks: [front]}
  back: {<<: *common, networks: [back]}
  closed: {<<: *common, networks: [closed]}
  far: {<<: *common, networks: [closed], deploy: {placement: {constraints: [node.name == n2]}}}
networks: {front: {}, back: {}, closed: {internal: true}}
"""
PORT = "8125"


def container(machine: Machine, service: str) -> str:
    """The newest one of the service."""
    return machine.run("docker", "ps", "--quiet", f"--filter=name=-shop-{service}-").split()[0]


def answering(machine: Machine, service: str, *words: str) -> list[str]:
    """The command for a program in the network of a container: busybox has none for UDP."""
    pid = machine.run("docker", "inspect", "--format={{.State.Pid}}", container(machine, service))
    return ["nsenter", f"--net=/proc/{pid.strip()}/ns/net", *python("answering", *words)]


def sh(machine: Machine, service: str, script: str) -> str:
    return machine.run("docker", "exec", container(machine, service), "sh", "-c", script).strip()


@pytest.mark.usefixtures("engine")
async def test_each_caller_gets_its_answer_and_keeps_its_address(tmp_path: Path) -> None:
    """Also from the next task. Callers accept only answers from the address that they asked."""
    images, path = saved(tmp_path / "images.tar"), tmp_path / "compose.yaml"
    path.write_text(APP)
    with (
        ExitStack() as stack,
        fleet(tmp_path, images, mesh="routes", names=("n1", "n2")) as (cluster, found),
    ):
        home = found["n1"]
        callers = {"front": home, "back": home, "closed": home, "far": found["n2"]}
        async with cluster.client() as client:
            await patiently(lambda: connected(client, "routes", nodes=2))
        await patiently(lambda: done(cluster, "apply", "-f", str(path)))
        address = sh(home, "front", "nslookup stats | sed -n 's/^Address: //p'")
        own = {name: sh(machine, name, "hostname -i") for name, machine in callers.items()}
        question = ("ask", "udp", address, PORT, "1", "1")
        asking = {name: answering(machine, name, *question) for name, machine in callers.items()}

        async def check(task: str) -> None:
            serving = home.command(*answering(home, "stats", "serve", task, PORT))
            server = subprocess.Popen(serving, stdout=subprocess.DEVNULL)  # noqa: ASYNC220 - it does not wait
            stack.callback(server.wait)  # it ends with its machine
            expected, last = {name: f"{task} {at}\n" for name, at in own.items()}, {}

            async def is_expected() -> bool:
                for name, machine in callers.items():
                    last[name] = await asyncio.to_thread(machine.run, *asking[name])
                return last == expected

            with suppress(AssertionError):
                await patiently(is_expected, 30)
            assert last == expected

        await check("first")
        assert await done(cluster, "restart", "stats")
        await check("second")
