"""Requests with `Connection: upgrade` through a real HAProxy to targets that speak HTTP/2."""

import asyncio
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.base import ProxyFailure
from agent.network.layout import Machine, layout_of
from agent.network.parts import pool_word
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.agent.network.test_haproxy_late import answer, with_another
from tests.cluster.harness import free_port, patiently

pytestmark = [pytest.mark.slow, needs_haproxy]

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
ALLOWS_TUNNELS = bytes.fromhex("000006 04 00 00000000 0008 00000001")
"""The SETTINGS frame of RFC 8441."""
HEADERS, END_STREAM, END_HEADERS = 1, 1, 4
STATUS_200, STATUS_204 = b"\x88", b"\x89"
NO_SETTINGS = bytes.fromhex("000000 04 00 00000000")
FORBIDDEN = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n"
ACCEPTED = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Accept: ICX+Yqv66kxgM0FcWaLWlFLwTAI=\r\n\r\n"
)
WEBSOCKET = "Upgrade: websocket\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA=="


async def accept_all(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answers 200, which the proxy turns into 101 for a tunnel."""
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        if await reader.readexactly(len(PREFACE)) != PREFACE:
            return
        writer.write(ALLOWS_TUNNELS)
        while head := await reader.readexactly(9):
            await reader.readexactly(int.from_bytes(head[:3]))
            if head[3] == HEADERS:
                flags = END_HEADERS | head[4] & END_STREAM
                writer.write(bytes((0, 0, 1, HEADERS, flags)) + head[5:] + STATUS_200)


async def speak_both(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Answers 204 over HTTP/2, where it has no tunnels. Over HTTP/1.1 it accepts a WebSocket with a
    cookie, and answers 403 otherwise."""
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        while not PREFACE.startswith(request := await reader.readuntil(b"\r\n\r\n")):
            writer.write(ACCEPTED if b"cookie:" in request else FORBIDDEN)
        await reader.readexactly(len(PREFACE) - len(request))
        writer.write(NO_SETTINGS)
        while head := await reader.readexactly(9):
            await reader.readexactly(int.from_bytes(head[:3]))
            if head[3] == HEADERS and not head[4] & END_STREAM:
                return
            if head[3] == HEADERS:
                writer.write(bytes((0, 0, 1)) + head[3:] + STATUS_204)


async def statuses_of(port: int, *requests: str) -> list[int]:
    """The answers on one connection to requests with these headers."""
    reader, writer = await asyncio.open_connection(HERE, port)
    found = []
    with closing(writer):
        for headers in requests:
            writer.write(f"GET / HTTP/1.1\r\nHost: x\r\n{headers}\r\n\r\n".encode())
            found.append(int((await reader.readuntil(b"\r\n\r\n")).split()[1]))
    return found


async def status_of(port: int, headers: str, body: str = "") -> int:
    reader, writer = await asyncio.open_connection(HERE, port)
    start = f"POST / HTTP/1.1\r\nContent-Length: {len(body)}" if body else "GET / HTTP/1.1"
    writer.write(f"{start}\r\nHost: x\r\n{headers}\r\n\r\n{body}".encode())
    line = await reader.readline()
    writer.close()
    return int(line.split()[1])


def test_only_requests_for_a_tunnel_get_one(tmp_path: Path) -> None:
    wanted = {
        "Connection: keep-alive": 200,
        "Connection: upgrade": 200,
        "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk": 200,
        "Connection: Upgrade\r\nUpgrade: TLS/1.2": 200,
        f"Connection: Upgrade\r\n{WEBSOCKET}": 101,
        "Connection: Upgrade\r\nUpgrade: other": 101,
    }

    async def story(bench: Bench) -> None:
        port = free_port()
        server = await start_server(accept_all, HERE, port)
        # Two, because the header is replaced for a single one.
        targets = [replace(a_target(task, port, address=HERE), http2=(80,)) for task in (1, 2)]
        listen = Listen(target=80, published=bench.port, application="http2")
        table = a_table(a_route("web", *targets, listens=[listen]))
        await bench.proxy.put(layout_of(table, Machine(addresses=(HERE,))))
        found = {headers: await status_of(bench.port, headers) for headers in wanted}
        ordinary = [headers for headers, status in wanted.items() if status == 200]
        posted = {headers: await status_of(bench.port, headers, "body") for headers in ordinary}
        server.close()
        assert found == wanted
        assert posted == dict.fromkeys(ordinary, 200)  # HAProxy 3 is stricter with a body

    with_bench(tmp_path, story)


def test_only_websockets_use_http1_if_the_port_asks_for_it(tmp_path: Path) -> None:
    """Other requests do not reuse the connection of one that was refused."""
    refused, other = f"Connection: Upgrade\r\n{WEBSOCKET}", "Accept: */*"
    accepted = f"{refused}\r\nCookie: a=b"

    async def story(bench: Bench) -> None:
        port = free_port()
        machine = Machine(addresses=(HERE,), pool=pool_word(await bench.proxy.find()))

        async def put(application: str, *tasks: int) -> None:
            targets = [replace(a_target(task, port, address=HERE), http2=(80,)) for task in tasks]
            listen = Listen(target=80, published=bench.port, application=application)
            table = a_table(a_route("web", *targets, listens=[listen]))
            await bench.proxy.put(layout_of(table, machine))

        with closing(await start_server(speak_both, HERE, port)):
            await put("http2", 1, 2)
            assert await statuses_of(bench.port, accepted) == [502]
            for tasks in ((1, 2), (3, 4), (5,)):  # the same servers, then some without a reload
                await put("http2+ws", *tasks)
                found = await statuses_of(bench.port, *[refused, other, other] * 3, accepted)
                assert found == [*[403, 204, 204] * 3, 101]

    with_bench(tmp_path, story)


def test_a_websocket_uses_http1_on_a_connection_from_before_a_reload(tmp_path: Path) -> None:
    request = "GET / HTTP/1.1\r\nHost: x\r\n{}\r\n\r\n"
    websocket = request.format(f"Connection: Upgrade\r\n{WEBSOCKET}").encode()

    async def story(bench: Bench) -> None:
        port, machine = free_port(), Machine(addresses=(HERE,))
        listen = Listen(target=80, published=bench.port, application="http2+ws")
        target = replace(a_target(1, port, address=HERE), http2=(80,))
        route = a_route("web", target, listens=[listen])
        with closing(await start_server(speak_both, HERE, port)):
            await bench.proxy.put(layout_of(a_table(route), machine))
            kept = await asyncio.open_connection(HERE, bench.port)
            with closing(kept[1]):
                assert await answer(kept, request.format("Accept: */*").encode()) == (204, "")
                await bench.proxy.put(with_another(route, machine))
                assert await answer(kept, websocket) == (403, "")  # only HTTP/1.1 answers so

    with_bench(tmp_path, story)


EVENTS = b"HTTP/1.1 200 OK\r\nContent-Type: Text/Event-Stream; charset=utf-8\r\n"
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n1\r\n:\r\n"
OPEN_REQUESTS = {
    "long poll": ("GET", "Accept: */*", b""),
    "download": ("GET", "Accept: */*", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\npart"),
    "download without a length": ("GET", "Accept: */*", b"HTTP/1.0 200 OK\r\n\r\npart"),
    "upload": ("POST", "Content-Length: 9", b""),
    "upload that may continue": ("POST", "Content-Length: 9", b"HTTP/1.1 100 Continue\r\n\r\n"),
    "WebSocket without an answer": ("GET", f"Connection: Upgrade\r\n{WEBSOCKET}", b""),
    "events in answer to a POST": ("POST", "Content-Length: 0", EVENTS + CHUNKED),
    "events with a length": ("GET", "Accept: */*", EVENTS + b"Content-Length: 9\r\n\r\npart"),
}
UPGRADE = f"Connection: Upgrade\r\n{WEBSOCKET}"
PICTURES = b"HTTP/1.1 200 OK\r\nContent-Type: multipart/x-mixed-replace; boundary=a\r\n"
ENDLESS = {
    "WebSocket": (UPGRADE, ACCEPTED),
    "events": ("Accept: text/event-stream", EVENTS + CHUNKED),
    "events until the connection closes": ("Accept: */*", EVENTS + b"\r\ndata: 1\n\n"),
    "pictures of a camera": ("Accept: */*", PICTURES + CHUNKED),
}
PAIRS = [*(("WebSocket", kind) for kind in OPEN_REQUESTS), *((one, "download") for one in ENDLESS)]


@pytest.mark.parametrize(("stream", "kind"), sorted(set(PAIRS)))
@pytest.mark.parametrize("reloads", [False, True])
def test_the_last_task_counts_as_endless_once_only_such_streams_are_open(
    tmp_path: Path, stream: str, kind: str, *, reloads: bool
) -> None:
    method, headers, reply = OPEN_REQUESTS[kind]
    wish, beginning = ENDLESS[stream]
    arrived, may_end = asyncio.Event(), asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            if b"/chat" in await reader.readuntil(b"\r\n\r\n"):
                writer.write(beginning)
                await reader.read()
            else:
                writer.write(reply)
                arrived.set()
                await may_end.wait()

    async def story(bench: Bench) -> None:
        bench = replace(bench, target=free_port())
        proxy = bench.proxy

        async def has(count: int) -> bool:
            with suppress(ProxyFailure):  # a former worker ends with its last request
                return await proxy.busy() == {1: count}
            return False

        with closing(await start_server(serve, HERE, bench.target)):
            await proxy.put(bench.layout(1))
            answers, chat = await asyncio.open_connection(HERE, bench.port)
            chat.write(f"GET /chat HTTP/1.1\r\nHost: x\r\n{wish}\r\n\r\n".encode())
            assert beginning.startswith(await answers.readline())
            if reloads:
                await proxy.put(bench.layout(1, others=1))
            _, other = await asyncio.open_connection(HERE, bench.port)
            other.write(f"{method} / HTTP/1.1\r\nHost: x\r\n{headers}\r\n\r\n".encode())
            with closing(chat), closing(other):
                await arrived.wait()
                await proxy.put(bench.layout())
                await patiently(lambda: has(2), 20, pause=0.02)
                assert proxy.answering == ({1}, set())
                may_end.set()
                await patiently(lambda: has(1), 20, pause=0.02)
                assert proxy.answering == ({1}, {1})
                await proxy.put(bench.layout(2))
                await patiently(lambda: has(1), 20, pause=0.02)
                assert proxy.answering == ({1}, set())

    with_bench(tmp_path, story)
