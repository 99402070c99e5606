"""The connection to an engine that is upgraded, or ends, while the agent runs."""

import asyncio
import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.images import Images


class Upgraded(ThreadingHTTPServer):
    """An engine that takes requests of its own version only."""

    version = "1.41"


class Answer(BaseHTTPRequestHandler):
    """Answers one request."""

    protocol_version = "HTTP/1.1"

    server: Upgraded

    def do_GET(self) -> None:
        version = self.server.version
        is_known = self.path == "/version" or self.path.startswith(f"/v{version}/")
        body = {"ApiVersion": version} if is_known else {"message": "client version is too old"}
        content = json.dumps(body).encode()
        self.send_response(200 if is_known else 400)
        self.send_header("Api-Version", version)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_POST(self) -> None:
        """A pull during which the engine ends."""
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        self.close_connection = True
        self.wfile.write(b'16\r\n{"status":"Pulling"}\r\n\r\n')

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def server() -> Iterator[Upgraded]:
    with Upgraded(("127.0.0.1", 0), Answer) as made:
        Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


def test_an_engine_that_was_upgraded_is_asked_in_its_new_version(server: Upgraded) -> None:
    async def asked(engine: Engine) -> str:
        api = await engine.connect()
        await engine.read(api.info)
        return str(api.api_version)

    async def main() -> None:
        engine = Engine(f"tcp://127.0.0.1:{server.server_port}")
        assert await asked(engine) == "1.41"
        server.version = "1.44"
        with pytest.raises(RuntimeFailure, match="too old") as failure:
            await asked(engine)
        assert failure.value.temporary
        assert await asked(engine) == "1.44"
        await engine.close()

    asyncio.run(main())


def test_calls_that_connect_at_once_share_one_client(server: Upgraded) -> None:
    async def main() -> None:
        engine = Engine(f"tcp://127.0.0.1:{server.server_port}")
        clients = await asyncio.gather(*(engine.connect() for _ in range(4)))
        pulling = await asyncio.gather(*(engine.pulls() for _ in range(4)))
        assert [len(set(map(id, each))) for each in (clients, pulling)] == [1, 1]
        await engine.close()

    asyncio.run(main())


def test_an_engine_that_ends_during_a_pull_says_nothing_of_the_image(server: Upgraded) -> None:
    async def main() -> None:
        engine = Engine(f"tcp://127.0.0.1:{server.server_port}")
        with pytest.raises(RuntimeFailure, match="does not answer") as failure:
            await Images(engine).pull("shop:1", "")
        assert (failure.value.temporary, failure.value.image_missing) == (True, False)
        await engine.close()

    asyncio.run(main())


async def test_a_web_proxy_gets_no_request_for_the_engine(
    server: Upgraded, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Upgraded(("127.0.0.1", 0), Answer) as proxy:  # it refuses requests with a full address
        Thread(target=proxy.serve_forever, daemon=True).start()
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.server_port}")
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        engine = Engine(f"tcp://127.0.0.1:{server.server_port}")
        try:
            api = await engine.connect()
            assert await engine.read(api.info) == {"ApiVersion": "1.41"}
        finally:
            await engine.close()
            proxy.shutdown()
