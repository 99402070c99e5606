"""A machine on which Podman answers in place of the Docker Engine."""

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from agent.config import read_config
from agent.reporter import Reporter
from agent.runtime.base import Runtime, RuntimeFailure
from agent.runtime_choice import choose_runtime
from orb.clock import SystemClock
from orb.tls import Authority, Identity

VERSION = {"ApiVersion": "1.41", "Version": "4.3.1", "Components": [{"Name": "Podman Engine"}]}


class Podman(BaseHTTPRequestHandler):
    """Has no volumes."""

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({**VERSION, "Volumes": []}).encode())

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def host() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Podman) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"tcp://127.0.0.1:{server.server_port}"
        server.shutdown()


async def chosen(folder: Path, host: str, wish: str) -> Runtime:
    Authority.create("test").issue(Identity("node", "n1"), folder / "certs")
    options = [
        *("--name", "n1", "--servers", "127.0.0.1:9", "--runtime", wish, "--docker-host", host),
        *("--certs", str(folder / "certs"), "--data", str(folder)),
    ]
    config = read_config(options, {})
    return (await choose_runtime(config, SystemClock(), "127.0.0.1", Reporter()))[0]


async def test_it_counts_as_a_machine_without_an_engine(tmp_path: Path, host: str) -> None:
    runtime = await chosen(tmp_path, host, "auto")
    await runtime.close()

    assert runtime.name == "process"


async def test_an_agent_that_needs_docker_names_the_reason(tmp_path: Path, host: str) -> None:
    runtime = await chosen(tmp_path, host, "docker")
    with pytest.raises(RuntimeFailure) as failure:
        await runtime.facts()
    await runtime.close()

    assert str(failure.value) == (
        f"{host} belongs to Podman, which cannot replace the Docker Engine: install Docker, or set "
        "`docker-host`"
    )
