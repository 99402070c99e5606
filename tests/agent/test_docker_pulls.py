"""Pulls from a registry that stops sending."""

import asyncio
import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count, cycle
from threading import Event, Thread
from typing import Any, cast
from unittest.mock import Mock

import docker
import pytest
import requests
from docker.utils.json_stream import json_stream

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import PULL_SECONDS_MAX, Engine
from agent.runtime.containers.images import Images
from agent.runtime.containers.pulls import STALLED, first_error
from agent.runtime.containers.registry_errors import without_queries
from orb.images import Login
from tests.virtual_time import run

LOGIN = Login("me", "hush")


class Stalled(ThreadingHTTPServer):
    """An engine whose pulls never end."""

    has_begun = False
    left: Event
    """Set when the client has closed the connection, which ends the download."""


class Answer(BaseHTTPRequestHandler):
    """Answers one request."""

    protocol_version = "HTTP/1.1"

    server: Stalled

    def do_GET(self) -> None:
        content = json.dumps({"ApiVersion": "1.41"}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_POST(self) -> None:
        if self.server.has_begun:
            self.send_response(200)
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
            self.wfile.write(b'16\r\n{"status":"Pulling"}\r\n\r\n')
        self.close_connection = True
        self.rfile.read()
        self.server.left.set()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def server() -> Iterator[Stalled]:
    with Stalled(("127.0.0.1", 0), Answer) as made:
        made.left = Event()
        Thread(target=made.serve_forever, daemon=True).start()
        yield made
        made.shutdown()


@pytest.mark.parametrize("has_begun", [False, True])
async def test_a_silent_pull_ends_and_is_blamed_on_the_registry(
    server: Stalled, *, has_begun: bool
) -> None:
    """Else its task waits for ever, although other nodes have the image."""
    server.has_begun = has_begun
    engine = Engine(f"tcp://127.0.0.1:{server.server_port}")
    (await engine.pulls()).timeout = 0.2

    with pytest.raises(RuntimeFailure) as caught:
        await Images(engine).pull("shop:1", "", LOGIN)

    assert (str(caught.value), caught.value.temporary, caught.value.image_missing) == (
        f"the image shop:1 is not on this node and cannot be pulled: {STALLED} for 5 minutes",
        True,
        True,
    )
    assert await asyncio.to_thread(server.left.wait, 60)
    await engine.close()


def test_repeated_messages_are_no_progress() -> None:
    steps = cycle({"id": layer, "progressDetail": {"current": 1}} for layer in "ab")

    assert first_error(steps, PULL_SECONDS_MAX, count().__next__) is None


def test_a_pull_may_take_long_while_one_layer_moves() -> None:
    steps = [
        {"id": layer, "progressDetail": {"current": second if layer == "a" else 0}}
        for second in range(2 * PULL_SECONDS_MAX)
        for layer in "ab"
    ]

    assert first_error(steps, PULL_SECONDS_MAX, count().__next__) == ""


class Slow(Engine):
    """An engine that counts its pulls, each of which fails after a minute."""

    count = 0

    async def pulls(self, *_: Any) -> docker.APIClient:
        return docker.APIClient(base_url=self.host, version="1.41")

    async def pull(self, *_: Any, **__: Any) -> Any:
        self.count += 1
        await asyncio.sleep(60)
        return "denied"


def test_replicas_share_a_pull_even_if_the_first_one_is_stopped() -> None:
    """Pulls that end in turns would keep the engine's stalled download alive."""
    engine = Slow("unix:///nowhere")
    images = Images(engine)

    async def pull(after_s: int, login: Login = LOGIN) -> int:
        await asyncio.sleep(after_s)
        with pytest.raises(RuntimeFailure):
            await images.pull("shop:1", "", login)
        return round(asyncio.get_running_loop().time())

    async def story() -> list[int]:
        began_s = round(asyncio.get_running_loop().time())
        async with asyncio.TaskGroup() as group:
            asyncio.get_running_loop().call_later(15, group.create_task(pull(0)).cancel)
            ends = await asyncio.gather(pull(10), pull(20), pull(30, Login("me", "new")), pull(70))
        return [end_s - began_s for end_s in ends]

    assert (run(story()), engine.count) == ([60, 60, 90, 130], 3)


class Unpacking(Engine):
    """An engine that is silent for a quarter of an hour in each pull."""

    def _client(self, timeout: int) -> docker.APIClient:
        client = Mock(docker.APIClient)
        client.pull.side_effect = requests.ReadTimeout if timeout < 900 else lambda *_, **__: ()
        return client


async def outcome(images: Images, image: str) -> str:
    """Why the pull fails; empty if it does not."""
    try:
        await images.pull(image, "", LOGIN)
    except RuntimeFailure as failure:
        return str(failure).partition("cannot be pulled: ")[2]
    return ""


async def test_an_image_arrives_although_its_engine_is_silent_for_long() -> None:
    """Each pull starts over, so it would never get further than the one before."""
    engine = Unpacking("unix:///nowhere")
    images = Images(engine)

    found = [await outcome(images, name) for name in ("big", "other", "big", "big", "big")]

    first, second = f"{STALLED} for 5 minutes", f"{STALLED} for 10 minutes"
    assert found == [first, first, second, "", first]
    await engine.close()


async def test_the_time_of_a_pull_that_always_stalls_has_a_limit() -> None:
    """Else one dead connection could delay the next try by days after a long outage."""

    class Dead(Engine):
        def _client(self, timeout: int) -> docker.APIClient:
            del timeout
            return Mock(docker.APIClient, pull=Mock(side_effect=requests.ReadTimeout))

    engine = Dead("unix:///nowhere")
    images = Images(engine)

    found = [await outcome(images, "big") for _ in range(7)]

    assert found == [f"{STALLED} for {minutes} minutes" for minutes in (5, 10, 20, 40, 80, 80, 80)]
    await engine.close()


@pytest.mark.parametrize(
    "error",
    [
        "error pulling image configuration: download failed after attempts=1: unknown blob",
        "blob unknown to registry",
    ],
)
async def test_a_missing_layer_is_not_blamed_on_the_login(error: str) -> None:
    engine = Unpacking("unix:///nowhere")
    cast("Mock", await engine.pulls()).pull.side_effect = [[{"error": error}]]

    with pytest.raises(RuntimeFailure) as caught:
        await Images(engine).pull("shop:1", "", LOGIN)

    assert (caught.value.image_unknown, caught.value.temporary) == (True, False)
    await engine.close()


async def test_a_pull_that_ends_within_a_message_is_tried_again() -> None:
    engine = Unpacking("unix:///nowhere")
    cast("Mock", await engine.pulls()).pull.side_effect = [json_stream([b'{"status": "Down'])]

    with pytest.raises(RuntimeFailure) as caught:
        await Images(engine).pull("shop:1", "", LOGIN)

    assert (caught.value.image_missing, caught.value.temporary) == (False, True)
    await engine.close()


@pytest.mark.parametrize(
    "said",
    [
        'Get "https://cdn:5009/blobs/sha256:07{}": dial tcp: connection refused',
        'error: "Get \\"https://cdn/blobs/sha256:07{}\\": EOF"',
        "unexpected status from GET request to https://cdn/blobs/sha256:07{}: 403 Forbidden",
        "is it running? See http://cdn/a{0} and http://cdn/b{0}",
    ],
)
async def test_the_signature_of_a_download_is_not_shown(said: str) -> None:
    engine = Unpacking("unix:///nowhere")
    error = said.format("?X-Amz-Date=1:2&X-Amz-Signature=hush%3D")
    cast("Mock", await engine.pulls()).pull.side_effect = [[{"error": error}]]

    assert await outcome(Images(engine), "shop:1") == said.format("")
    await engine.close()


@pytest.mark.timeout(60)
def test_a_long_error_full_of_urls_does_not_block_the_agent() -> None:
    """Engines quote whole pages of registries and proxies."""
    page = "http://cdn/a," * 100_000
    assert without_queries(page) == page
