"""Services of three machines reach each other by each way of the container network."""

import asyncio
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from cli.client import Client
from tests.agent.mesh.lab import python
from tests.cluster.harness import Cluster, patiently
from tests.docker.conftest import saved
from tests.docker.machines import Machine, fleet

pytestmark = [pytest.mark.docker, pytest.mark.soak, pytest.mark.timeout(900, func_only=True)]

APP = r"""
name: {app}
x-common: &common
  image: orb-example:1
  init: true
  networks: [inner]
  command:
    - sh
    - -c
    - |
      mkdir -p /tmp/cgi-bin
      printf '#!/bin/sh\necho\necho {app}: $$REMOTE_ADDR' >/tmp/cgi-bin/who
      chmod +x /tmp/cgi-bin/who
      exec httpd -f -p 9000 -h /tmp
services:
  caller:
    <<: *common
    deploy: {{placement: {{constraints: [node.name == {caller}]}}}}
  db:
    <<: *common
    deploy: {{placement: {{constraints: [node.name == {db}]}}}}
networks: {{inner: {{}}}}
"""
LOOK_UP = "for name in db 1.db; do nslookup $name | sed -n 's/^Address: //p'; done"
"""A static busybox asks for names by `nslookup` only."""
ASK = 'echo "$(timeout 3 wget -q -O - http://{at}:9000/cgi-bin/who 2>/dev/null)"'
NOTHING = ""


@dataclass(frozen=True)
class Caller:
    """A container that asks others."""

    machine: Machine
    app: str

    def sh(self, script: str) -> list[str]:
        """The lines that a script prints there."""
        named = ("--format={{.Names}}", f"--filter=name=-{self.app}-caller-")
        (container,) = self.machine.run("docker", "ps", *named).split()
        return self.machine.run("docker", "exec", container, "sh", "-c", script).splitlines()

    def ask(self, *addresses: str) -> list[str]:
        """Whom the task at each address sees; nothing where none answers."""
        said = self.sh("; ".join(ASK.format(at=at) for at in addresses))
        return [one.replace("[::ffff:", "").strip("]") for one in said]


@pytest.mark.usefixtures("engine")
async def test_an_operator_changes_how_packets_travel(tmp_path: Path) -> None:
    """Also after somebody has emptied the firewalls, services reach those of their own app only."""
    images = saved(tmp_path / "images.tar")
    readable = {}
    with fleet(tmp_path, images, mesh="wireguard") as (cluster, found):
        shop, news = Caller(found["n1"], "shop"), Caller(found["n3"], "news")
        async with cluster.client() as client:
            await patiently(lambda: connected(client, "wireguard"))
            for app, caller, db in (("shop", "n1", "n2"), ("news", "n3", "n2")):
                path = tmp_path / f"{app}.yaml"
                path.write_text(APP.format(app=app, caller=caller, db=db))
                await patiently(lambda: done(cluster, "apply", "-f", str(path)))  # noqa: B023 - as below
            asked = [*shop.sh(LOOK_UP), *news.sh(LOOK_UP)]
            expected = [
                [f"shop: {shop.sh('hostname -i')[0]}"] * 2 + [NOTHING] * 2,
                [NOTHING] * 2 + [f"news: {news.sh('hostname -i')[0]}"] * 2,
            ]

            async def check() -> None:
                """Wait until both callers reach their own service, and no other."""
                last: list[list[str]] = []

                async def is_expected() -> bool:
                    last[:] = [await asyncio.to_thread(one.ask, *asked) for one in (shop, news)]
                    return last == expected

                with suppress(AssertionError):
                    await patiently(is_expected)
                assert last == expected

            for way in ("wireguard", "vxlan", "routes"):
                if way != "wireguard":
                    await change(cluster, way)
                    await patiently(lambda: connected(client, way))  # noqa: B023 - awaited at once
                await check()
                with captured(found["n2"]) as packets:
                    await check()
                readable[way] = packets() > 0
                for machine in found.values():
                    machine.run("nft", "flush", "ruleset")
                await check()

    assert readable == {"wireguard": False, "vxlan": True, "routes": True}


async def done(cluster: Cluster, *words: str) -> bool:
    """Run orbctl; whether it succeeded. A busy machine may need another try."""
    code, said = await cluster.orbctl(*words, "--timeout=90")
    print(said)  # noqa: T201 - pytest shows it if the test fails
    return code == 0


async def change(cluster: Cluster, way: str) -> None:
    """Start the server again with another `mesh`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("ORB_SERVER_MESH", way)
        assert cluster.terminate("s1") == 0
        cluster.start("s1")


async def connected(client: Client, way: str, nodes: int = 3) -> bool:
    """Whether all nodes reach each other that way."""
    found = [node.mesh for node in await client.nodes()]
    return [mesh and (mesh.way, [peer.answers for peer in mesh.peers]) for mesh in found] == [
        (way, [True] * (nodes - 1))
    ] * nodes


@contextmanager
def captured(machine: Machine) -> Iterator[Callable[[], int]]:
    """Capture what passes the machine's wire meanwhile. Afterwards, the result tells how many
    packets have readable answers."""
    readable = [0]
    command = machine.command(*python("answering", "capture", "eth0"))
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as capture:
        assert capture.stdin is not None
        assert capture.stdout is not None
        assert capture.stdout.readline() == "ready\n"
        yield lambda: readable[0]
        capture.stdin.close()
        packets, readable[0] = map(int, capture.stdout.readline().split())
    assert packets > 10
