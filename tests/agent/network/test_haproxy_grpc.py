"""Real gRPC calls through a real HAProxy, and how they are counted."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import grpc
import pytest

from agent.network.layout import Machine, layout_of
from agent.network.traffic_log import TrafficLog, listen
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, with_bench
from tests.cluster.harness import free_port

pytestmark = [pytest.mark.slow, needs_haproxy]

Code = grpc.StatusCode


async def answer(watching: asyncio.Event, request: bytes, context: Any) -> AsyncIterator[bytes]:
    for word in request.decode().split():
        if word == "message":
            yield b"hello"
        elif word == "watch":
            watching.set()
            await asyncio.Event().wait()
        elif word == "hang":
            await asyncio.Event().wait()
        else:
            await context.abort(Code[word], "as asked")


def test_calls_count_as_errors_if_the_service_fails_them_or_lets_them_expire(
    tmp_path: Path,
) -> None:
    socket = f"orb-test-{free_port()}"
    wanted = {
        "message": (Code.OK, 1, 0, 0),
        "NOT_FOUND": (Code.NOT_FOUND, 1, 0, 0),
        "UNIMPLEMENTED": (Code.UNIMPLEMENTED, 1, 0, 0),
        "UNKNOWN": (Code.UNKNOWN, 1, 1, 0),
        "INTERNAL": (Code.INTERNAL, 1, 1, 0),
        "UNAVAILABLE": (Code.UNAVAILABLE, 1, 1, 0),
        "hang": (Code.DEADLINE_EXCEEDED, 1, 1, 1),
        "message hang": (Code.DEADLINE_EXCEEDED, 1, 0, 0),
        "message INTERNAL": (Code.INTERNAL, 1, 0, 0),  # HAProxy cannot read trailers
    }

    async def story(bench: Bench) -> None:
        lines = asyncio.Queue[bytes]()
        log = TrafficLog(lambda _, __: 1, count(step=10).__next__)
        listening = asyncio.ensure_future(listen(socket, log.add, lines.put_nowait))
        server = grpc.aio.server()
        watching = asyncio.Event()
        methods = {"Do": grpc.unary_stream_rpc_method_handler(partial(answer, watching))}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("S", methods)])
        target = a_target(1, server.add_insecure_port(f"{HERE}:0"), address=HERE)
        await server.start()
        port = Listen(target=80, published=bench.port, application="http2")
        route = a_route("web", replace(target, http2=(80,)), listens=[port])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        found = {}
        async with grpc.aio.insecure_channel(f"{HERE}:{bench.port}") as channel:
            for words in wanted:
                timeout = 4 if "hang" in words else 60
                call = channel.unary_stream("/S/Do")(words.encode(), timeout=timeout)
                with suppress(grpc.aio.AioRpcError):
                    async for _ in call:
                        pass
                code = await call.code()
                await lines.get()
                (row,) = log.take({})
                found[words] = (code, row.requests, row.errors, sum(row.expired_ms))
            watch = channel.unary_stream("/S/Do")(b"watch")
            await watching.wait()
            watch.cancel()
            await lines.get()
            assert [(row.requests, row.cancelled) for row in log.take({})] == [(0, 1)]
        await server.stop(0)
        listening.cancel()
        assert found == wanted

    with_bench(tmp_path, story, log_socket=socket)
