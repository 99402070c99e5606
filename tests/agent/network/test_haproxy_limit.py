"""The limit and the paused health checks of a busy server end in a real HAProxy."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.layout import Layout, Machine, Place, layout_of
from agent.network.proxy.busy_servers import BusyServers, read_rows
from agent.network.proxy.changes import Order, of_file
from agent.network.proxy.connection_limit import CALM_LOOKS
from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.process import SOCKET
from agent.network.proxy.socket import MasterSocket
from orb.clock import SystemClock
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server
from tests.cluster.harness import free_port, patiently

pytestmark = [pytest.mark.slow, needs_haproxy]
BACKEND = "default.shop.web.80"


@pytest.mark.parametrize("burst", [3, 250], ids=["few", "more than HAProxy moves at once"])
async def test_requests_that_arrive_while_the_limit_ends_are_answered(
    tmp_path: Path, burst: int
) -> None:
    begun, may_answer = asyncio.Event(), asyncio.Event()
    asked: list[asyncio.Future[str]] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.read(10_000):
            begun.set()
            await may_answer.wait()
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")

    class Late(MasterSocket):
        async def order(self, worker: int, orders: Sequence[Order]) -> list[str]:
            async def are_queued() -> bool:
                (said,) = await self.ask([f"@!{worker} show stat {BACKEND} 2 -1"])
                return said.splitlines()[1].split(",")[2] == str(burst - 1)

            asked.extend(asyncio.ensure_future(bench.get()) for _ in range(burst))
            await patiently(are_queued)
            return await super().order(worker, orders)

    server = await start_server(serve, HERE, 0, backlog=1_000)
    target = server.sockets[0].getsockname()[1]
    bench = Bench(tmp_path, Haproxy(tmp_path, SystemClock()), free_port(), target)
    listens = [Listen(target=80, published=bench.port)]
    route = a_route("web", a_target(1, target, address=HERE), listens=listens)
    layout = layout_of(a_table(route), Machine(addresses=(HERE,)))
    try:
        await bench.proxy.put(layout)
        master, busy, (pid,) = Late(tmp_path / SOCKET), BusyServers(), await bench.workers()
        await master.ask([f"@!{pid} set maxconn server {BACKEND}/t1 2"])
        asked.append(asyncio.ensure_future(bench.get()))
        await begun.wait()
        for _ in range(CALM_LOOKS):
            await busy.look(master, pid, of_file(layout), layout)
        may_answer.set()
        asked.append(asyncio.ensure_future(bench.get()))
        answered, _ = await asyncio.wait(asked, timeout=15)
        assert [one.result() for one in answered] == ["HTTP/1.1 200 OK"] * (burst + 2)
    finally:
        await bench.proxy.end()
        server.close()


async def test_the_next_agent_resumes_paused_checks_of_servers_that_should_have_them(
    tmp_path: Path,
) -> None:
    bench = Bench(tmp_path, Haproxy(tmp_path, SystemClock()), free_port(), free_port())
    layout = bench.layout(1, 2, 3)
    try:
        await bench.proxy.put(layout)
        master, (pid,) = MasterSocket(tmp_path / SOCKET), await bench.workers()
        await master.ask([f"@!{pid} disable health {BACKEND}/t{task}" for task in (1, 2, 3)])
        servers = layout.backends[BACKEND].servers
        wanted = {"t1": servers["t1"], "t2": replace(servers["t2"], is_checked=False)}
        now = replace(layout, backends={BACKEND: replace(layout.backends[BACKEND], servers=wanted)})
        await BusyServers().look(master, pid, of_file(layout), now)
        rows = read_rows(*await master.ask([f"@!{pid} show stat {BACKEND} 4 -1"]))
        assert [name for (_, name), row in rows.items() if row.check] == ["t1"]
    finally:
        await bench.proxy.end()


async def test_a_server_that_is_down_is_checked_while_it_has_other_connections(
    tmp_path: Path,
) -> None:
    begun = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while said := await reader.read(10_000):
            begun.set()
            if said.startswith(b"GET"):
                writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
                return

    server = await start_server(serve, HERE, 0)
    target = server.sockets[0].getsockname()[1]
    bench = Bench(tmp_path, Haproxy(tmp_path, SystemClock()), free_port(), target)
    layout = bench.layout(1)
    try:
        await bench.proxy.put(layout)
        master, (pid,) = MasterSocket(tmp_path / SOCKET), await bench.workers()
        _, lasting = await asyncio.open_connection(HERE, bench.port)
        lasting.write(b"\0x")
        await begun.wait()
        name = f"{BACKEND}/t1"
        await master.ask(
            [f"@!{pid} disable health {name}", f"@!{pid} set server {name} health down"]
        )
        await BusyServers().look(master, pid, of_file(layout), layout)
        await patiently(bench.answers, 20)
        lasting.close()
    finally:
        await bench.proxy.end()
        server.close()


def with_server(layout: Layout, name: str, place: Place, *, is_checked: bool) -> Layout:
    backends = {}
    for key, backend in layout.backends.items():
        server = replace(backend.servers[name], place=place, is_checked=is_checked)
        backends[key] = replace(backend, servers={**backend.servers, name: server})
    return replace(layout, backends=backends)


async def test_the_next_agent_keeps_connections_of_a_server_that_never_had_checks(
    tmp_path: Path,
) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while said := await reader.read(100):
            writer.write(said)

    server = await start_server(echo, HERE, 0)
    target = server.sockets[0].getsockname()[1]
    bench = Bench(tmp_path, Haproxy(tmp_path, SystemClock()), free_port(), target)
    direct = with_server(bench.layout(1), "t1", Place(HERE, target), is_checked=False)
    by_node = with_server(bench.layout(1, 2), "t1", Place("127.0.0.2", target), is_checked=True)
    by_node = with_server(by_node, "t2", Place("127.0.0.3", target), is_checked=True)
    try:
        await bench.proxy.put(direct)
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(b"\0a")
        assert await reader.read(2) == b"\0a"
        await bench.proxy.put(by_node)
        master, (pid,) = MasterSocket(tmp_path / SOCKET), await bench.workers()
        await BusyServers().look(master, pid, of_file(by_node), by_node)
        writer.write(b"b")
        assert await reader.read(1) == b"b"
        writer.close()
    finally:
        await bench.proxy.end()
        server.close()


@pytest.mark.parametrize("has_left", [False, True], ids=["by another way", "after it had left"])
async def test_a_server_that_was_down_is_used_again_when_its_checks_end(
    tmp_path: Path, *, has_left: bool
) -> None:
    """The ports of its node may be closed, so it is down while it is not reached directly."""

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(100)
        writer.write(b"hello")

    async def is_down() -> bool:
        rows = read_rows(*await bench.process.socket.ask([f"@!{pid} show stat -1 4 -1"]))
        return all(row.is_down for row in rows.values())

    target = free_port()
    bench = Bench(tmp_path, Haproxy(tmp_path, SystemClock()), free_port(), target)
    closed = Place(HERE if has_left else "127.0.0.2", target)
    direct = with_server(bench.layout(1), "t1", Place(HERE, target), is_checked=False)
    try:
        await bench.proxy.put(with_server(bench.layout(1), "t1", closed, is_checked=True))
        (pid,) = await bench.workers()
        await patiently(is_down)
        if has_left:
            await bench.proxy.put(bench.layout())
            await bench.proxy.busy()
        await bench.proxy.put(direct)
        async with await start_server(greet, HERE, target):
            reader, writer = await asyncio.open_connection(HERE, bench.port)
            writer.write(b"\0a")
            assert await reader.read() == b"hello"
            writer.close()
    finally:
        await bench.proxy.end()
