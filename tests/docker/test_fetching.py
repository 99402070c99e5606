"""A replica that stops first runs until its node has the new image."""

import asyncio
import http.client
import http.server
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import docker
import pytest

from cli.queries import Query
from orb.images import Login
from orb.tls import cluster_mark
from tests.cluster.harness import Cluster, a_cluster, patiently
from tests.docker.conftest import IMAGE
from tests.docker.engines import an_engine
from tests.docker.test_registry import Registry, clean, registry, running

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.long]
__all__ = ["registry"]


class Gate(http.server.ThreadingHTTPServer):
    """Stands before a registry; it can hold back or refuse the content of images."""

    def __init__(self, behind: str) -> None:
        super().__init__(("127.0.0.1", 0), Forward)
        self.behind = behind
        self.host = f"127.0.0.1:{self.server_port}"
        self.refuses = False
        self.asked, self.opened = threading.Event(), threading.Event()
        self.opened.set()


class Forward(http.server.BaseHTTPRequestHandler):
    server: Gate

    def do_GET(self) -> None:
        if "/blobs/" in self.path:
            self.server.asked.set()
            self.server.opened.wait()
            if self.server.refuses:
                self.send_error(403)
                return
        behind = http.client.HTTPConnection(self.server.behind)
        behind.putrequest(self.command, self.path, skip_host=True)
        for key, value in self.headers.items():
            behind.putheader(key, value)
        behind.endheaders()
        answer = behind.getresponse()
        self.send_response_only(answer.status)
        for key, value in answer.getheaders():
            self.send_header(key, value)
        self.end_headers()
        self.wfile.write(answer.read())
        behind.close()

    do_HEAD = do_GET  # noqa: N815 - named by the library

    def log_message(self, *_: object, **__: object) -> None:
        return


@contextmanager
def a_gate(behind: Registry) -> Iterator[Gate]:
    with Gate(behind.host) as gate:
        threading.Thread(target=gate.serve_forever).start()
        try:
            yield gate
        finally:
            gate.opened.set()
            gate.shutdown()


def write(path: Path, image: str, node: str) -> None:
    path.write_text(
        f"name: shop\nvolumes: {{data: }}\nservices:\n  db:\n    image: {image}\n"
        "    command: [sleep, '1000']\n    stop_grace_period: 0s\n    volumes: ['data:/data']\n"
        "    deploy:\n      update_config: {monitor: 0s}\n"
        f"      placement: {{constraints: [node.name == {node}]}}\n"
    )


async def prepare(cluster: Cluster, host: str, nodes: int) -> None:
    async with cluster.client() as client:

        async def ready() -> bool:
            return [view.state for view in await client.nodes()] == ["ready"] * nodes

        await patiently(ready)
        await client.set_secret("default", f"registry/{host}", Login("me", "hush").content)


async def test_a_database_runs_on_while_its_registry_is_slow_or_fails(
    tmp_path: Path, engine: docker.DockerClient, registry: Registry
) -> None:
    path = tmp_path / "compose.yaml"
    with a_gate(registry) as gate, a_cluster(tmp_path, ("s1",)) as cluster:
        mark = cluster_mark(tmp_path / "certs" / "admin" / "ca.pem")

        def publish() -> str:
            return registry.publish(tmp_path).replace(registry.host, gate.host)

        cluster.start_agent("n1", "--runtime=docker", "--proxy=off")
        try:
            await prepare(cluster, gate.host, 1)
            write(path, f"{gate.host}/team/app:1", "n1")
            first = publish()
            code, said = await cluster.orbctl("apply", "-f", str(path))
            assert code == 0, said

            second, gate.refuses = publish(), True
            code, said = await cluster.orbctl("apply", "-f", str(path))
            assert (code, "nothing was applied" in said, running(engine, mark)) == (
                1,
                True,
                [first],
            ), said

            gate.refuses = False
            gate.opened.clear()
            gate.asked.clear()
            applying = await cluster.start_orbctl("apply", "-f", str(path))
            assert await asyncio.to_thread(gate.asked.wait, 60)
            async with cluster.client() as client:
                releases = await client.get(Query(kind="releases", app="shop"))
            assert (len(releases), running(engine, mark)) == (1, [first])
            gate.opened.set()
            output, _ = await applying.communicate()
            assert (applying.returncode, running(engine, mark)) == (0, [second]), output
        finally:
            cluster.close()
            clean(engine, mark, Registry(gate.host, engine))


async def test_a_node_without_the_registry_gets_images_from_another_one_before_the_release(
    tmp_path: Path, engine: docker.DockerClient, registry: Registry
) -> None:
    path = tmp_path / "compose.yaml"
    with an_engine() as far, a_cluster(tmp_path, ("s1",)) as cluster:
        mark = cluster_mark(tmp_path / "certs" / "admin" / "ca.pem")
        cluster.start_agent("n1", "--runtime=docker", "--proxy=off")
        cluster.start_agent("n2", "--runtime=docker", "--proxy=off", f"--docker-host={far.host}")
        try:
            await prepare(cluster, registry.host, 2)
            write(path, IMAGE, "n2")
            code, said = await cluster.orbctl("apply", "-f", str(path))
            assert code == 0, said

            pin = registry.publish(tmp_path)
            write(path, registry.image, "n2")
            path.write_text(path.read_text().replace("node.name == n2", ""))  # its data is there
            code, said = await cluster.orbctl("apply", "-f", str(path))
            assert (code, "warning" in said) == (0, False), said
            assert far.running() == [engine.images.get(pin).id]
        finally:
            cluster.close()
            clean(engine, mark, registry)
