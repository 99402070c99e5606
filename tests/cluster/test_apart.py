"""Machines with networks of their own, of which only the agents' addresses are known to others."""

import asyncio
import socket
import struct
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.network.proxy.process import HaproxyProcess
from tests.cluster.harness import Cluster, a_cluster, free_port, patiently
from tests.cluster.wires import Machine, wired

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(
        not HaproxyProcess(Path("/nowhere")).program, reason="haproxy is not installed"
    ),
]

WEB = Path(__file__).with_name("web.py")
NETWORK = "10.240.0.0/16"
DNS = "10.240.0.1"
ECHO = (
    "import os, socket; s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM);"
    " s.bind(('', int(os.environ['ORB_PORT_53'])));"
    " [s.sendto(b'echo ' + d, a) for d, a in iter(lambda: s.recvfrom(99), None)]"
)
SHOP = """
name: shop
services:
  web:
    image: process
    command: [{python}, {web}, hello]
    ports: ["{port}:80"]
    deploy: {{replicas: 2, placement: {{constraints: [node.name == n2]}}}}
  echo:
    image: process
    command: [{python}, -c, "{echo}"]
    ports: ["{port}:53/udp"]
    healthcheck: {{disable: true}}
    deploy: {{placement: {{constraints: [node.name == n2]}}}}
  asker:
    image: process
    command: [sleep, "{port}"]
    deploy: {{placement: {{constraints: [node.name == n1]}}}}
"""
ASK = """
import sys, urllib.request
print(urllib.request.urlopen(sys.argv[1], timeout=5).read().decode())
"""
ASK_DATAGRAM = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.settimeout(5)
s.sendto(b"?", (sys.argv[1], int(sys.argv[2])))
print(s.recv(99).decode())
"""
ASK_DNS = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.settimeout(5)
for tries_left in (2, 1, 0):  # resolvers ask again too
    s.sendto(bytes.fromhex(sys.argv[1]), (sys.argv[2], 53))
    try:
        print(s.recv(999).hex())
        break
    except TimeoutError:
        if not tries_left:
            raise
"""


@dataclass(frozen=True)
class Lab:
    cluster: Cluster
    asker: Machine
    other: Machine
    port: int

    def get(self, place: str) -> str:
        return self.asker.run(sys.executable, "-c", ASK, f"http://{place}/").strip()

    def datagram(self, address: str, port: int) -> str:
        return self.asker.run(sys.executable, "-c", ASK_DATAGRAM, address, str(port)).strip()

    def resolve(self, name: str, kind: int = 1) -> tuple[int, bytes]:
        """The code of the answer, and the data of its last record."""
        labels = b"".join(bytes([len(part)]) + part.encode() for part in name.split("."))
        asked = struct.pack("!6H", 7, 0x0100, 1, 0, 0, 0) + labels + struct.pack("!xHH", kind, 1)
        answer = self.asker.run(sys.executable, "-c", ASK_DNS, asked.hex(), DNS).strip()
        assert answer.isalnum(), answer
        said = bytes.fromhex(answer)
        flags, _, answers = struct.unpack_from("!3H", said, 2)
        return flags & 15, said[len(asked) + 12 :] if answers else b""

    def variables(self) -> dict[str, str]:
        """What the task on n1 was told by its environment."""
        for path in Path("/proc").iterdir():
            words = (path / "cmdline").read_bytes().split(b"\0") if path.name.isdigit() else []
            if words[:2] == [b"sleep", str(self.port).encode()]:
                told = (path / "environ").read_bytes().decode().split("\0")
                return dict(one.split("=", 1) for one in told if one.startswith("ORB_SERVICE_"))
        return {}


@asynccontextmanager
async def a_lab(folder: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Lab]:
    monkeypatch.setenv("ORB_SERVER_SERVICE_NETWORK", NETWORK)
    with wired("n1", "n2") as wires, a_cluster(folder, ("s1",), wires.address) as cluster:
        for name, machine in wires.machines.items():
            cluster.start_agent(
                name,
                *("--runtime=process", "--cpus=4", "--memory-mib=4096"),
                space=machine.space,
                address=machine.address,
            )
        port = free_port()
        path = folder / "compose.yaml"
        path.write_text(SHOP.format(python=sys.executable, web=WEB, port=port, echo=ECHO))
        async with cluster.client() as client:

            async def ready() -> bool:
                return [view.state for view in await client.nodes()] == ["ready", "ready"]

            await patiently(ready)
        code, said = await cluster.orbctl("apply", "-f", str(path), "--timeout=60")
        assert code == 0, said + cluster.log("n1") + cluster.log("n2")
        try:
            yield Lab(cluster, wires.machines["n1"], wires.machines["n2"], port)
        finally:
            if "s1" not in cluster.processes:
                cluster.start("s1")
            await patiently(lambda: deleted(cluster))


async def deleted(cluster: Cluster) -> bool:
    code, _ = await cluster.orbctl("delete", "shop", "-y", "--timeout=60")
    return code == 0


@pytest.mark.long
async def test_services_have_addresses_and_names_everywhere_also_without_servers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with a_lab(tmp_path, monkeypatch) as lab:
        told = lab.variables()
        web, echo = told["ORB_SERVICE_WEB_HOST"], told["ORB_SERVICE_ECHO_HOST"]
        assert (told["ORB_SERVICE_WEB_PORT"], told["ORB_SERVICE_ECHO_PORT"]) == ("80", "53")

        def look() -> None:
            assert lab.get(web) == "hello"
            assert lab.get(f"127.0.0.1:{lab.port}") == "hello"
            assert lab.get(f"{lab.other.address}:{lab.port}") == "hello"
            assert lab.datagram(echo, 53) == "echo ?"
            assert lab.datagram(lab.asker.address, lab.port) == "echo ?"
            assert lab.resolve("web.shop.default.orb") == (0, socket.inet_aton(web))
            code, said = lab.resolve("_80._tcp.web.shop.default.orb", 33)
            assert (code, said[4:6]) == (0, struct.pack("!H", 80))
            code, said = lab.resolve("2.web.shop.default.orb")
            assert (code, said) == (0, socket.inet_aton(lab.other.address))
            assert lab.resolve("nosuch.shop.default.orb") == (3, b"")

        await asyncio.to_thread(look)
        lab.cluster.kill("s1")
        await asyncio.to_thread(look)
        lab.cluster.kill("n1")
        lab.cluster.start_agent("n1")

        async def again() -> bool:
            return await asyncio.to_thread(lab.datagram, echo, 53) == "echo ?"

        await patiently(again)
        await asyncio.to_thread(look)
        assert "takes over services" not in lab.cluster.log("n1"), "n2 has another network"
