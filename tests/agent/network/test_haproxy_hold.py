"""Requests and connections wait in a real HAProxy for the first task of a service."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.layout import Layout, Machine, layout_of
from agent.network.proxy.busy_servers import read_rows
from agent.network.proxy.config import NO_BALANCERS, Setting, config_text, lists_of
from agent.network.proxy.held_requests import Limits
from agent.network.proxy.process import HaproxyProcess
from agent.network.traffic_log import TrafficLog, listen
from orb.routes import NO_REVISION, Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import (
    HERE,
    Bench,
    a_bench,
    half_closed,
    has_clients,
    needs_haproxy,
    start_server,
    with_bench,
)
from tests.cluster.harness import free_port, patiently

pytestmark = [pytest.mark.slow, needs_haproxy]

CLOSE = "Connection: close"
SMTP = 25
"""A port where the server speaks first: bytes, not HTTP."""


class Door:
    """A service that has no task until somebody asks for it: by HTTP, and by a port of bytes."""

    def __init__(self, target: int) -> None:
        self.target, self.http, self.tcp = target, free_port(), free_port()
        self.lines: list[bytes] = []

    def layout(self, *tasks: int, others: int = 0) -> Layout:
        listens = [
            Listen(target=80, published=self.http),
            Listen(target=SMTP, published=self.tcp),
        ]
        targets = []
        for task in tasks:
            web = a_target(task, self.target, address=HERE)
            smtp = replace(web.ports[0], container=SMTP)
            targets.append(replace(web, ports=(*web.ports, smtp)))
        routes = [a_route("web", *targets, listens=listens, on_demand=True)]
        for number in range(others):
            published = [Listen(target=80, published=free_port())]
            routes.append(a_route(f"other{number}", place=3 + number, listens=published))
        return layout_of(a_table(*routes), Machine(addresses=(HERE,)))

    def ask(self, *ports: int) -> list[asyncio.Future[str]]:
        return [
            asyncio.ensure_future(said_by(port, method))
            for port in ports
            for method in ("GET", "POST")
        ]


async def said_by(port: int, method: str = "GET") -> str:
    reader, writer = await asyncio.open_connection(HERE, port)
    lines = (f"{method} / HTTP/1.1", "Host: x", "Content-Length: 2", "Connection: close", "", "hi")
    writer.write("\r\n".join(lines).encode())
    said = (await reader.read()).decode()
    writer.close()
    return said


def first_lines(said: list[str]) -> list[str]:
    return [one.partition("\r\n")[0] for one in said]


@pytest.mark.parametrize("reloads", [0, 2])
def test_who_asks_waits_for_the_first_task_also_while_the_proxy_is_reloaded(
    tmp_path: Path, reloads: int
) -> None:
    log = f"orb-test-{free_port()}"

    async def story(bench: Bench) -> None:
        door = Door(bench.target)
        listening = asyncio.ensure_future(listen(log, door.lines.append))
        await bench.proxy.put(door.layout(1))
        assert first_lines([await said_by(door.http)]) == ["HTTP/1.1 200 OK"]
        await bench.proxy.put(door.layout())
        waiting = door.ask(door.http, door.tcp)  # the last one has gone in this moment

        async def is_told() -> bool:
            return {b"default.shop.web.80", b"default.shop.web.25.tcp"} <= {
                line.split()[1] for line in door.lines if line.startswith(b"waiting ")
            }

        await patiently(is_told)
        for number in range(reloads):
            await bench.proxy.put(door.layout(others=number + 1))
        await asyncio.sleep(6)  # HAProxy lets others wait for 5 s
        assert not any(one.done() for one in waiting)
        await bench.proxy.put(door.layout(2, others=reloads))
        assert first_lines(await asyncio.gather(*waiting)) == ["HTTP/1.1 200 OK"] * 4
        listening.cancel()

    with_bench(tmp_path, story, log_socket=log)


def test_a_refused_request_counts_once_also_after_a_reload(tmp_path: Path) -> None:
    name, log = f"orb-test-{free_port()}", TrafficLog(lambda _service, _server: None)

    async def story(bench: Bench) -> None:
        lines: list[bytes] = []
        listening = asyncio.ensure_future(listen(name, log.add, lines.append))
        await bench.proxy.put(bench.layout())
        waiting = asyncio.ensure_future(bench.get())
        await bench.has_clients(1)
        await bench.proxy.put(bench.layout(others=1))
        said = await asyncio.gather(waiting, bench.get("POST"))
        assert said == ["HTTP/1.1 503 Service Unavailable"] * 2

        async def are_logged() -> bool:
            return sum(b" 503 " in line for line in lines) == 3  # the reload sent one in again

        await patiently(are_logged)
        listening.cancel()

    with_bench(tmp_path, story, log_socket=name)
    assert [(one.revision, one.requests, one.errors) for one in log.take({})] == [
        (NO_REVISION, 2, 2)
    ]


@asynccontextmanager
async def limited(folder: Path, limits: Limits) -> AsyncIterator[tuple[Door, HaproxyProcess]]:
    door, setting = Door(free_port()), Setting(connections_max=1_000, limits=limits)
    process = HaproxyProcess(folder / "own")
    for name, text in lists_of(door.layout(), setting):
        process.put(name, text)
    process.use(config_text(door.layout(), setting))
    await process.start()
    try:
        yield door, process
    finally:
        process.kill()


def why_refused(said: str) -> str:
    assert first_lines([said]) == ["HTTP/1.1 503 Service Unavailable"]
    return said.rpartition("\r\n")[2].partition(": ")[2]


async def test_too_many_are_refused(tmp_path: Path) -> None:
    async with limited(tmp_path, Limits(count=2)) as (door, process):
        asking = door.ask(door.http)
        await has_clients(process, 2)
        asking.append(asyncio.ensure_future(said_by(door.http)))
        done, waiting = await asyncio.wait(asking, return_when=asyncio.FIRST_COMPLETED)
    assert why_refused(done.pop().result()) == "2 others wait for its first task already.\n"
    assert "" in await asyncio.gather(*waiting)  # held until the proxy has ended


async def test_who_has_waited_for_too_long_is_told_why(tmp_path: Path) -> None:
    async with limited(tmp_path, Limits(seconds=2)) as (door, _):
        closed, *late = await asyncio.gather(said_by(door.tcp), *door.ask(door.http))
    assert [why_refused(one) for one in late] == ["no task of it was ready within 2 s.\n"] * 2
    assert closed == ""


async def test_the_task_is_told_once_who_asked_also_after_a_reload(tmp_path: Path) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked = await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + asked)
        await writer.drain()
        writer.close()

    async with a_bench(tmp_path, NO_BALANCERS) as bench:
        target = free_port()
        server = await start_server(echo, HERE, target)
        door = Door(target)
        await bench.proxy.put(door.layout())
        waiting = asyncio.ensure_future(said_by(door.http))
        await bench.has_clients(1)
        await bench.proxy.put(door.layout(others=1))
        await bench.has_clients(1)  # the former worker passes the request on
        await bench.proxy.put(door.layout(1, others=1))
        said = await waiting
        server.close()
    told = sorted(line for line in said.splitlines() if line.startswith("x-forwarded-"))
    assert told == [f"x-forwarded-for: {HERE}", "x-forwarded-proto: http"]


async def test_who_closes_his_side_right_after_his_request_waits_too(tmp_path: Path) -> None:
    """He is not taken for one who has left."""

    async with a_bench(tmp_path, NO_BALANCERS) as bench:
        door = Door(bench.target)
        await bench.proxy.put(door.layout())
        waiting = [asyncio.ensure_future(half_closed(door.http, CLOSE)) for _ in range(9)]
        await asyncio.sleep(1)  # HAProxy would end them in this time
        assert not any(one.done() for one in waiting)
        await bench.proxy.put(door.layout(1))
        said = await asyncio.gather(*waiting, half_closed(door.http, CLOSE))
    assert first_lines([one.decode() for one in said]) == ["HTTP/1.1 200 OK"] * 10


def test_a_new_server_is_not_down_after_one_failed_check(tmp_path: Path) -> None:
    """Held requests can fill its backlog before that check. So can others after a reload."""

    async def chances(bench: Bench, layout: Layout) -> set[int]:
        await bench.proxy.put(layout)
        worker, *_ = await bench.workers()
        (said,) = await bench.process.socket.ask([f"@!{worker} show stat -1 4 -1"])
        return {row.chances for row in read_rows(said).values()}

    async def story(bench: Bench) -> None:
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers, 20)
        assert await chances(bench, bench.layout(1, 2)) == {3}
        assert await chances(bench, bench.layout(1, 2, others=1)) == {3}
        assert await chances(bench, bench.layout(2, others=2)) == {3}

    with_bench(tmp_path, story)
