"""A real HAProxy and POSTs without an answer, on a connection that the client has used before."""

import asyncio
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.layout import Machine, Place, layout_of
from agent.network.parts import pool_word
from agent.network.traffic_log import TrafficLog, listen
from orb.routes import Listen, Rule
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.cluster.harness import free_port, patiently

pytestmark = [pytest.mark.slow, needs_haproxy]

END = b"\r\n\r\n"


@pytest.mark.parametrize("leaves", ["task", "client"])
def test_a_post_is_an_error_only_if_its_task_drops_it(tmp_path: Path, leaves: str) -> None:
    socket, has_arrived, is_over = f"orb-test-{free_port()}", asyncio.Event(), asyncio.Event()
    log, lines = TrafficLog(lambda *_: 1), list[bytes]()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, ConnectionError):
            if b"/good" in await reader.readuntil(END):
                writer.write(b"HTTP/1.1 204 No Content" + END)
                return
            has_arrived.set()
            await reader.readexactly(1)
            if leaves == "client":
                await is_over.wait()

    async def is_logged() -> bool:
        return sum(line.startswith(b"default.") for line in lines) == 3

    async def story(bench: Bench) -> None:
        listening = asyncio.ensure_future(listen(socket, lines.append, log.add))
        server = await start_server(serve, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route("web", target, listens=[Listen(target=80)])
        rules = (Rule(host="x", target=80),)
        table = a_table(replace(route, rules=rules, on_demand=leaves == "client"))
        await bench.proxy.find()
        machine = Machine(addresses=(HERE,), pool=pool_word(bench.proxy.found))
        layout = layout_of(table, machine)
        entrance = replace(layout.entrances[0], binds=(Place(HERE, bench.port),))
        await bench.proxy.put(replace(layout, entrances=(entrance,)))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        for _ in range(2):
            writer.write(b"POST /good HTTP/1.1\r\nHost: x" + END)
            assert (await reader.readuntil(END)).split()[1] == b"204"
        writer.write(b"POST /bad HTTP/1.1\r\nHost: x\r\nContent-Length: 1" + END)
        await has_arrived.wait()
        writer.write(b"x")  # after a request in one piece, HAProxy 2.6 misses that a client leaves
        if leaves == "task":
            assert await reader.readline() == b"HTTP/1.1 502 Bad Gateway\r\n"
        writer.close()
        await patiently(is_logged)
        assert [one.errors for one in log.take({})] == [int(leaves == "task")]
        is_over.set()
        server.close()
        listening.cancel()

    with_bench(tmp_path, story, log_socket=socket)
