"""A machine on which Podman or nobody answers in place of the Docker Engine, or that in part."""

import json
import socket
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from agent import runtime_choice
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


class WithBrokenPlugin(Podman):
    """A Docker Engine that does not list its volumes."""

    def do_GET(self) -> None:
        if self.path.endswith("/version"):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps({"ApiVersion": "1.41", "Version": "20.10.24"}).encode())


@pytest.fixture
def host(request: pytest.FixtureRequest) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), getattr(request, "param", Podman)) as server:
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


@pytest.mark.parametrize("wish", ["auto", "docker"])
async def test_the_agent_names_the_reason_and_runs_no_processes(
    tmp_path: Path, host: str, wish: str
) -> None:
    runtime = await chosen(tmp_path, host, wish)
    with pytest.raises(RuntimeFailure) as failure:
        await runtime.facts()
    await runtime.close()

    assert str(failure.value) == (
        f"{host} belongs to Podman, which cannot replace the Docker Engine: install Docker, or set "
        "`docker-host`"
    )


@pytest.mark.parametrize("host", [WithBrokenPlugin], indirect=True)
async def test_an_engine_is_used_although_it_lists_no_volumes(tmp_path: Path, host: str) -> None:
    runtime = await chosen(tmp_path, host, "auto")
    await runtime.close()

    assert runtime.name == "docker"


async def test_a_timeout_is_logged_as_the_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(runtime_choice, "AUTO_DOCKER_SECONDS", 0)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        runtime = await chosen(tmp_path, f"tcp://127.0.0.1:{silent.getsockname()[1]}", "auto")
    await runtime.close()

    logged = [vars(one)["orb_fields"] for one in caplog.records if one.name == "orb.main"]
    assert logged == [{"why": "no answer within 0 s"}]
