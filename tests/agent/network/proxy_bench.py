"""A real HAProxy in front of a small web server, for tests that do things to it."""

import asyncio
import csv
import os
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.network.layout import Layout, Machine, layout_of
from agent.network.proxy.config import NO_BALANCERS, Balancers
from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.process import HaproxyProcess
from orb.clock import SystemClock
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.cluster.harness import free_port, patiently

needs_haproxy = pytest.mark.skipif(
    not HaproxyProcess(Path("/nowhere")).program, reason="haproxy is not installed"
)
WEB = Path(__file__).parents[2] / "cluster" / "web.py"
HERE = "127.0.0.1"
Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@dataclass(frozen=True)
class Bench:
    """A proxy in front of a web server."""

    folder: Path
    proxy: Haproxy
    port: int
    """Where the service is published."""
    target: int
    """Where the web server is."""

    def layout(self, *tasks: int, others: int = 0) -> Layout:
        targets = [a_target(task, self.target, address=HERE) for task in tasks]
        listens = [Listen(target=80, published=self.port)]
        routes = [a_route("web", *targets, listens=listens)]
        for number in range(others):
            published = [Listen(target=80, published=free_port())]
            routes.append(a_route(f"other{number}", place=3 + number, listens=published))
        return layout_of(a_table(*routes), Machine(addresses=(HERE,)))

    async def get(self, method: str = "GET") -> str:
        """The first line of the answer; empty: there is none."""
        try:
            reader, writer = await asyncio.open_connection(HERE, self.port)
            writer.write(f"{method} / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
            said = (await reader.read()).decode()
            writer.close()
        except OSError:
            return ""
        return said.partition("\r\n")[0]

    async def answers(self) -> bool:
        return await self.get() == "HTTP/1.1 200 OK"

    async def has_clients(self, count: int) -> None:
        """Wait until so many clients are connected."""
        await has_clients(self.process, count)

    async def workers(self) -> tuple[int, ...]:
        """Who takes new connections."""
        return (await self.process.socket.processes()).workers

    @property
    def process(self) -> HaproxyProcess:
        return HaproxyProcess(self.folder, str(self.folder / "keys"))


async def has_clients(process: HaproxyProcess, count: int) -> None:
    """Wait until the worker that takes new connections has so many."""

    async def are_here() -> bool:
        worker, *_ = (await process.socket.processes()).workers
        (said,) = await process.socket.ask([f"@!{worker} show stat"])
        rows = csv.DictReader(said.removeprefix("# ").splitlines())
        return sum(int(row["scur"]) for row in rows if row["svname"] == "FRONTEND") == count

    await patiently(are_here, 20, pause=0.02)


async def half_closed(port: int, *headers: str) -> bytes:
    """The answer to a request in one packet with the end of the client's sending side."""
    loop, lines = asyncio.get_running_loop(), ("GET / HTTP/1.1", "Host: x", *headers, "", "")
    with socket.socket() as mine:
        mine.settimeout(0)
        await loop.sock_connect(mine, (HERE, port))
        mine.send("\r\n".join(lines).encode(), socket.MSG_MORE)
        mine.shutdown(socket.SHUT_WR)
        said = b""
        while more := await loop.sock_recv(mine, 65_536):
            said += more
        return said


@asynccontextmanager
async def a_bench(folder: Path, balancers: Balancers, log_socket: str = "") -> AsyncIterator[Bench]:
    target = free_port()
    web = await asyncio.create_subprocess_exec(
        sys.executable, str(WEB), "hello", env={**os.environ, "PORT": str(target)}
    )
    keys = str(folder / "keys")
    proxy = Haproxy(folder, SystemClock(), log_socket, certificates=keys, balancers=balancers)
    watching = asyncio.ensure_future(proxy.run())
    try:
        yield Bench(folder, proxy, free_port(), target)
    finally:
        watching.cancel()
        await asyncio.gather(watching, return_exceptions=True)
        await proxy.end()
        web.kill()
        await web.wait()


def with_bench(
    folder: Path,
    story: Callable[[Bench], Awaitable[None]],
    balancers: Balancers = NO_BALANCERS,
    log_socket: str = "",
) -> None:
    async def main() -> None:
        async with a_bench(folder, balancers, log_socket) as bench:
            await story(bench)

    asyncio.run(main())


async def start_server(serve: Serve, host: str, port: int, **options: int) -> asyncio.Server:
    """A server behind the proxy, which keeps connections to it. They end with the test."""

    async def serve_to_the_end(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await serve(reader, writer)
        finally:
            writer.close()

    return await asyncio.start_server(serve_to_the_end, host, port, **options)
