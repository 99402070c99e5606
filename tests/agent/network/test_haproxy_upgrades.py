"""Requests with `Connection: upgrade` through a real HAProxy to targets that speak only HTTP/2."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.layout import Machine, layout_of
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.cluster.harness import free_port

pytestmark = [pytest.mark.slow, needs_haproxy]

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
ALLOWS_TUNNELS = bytes.fromhex("000006 04 00 00000000 0008 00000001")
"""The SETTINGS frame of RFC 8441."""
HEADERS, END_STREAM, END_HEADERS = 1, 1, 4
STATUS_200 = b"\x88"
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
