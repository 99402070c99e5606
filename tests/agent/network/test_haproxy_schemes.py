"""The scheme that a real HAProxy names to targets that speak HTTP/2 without TLS."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.layout import Machine, layout_of
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.agent.network.test_haproxy_upgrades import (
    ALLOWS_TUNNELS,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PREFACE,
    STATUS_200,
)
from tests.agent.network.test_haproxy_web import a_request, ask

pytestmark = [pytest.mark.slow, needs_haproxy]

SCHEMES = {0x86: "http", 0x87: "https"}
"""Their codes in HPACK. The scheme follows the method, which has one byte too."""


def test_only_grpc_calls_lose_the_scheme_https(tmp_path: Path) -> None:
    wanted = {
        "application/grpc": "http",
        "application/grpc+proto": "http",
        "application/grpc-web": "https",
        "text/html": "https",
    }
    schemes: list[str] = []

    async def note(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            await reader.readexactly(len(PREFACE))
            writer.write(ALLOWS_TUNNELS)
            while head := await reader.readexactly(9):
                block = await reader.readexactly(int.from_bytes(head[:3]))
                if head[3] == HEADERS:
                    schemes.append(SCHEMES[block[1]])
                    start = bytes((0, 0, 1, HEADERS, END_HEADERS | END_STREAM))
                    writer.write(start + head[5:] + STATUS_200)

    async def story(bench: Bench) -> None:
        server = await start_server(note, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        listen = Listen(target=80, published=bench.port, application="http2")
        table = a_table(a_route("web", replace(target, http2=(80,)), listens=[listen]))
        await bench.proxy.put(layout_of(table, Machine(addresses=(HERE,))))
        for kind in wanted:
            request = a_request("https://a.example/S/Do", f"Content-Type: {kind}", method="POST")
            await ask(bench.port, request)
        server.close()
        assert dict(zip(wanted, schemes, strict=True)) == wanted

    with_bench(tmp_path, story)
