"""A real HAProxy and requests that come as they should not: late, slowly, as something else."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.layout import Machine, layout_of
from agent.network.proxy.config import Balancers
from agent.network.traffic_log import TrafficLog, listen
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import (
    HERE,
    Bench,
    half_closed,
    needs_haproxy,
    start_server,
    with_bench,
)
from tests.cluster.harness import free_port, patiently

pytestmark = [pytest.mark.slow, needs_haproxy]

MANY = tuple(f"198.51.{number}.0/24" for number in range(100))
"""More networks than a line of HAProxy's configuration has room for."""


def test_who_sends_a_request_late_or_slowly_cannot_say_that_he_is_somebody_else(
    tmp_path: Path,
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        said = (await reader.readuntil(b"\r\n\r\n")).lower()
        told = said.rpartition(b"x-forwarded-for: ")[2].partition(b"\r\n")[0]
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + told)
        writer.close()

    async def story(bench: Bench) -> None:
        async def told(*pauses: float) -> bytes:
            reader, writer = await asyncio.open_connection(HERE, bench.port)
            head = (b"GE", b"T / HTTP/1.1\r\nX-Forwarded-For: 192.0.2.66\r\n", b"Host: x\r\n\r\n")
            for pause, part in zip(pauses, head, strict=True):
                await asyncio.sleep(pause)
                writer.write(part)
            answer = await reader.read()
            writer.close()
            return answer.rpartition(b"\r\n")[2]

        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        late = await asyncio.gather(
            told(0, 0, 0), told(0.5, 0, 0), told(0, 0.5, 0), told(0, 0, 0.5)
        )
        assert late == [HERE.encode()] * 4
        server.close()

    with_bench(tmp_path, story, Balancers(by_protocol=MANY, by_header=MANY))


@pytest.mark.parametrize("port", [80, 9999])
def test_a_client_that_closes_its_side_right_after_its_request_is_answered(
    tmp_path: Path, port: int
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        said = (await reader.readuntil(b"\r\n\r\n")).lower()
        told = said.partition(b"x-forwarded-for: ")[2].partition(b"\r\n")[0]
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + told)
        writer.close()

    async def story(bench: Bench) -> None:
        async def told() -> bytes:
            said = await half_closed(bench.port, "X-Forwarded-For: 192.0.2.66")
            return said.rpartition(b"\r\n")[2]

        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE, container=port)
        route = a_route("web", target, listens=[Listen(target=port, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        assert await asyncio.gather(*(told() for _ in range(20))) == [HERE.encode()] * 20
        assert {key for key, count in (await bench.proxy.sessions()).items() if count} == set()
        server.close()

    with_bench(tmp_path, story)


def test_an_upload_is_not_taken_for_a_client_that_has_closed_its_side(tmp_path: Path) -> None:
    """It fills HAProxy's buffer at once; then it would go a longer way."""
    socket, body = f"orb-test-{free_port()}", b"x" * 1_000_000

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        await reader.readexactly(len(body))
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n")
        writer.close()

    async def story(bench: Bench) -> None:
        lines: list[bytes] = []
        listening = asyncio.ensure_future(listen(socket, lines.append))
        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % len(body) + body)
        async with asyncio.timeout(30):
            assert (await reader.readline()).split()[1] == b"200"
        writer.close()

        async def is_told() -> bool:
            return bool(lines)

        await patiently(is_told)
        assert [line.split()[0] for line in lines] == [b"default.shop.web.80"]
        server.close()
        listening.cancel()

    with_bench(tmp_path, story, log_socket=socket)


def test_a_request_to_a_server_that_speaks_first_does_not_close_its_port_to_others(
    tmp_path: Path,
) -> None:
    socket, banner = f"orb-test-{free_port()}", b"SSH-2.0-server\r\n"

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(banner)
        await reader.read(1)
        writer.close()

    async def story(bench: Bench) -> None:
        lines: list[bytes] = []
        log = TrafficLog(lambda _, __: 1)
        listening = asyncio.ensure_future(listen(socket, log.add, lines.append))
        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE, container=2222)
        route = a_route("git", target, listens=[Listen(target=2222, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        assert await bench.get() == "HTTP/1.1 502 Bad Gateway"

        async def is_told() -> bool:
            return bool(lines)

        await patiently(is_told)
        machine = Machine(addresses=(HERE,), spoken=log.learned(frozenset()))
        await bench.proxy.put(layout_of(a_table(route), machine))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        async with asyncio.timeout(10):
            assert await reader.readexactly(len(banner)) == banner
        writer.close()
        server.close()
        listening.cancel()

    with_bench(tmp_path, story, log_socket=socket)


Messages = tuple[bytes, ...]
RTSP = (
    b"OPTIONS rtsp://camera/door RTSP/1.0\r\nCSeq: 1\r\n\r\n",
    b"PLAY rtsp://camera/door RTSP/1.0\r\nCSeq: 2\r\n\r\n",
    b"$\0\0\4data",
)
HTTP2 = (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", bytes(3) + b"\x04" + bytes(5))
SIP = (b"OPTIONS sip:door@example.com SIP/2.0\r\nCSeq: 1 OPTIONS\r\n\r\n",)
ICAP = (b"OPTIONS icap://scanner/scan ICAP/1.0\r\nHost: scanner\r\n\r\n",)
SYSLOG = (b"<134>Jan  5 10:00:00 web: GET / HTTP/1.1\n",)
LOG = (b"2026-01-05T10:00:00Z INFO GET /cart HTTP/1.1\n",)


async def echo_at(bench: Bench, port: Listen, network: str = "") -> asyncio.Server:
    """A server behind this port that sends back what it gets."""

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(1_000):
            writer.write(data)

    server = await start_server(echo, HERE, 0)
    target = a_target(1, server.sockets[0].getsockname()[1], address=HERE, container=port.target)
    route = a_route("web", target, listens=[replace(port, published=bench.port)])
    layout = layout_of(a_table(route), Machine(addresses=(HERE,)))
    await bench.proxy.put(replace(layout, network=network))
    return server


async def assert_unchanged(
    bench: Bench, port: Listen, *protocols: Messages, network: str = ""
) -> None:
    """The messages of each protocol pass the port in both directions, on one connection."""
    with closing(await echo_at(bench, port, network)):
        for messages in protocols:
            reader, writer = await asyncio.open_connection(HERE, bench.port)
            with closing(writer):
                for message in messages:
                    writer.write(message)
                    assert await reader.readexactly(len(message)) == message


@pytest.mark.parametrize("port", [80, 8554])
def test_protocols_that_look_like_http_pass_unchanged(tmp_path: Path, port: int) -> None:
    protocols = (HTTP2, RTSP, SIP, ICAP, SYSLOG, LOG)
    with_bench(tmp_path, lambda bench: assert_unchanged(bench, Listen(target=port), *protocols))


@pytest.mark.parametrize("first", [b"\r\n", b"\n\r\nGE", b"\r\nGET / HTTP/1.1\r\n"])
def test_a_request_after_an_empty_line_cannot_name_another_client(
    tmp_path: Path, first: bytes
) -> None:
    """Web servers skip such a line (RFC 9112, 2.2)."""
    head = b"GET / HTTP/1.1\r\nX-Forwarded-For: 192.0.2.66\r\nHost: x\r\n\r\n"

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        said = (await reader.readuntil(b"\r\n\r\n")).lower()
        told = said.partition(b"x-forwarded-for: ")[2].partition(b"\r\n")[0]
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + told)

    async def story(bench: Bench) -> None:
        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        with closing(writer):
            writer.write(first)
            await bench.has_clients(1)
            writer.write(head.removeprefix(first.lstrip()))
            assert (await reader.read()).rpartition(b"\r\n")[2] == HERE.encode()
        server.close()

    with_bench(tmp_path, story)


@pytest.mark.parametrize(
    ("port", "first", "rest"),
    [
        (9999, b"GET /long", b"/path HTTP/1.1"),
        (9999, b"", b"RPC_IN_DATA / HTTP/1.1"),
        (80, b"", b"GET / HTTP/2.0"),
        (80, b"", b"POST / RTSP/1.0"),
        (80, b"", b"GET /"),
    ],
)
def test_a_request_with_an_unusual_first_line_names_its_client(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, port: int, first: bytes, rest: bytes
) -> None:
    """A long line comes in several packets. Node.js answers requests with any of these versions."""
    monkeypatch.setattr("agent.network.proxy.protocol_detection.SNIFF_MS", 30_000)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        said = (await reader.readuntil(b"\r\n\r\n")).lower()
        told = said.partition(b"x-forwarded-for: ")[2].partition(b"\r\n")[0]
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + told)

    async def story(bench: Bench) -> None:
        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE, container=port)
        route = a_route("web", target, listens=[Listen(target=port, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        with closing(writer):
            writer.write(first)
            await bench.has_clients(1)
            writer.write(rest + b"\r\nX-Forwarded-For: 192.0.2.66\r\nHost: x\r\n\r\n")
            assert (await reader.read()).rpartition(b"\r\n")[2] == HERE.encode()
        server.close()

    with_bench(tmp_path, story)


ODD_LINES = (
    b"OPTIONS / RTSP/1.0",
    b"SOURCE / ICE/1.0",
    b"OPTIONS / HTTP/2.0",
    b"GET / HTTP/1.1 ",
    b"GET / HTTP/1.1\r",
    b" GET / HTTP/1.1",
    b"GET /\0 HTTP/1.1",
    b"\r\n" * 60_000 + b"GET / HTTP/1.1",
)
"""nginx, Node.js or Python answer each of these."""
TLS = (b"\x16\x03\x01\x00\x04\x01\x00\x00\x00",)
HTTP = Listen(target=80, application="http")


def test_no_first_line_names_another_client_at_a_port_that_is_declared_as_http(
    tmp_path: Path,
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        said = (await reader.readuntil(b"host: x")) + await reader.readuntil(b"\r\n\r\n")
        told = said.partition(b"x-forwarded-for: ")[2].partition(b"\r\n")[0]
        writer.write(b"HTTP/1.0 200 OK\r\n\r\nclient " + told)

    async def story(bench: Bench) -> None:
        server = await start_server(serve, HERE, 0, limit=1_000_000)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        port = Listen(target=80, published=bench.port, application="http")
        route = a_route("web", target, listens=[port])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        told: set[bytes] = set()
        for line in ODD_LINES:
            reader, writer = await asyncio.open_connection(HERE, bench.port)
            with closing(writer), suppress(ConnectionError):
                writer.write(line + b"\r\nhost: x\r\nx-forwarded-for: 192.0.2.66\r\n\r\n")
                told.update((await reader.read()).split(b"client ")[1:])
        server.close()
        assert told == {HERE.encode()}

    with_bench(tmp_path, story)


@pytest.mark.parametrize(
    ("network", "protocols"),
    [("", (HTTP2, TLS)), ("127.0.0.0/16", (HTTP2, TLS, RTSP, LOG))],
    ids=["from outside", "from tasks"],
)
def test_what_passes_unchanged_at_a_port_that_is_declared_as_http(
    tmp_path: Path, network: str, protocols: tuple[Messages, ...]
) -> None:
    with_bench(tmp_path, lambda bench: assert_unchanged(bench, HTTP, *protocols, network=network))


@asynccontextmanager
async def begun_with(
    bench: Bench, first: bytes
) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """The only connection of the proxy, which has got its *first* bytes."""
    await bench.has_clients(0)
    reader, writer = await asyncio.open_connection(HERE, bench.port)
    with closing(writer):
        writer.write(first)
        await bench.has_clients(1)
        yield reader, writer


def test_http2_and_tls_pass_a_port_that_is_declared_as_http_if_their_first_bytes_come_apart(
    tmp_path: Path,
) -> None:
    async def story(bench: Bench) -> None:
        with closing(await echo_at(bench, HTTP)):
            for message, *_ in (TLS, HTTP2):
                for cut in range(1, len(message)):
                    async with begun_with(bench, message[:cut]) as (reader, writer):
                        writer.write(message[cut:])
                        assert (cut, await reader.readexactly(len(message))) == (cut, message)

    with_bench(tmp_path, story)


@pytest.mark.parametrize(
    ("first", "rest"),
    [
        (b"", b"\0GET / HTTP/1.1"),
        (b"\x16", b"\0 / HTTP/1.1"),
        (b"PRI", b"\0 / HTTP/1.1"),
        (b"PRI * HTTP/2.0\r\n\r\n", b"GET / HTTP/1.1"),
    ],
)
def test_other_first_bytes_are_refused_at_a_port_that_is_declared_as_http(
    tmp_path: Path, first: bytes, rest: bytes
) -> None:
    async def story(bench: Bench) -> None:
        with closing(await echo_at(bench, HTTP)):
            async with begun_with(bench, first) as (reader, writer):
                writer.write(rest + b"\r\nhost: x\r\n\r\n")
                assert await reader.readexactly(12) == b"HTTP/1.1 400"

    with_bench(tmp_path, story)
