"""Containers of two engines reach each other, beside the engines' own rules in the firewall."""

import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.agent.mesh.builders import NEWS, SHOP, a_service, news_task, shop_task
from tests.agent.mesh.cluster import Cluster
from tests.agent.mesh.lab import Machine, child_of, eventually, machines, needs_root
from tests.docker.conftest import IMAGE

pytestmark = pytest.mark.docker

SERVER = r"""
mkdir -p /tmp/cgi-bin
printf '#!/bin/sh\necho\necho {name} $REMOTE_ADDR' >/tmp/cgi-bin/who
chmod +x /tmp/cgi-bin/who
exec httpd -f -p 80 -h /tmp
"""
ASK = r"printf 'GET /cgi-bin/who HTTP/1.0\r\n\r\n' | nc -w 20 {address} {port} | tail -n 1"
REFUSED = ""
BRIDGE = "com.docker.network.bridge"


@pytest.mark.usefixtures("engine")
@pytest.mark.long
def test_containers_of_two_engines(tmp_path: Path) -> None:
    """Also after somebody has emptied the firewall and has started the engine again."""
    needs_root()
    images = tmp_path / "images.tar"
    subprocess.run(["docker", "save", "--output", str(images), IMAGE], check=True)
    with machines(2, tmp_path) as found:
        engines = [Engine(machine, images) for machine in found]
        cluster = Cluster(found)
        services = (
            a_service(SHOP, "shop", shop_task(2)),
            a_service(NEWS, "news", news_task(2)),
        )
        cluster.put(services=services)
        for each in engines:
            each.run_containers()
        before = answers(engines)
        engines[0].machine.run("nft", "flush", "ruleset")
        engines[0].restart()
        eventually(lambda: answers(engines) == before, f"not as before: {before}")

    assert before == {
        "shop1": ["shop1 10.234.1.34", "shop2 10.234.1.34", "shop2 10.234.1.34", *[REFUSED] * 3],
        "news2": [*[REFUSED] * 3, "news1 10.234.2.66", "news2 10.234.2.66", "news2 10.234.2.65"],
        "published": ["shop1 192.0.2.2"],
        "other network": ["shop2 10.234.2.1"],
    }


class Engine:
    """The Docker Engine of a machine."""

    def __init__(self, machine: Machine, images: Path) -> None:
        self.machine = machine
        self._start()
        machine.run("docker", "load", "--input", str(images))

    def _start(self) -> None:
        data = ("--data-root", str(self.machine.folder / "engine"))
        log = self.machine.folder / "engine.log"
        command = f"exec dockerd {' '.join(data)} --live-restore >>{log} 2>&1"
        self._process = self.machine.start("sh", "-c", command)
        answers = lambda: not self.machine.attempt("docker", "version").returncode  # noqa: E731
        eventually(answers, f"no engine answers: {log}")

    def restart(self) -> None:
        """Its containers go on."""
        os.kill(child_of(self._process), signal.SIGTERM)
        self._process.wait()
        self._start()

    def run_containers(self) -> None:
        """One of shop, which is published, one of news, and one on a network of the engine."""
        for app, first, more in (("shop", 32, ("--publish", "8080:80")), ("news", 64, ())):
            block = f"10.234.{self.machine.number}"
            options = {
                f"{BRIDGE}.name": f"orb-{app}",
                f"{BRIDGE}.gateway_mode_ipv4": "nat-unprotected",
                f"{BRIDGE}.enable_ip_masquerade": "false",
            }
            told = [word for key, value in options.items() for word in ("--opt", f"{key}={value}")]
            self.machine.run(
                *("docker", "network", "create", "--subnet", f"{block}.{first}/27", *told, app)
            )
            name = f"{app}{self.machine.number}"
            place = ("--name", name, "--network", app, "--ip", f"{block}.{first + 2}")
            command = (IMAGE, "sh", "-c", SERVER.replace("{name}", name))
            self.machine.run("docker", "run", "--detach", *place, *more, *command)
        self.machine.run("docker", "network", "create", "other")
        place = ("--name", f"other{self.machine.number}", "--network", "other")
        self.machine.run("docker", "run", "--detach", *place, IMAGE, "sleep", "1000")

    def ask(self, container: str, address: object, port: int = 80) -> str:
        """The answer; empty if the connection is refused."""
        command = ("sh", "-c", ASK.format(address=address, port=port))
        inside = ("docker", "exec", container) if container else ()
        said = self.machine.run(*inside, *command).strip()
        return said.replace("[::ffff:", "").replace("]", "")


def answers(engines: list[Engine]) -> dict[str, list[str]]:
    """What containers of different apps on different machines get from all tasks and services."""
    asked = [shop_task(1), shop_task(2), SHOP, news_task(1), news_task(2), NEWS]
    return {
        "shop1": [engines[0].ask("shop1", address) for address in asked],
        "news2": [engines[1].ask("news2", address) for address in asked],
        "published": [engines[1].ask("news2", "192.0.2.1", 8080)],
        "other network": [engines[1].ask("other2", SHOP)],
    }
