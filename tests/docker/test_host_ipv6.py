"""Ports in host mode at the IPv6 addresses of a node."""

import os
import subprocess
from pathlib import Path

import docker
import pytest

from tests.cluster.harness import patiently
from tests.docker.test_macvlan import ip
from tests.docker.test_networks import NETWORK, a_lab

pytestmark = [
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="machines of their own need root"),
]

APP = """
name: shop
services:
  web:
    image: orb-example:1
    command: [sh, -c, "echo ok > /tmp/index.html; exec httpd -f -p 80 -h /tmp"]
    stop_grace_period: 0s
    ports:
      - {target: 80, published: 8080, mode: host, host_ip: "::"}
      - {target: 80, published: 8080, mode: host, host_ip: 0.0.0.0}
      - {target: 80, published: 8081, mode: host, host_ip: 0.0.0.0}
    deploy: {placement: {constraints: [node.name == n1]}, update_config: {monitor: 0s}}
"""


@pytest.mark.long
async def test_only_a_port_that_asks_for_ipv6_answers_there(
    tmp_path: Path, engine: docker.DockerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    path = tmp_path / "compose.yaml"
    path.write_text(APP)
    async with a_lab(tmp_path, engine) as lab:
        code, said = await lab.cluster.orbctl("apply", "-f", str(path), "--timeout=90")
        assert code == 0, said + lab.cluster.log("n1")
        ip(lab.engine.pid, "address add 2001:db8::1/64 dev eth0 nodad")
        address = "192.0.2.1"
        ip(lab.engine.pid, f"address add {address}/24 dev eth0")

        def answers(place: str) -> bool:
            there = ["nsenter", f"--target={lab.engine.pid}", "--net"]
            words = [*there, "curl", "--silent", "--noproxy", "*", "--max-time", "3", place]
            return subprocess.run(words, capture_output=True, check=False).stdout == b"ok\n"

        async def is_up() -> bool:
            return answers(f"{address}:8080")

        await patiently(is_up)
        places = ["[2001:db8::1]:8080", "[2001:db8::1]:8081", f"{address}:8081"]
        assert list(map(answers, places)) == [True, False, True]
        assert "IPv6" not in (await lab.cluster.orbctl("ps"))[1]
