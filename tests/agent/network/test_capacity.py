"""A service with too many connections leaves room for the others, and is reported."""

import asyncio
import os
import signal
import socket
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.layout import Layout, Machine, Place, layout_of
from agent.network.problems import NO_SERVICE
from agent.network.proxy.capacity import needs_new_worker, overloads, total, troubles_in
from agent.network.proxy.config import Setting, config_text, lists_of
from agent.network.proxy.former_workers import FORMER_MAX
from agent.network.proxy.socket import MasterSocket, Processes
from orb.ids import ServiceKey
from orb.routes import Listen, Rule, Trouble
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.cluster.harness import free_port, patiently
from tests.serving import until

LIMIT = 20
REMEDY = "; `orbctl restart` a service that hangs, or spread the clients over more nodes"
FULL = Trouble(
    service=ServiceKey("default", "shop", "hung"),
    message="it is near or at its limit of 20 connections, beyond which clients wait or fail"
    + REMEDY,
)


@pytest.mark.slow
@needs_haproxy
@pytest.mark.parametrize("protocol", ["tcp", "http"])
def test_a_replica_that_hangs_stops_no_other_service(tmp_path: Path, protocol: str) -> None:
    async def story(bench: Bench) -> None:
        port, process, setting = free_port(), bench.process, Setting(connections_max=LIMIT)
        hung = stack.enter_context(socket.create_server((HERE, 0))).getsockname()[1]
        own = [Listen(target=80, published=port, application=protocol)]
        other = [Listen(target=80, published=bench.port)]
        table = a_table(
            a_route("hung", a_target(1, hung, address=HERE), listens=own, place=3),
            a_route("web", a_target(2, bench.target, address=HERE), listens=other),
        )
        layout = layout_of(table, Machine(addresses=(HERE,)))
        for name, text in lists_of(layout, setting):
            process.put(name, text)
        process.use(config_text(layout, setting))
        await process.start()
        stack.callback(process.kill)
        for count in range(LIMIT + 10):
            await bench.has_clients(min(count, LIMIT))
            client = stack.enter_context(socket.create_connection((HERE, port)))
            client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        await bench.has_clients(LIMIT)
        assert await overloads(process.socket, layout, LIMIT, ()) == (FULL,)
        assert await asyncio.wait_for(patiently(bench.answers), 60)

    with ExitStack() as stack:
        with_bench(tmp_path, story)


@pytest.mark.slow
@needs_haproxy
@pytest.mark.parametrize("protocol", ["tcp", "http"])
def test_the_successor_of_a_replica_that_hangs_gets_requests(tmp_path: Path, protocol: str) -> None:
    async def story(bench: Bench) -> None:
        async def put(task: int, port: int) -> None:
            own = [Listen(target=80, published=bench.port, application=protocol)]
            route = a_route("hung", a_target(task, port, address=HERE), listens=own)
            await proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
            for _ in range(2):
                await proxy._look_again()

        proxy = bench.proxy
        proxy._setting = replace(proxy._setting, connections_max=LIMIT)
        hung = stack.enter_context(socket.create_server((HERE, 0))).getsockname()[1]
        await put(1, hung)
        first = await bench.workers()
        for count in range(LIMIT):
            client = stack.enter_context(socket.create_connection((HERE, bench.port)))
            client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            await bench.has_clients(count + 1)
        await put(1, hung)
        assert (proxy.overloads, await bench.workers()) == ((FULL,), first)
        await put(2, bench.target)
        assert (proxy.overloads, [*(await proxy.busy()).values()]) == ((), [LIMIT])
        assert await asyncio.wait_for(patiently(bench.answers), 60)

    with ExitStack() as stack:
        with_bench(tmp_path, story)


def test_half_closed_requests_count_three_times_and_a_full_proxy_comes_first() -> None:
    route = a_route("hung", listens=[Listen(target=80, published=80)])
    layout = layout_of(a_table(route), Machine(addresses=(HERE,)))
    answer = "# pxname,svname,scur\ndefault.shop.hung.80,BACKEND,6\nreopened.in,FRONTEND,6"
    assert troubles_in(answer, layout, LIMIT, ()) == (FULL,)
    found = troubles_in(f"{answer}\nother,FRONTEND,19", layout, LIMIT, ())
    assert [one.service for one in found] == [NO_SERVICE, FULL.service]


def test_a_service_is_not_blamed_for_the_half_closed_requests_of_others() -> None:
    route = a_route("web", listens=[Listen(target=80, published=80)])
    layout = layout_of(a_table(route), Machine(addresses=(HERE,)))
    answer = "# pxname,svname,scur\ndefault.shop.web.80,BACKEND,24\nreopened.in,FRONTEND,33"
    assert troubles_in(answer, layout, 100, ()) == ()


async def test_no_former_worker_is_ended_to_make_room(tmp_path: Path) -> None:
    class Crowded(MasterSocket):
        async def processes(self) -> Processes:
            return Processes(1, 0, (os.getpid(),), (os.getpid(),) * FORMER_MAX)

    assert not await needs_new_worker(Crowded(tmp_path / "none"), LIMIT)


@pytest.mark.slow
@needs_haproxy
def test_requests_by_host_name_are_refused_beyond_the_limit(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        bench.proxy._setting = replace(bench.proxy._setting, connections_max=LIMIT)
        hung = stack.enter_context(socket.create_server((HERE, 0))).getsockname()[1]
        rules = [Rule(host="x", target=80)]
        route = a_route("hung", a_target(1, hung, address=HERE), rules=rules)
        layout = layout_of(a_table(route), Machine(addresses=(HERE,)))
        entrance = replace(layout.entrances[0], binds=(Place(HERE, bench.port),))
        await bench.proxy.put(replace(layout, entrances=(entrance,)))
        for count in range(LIMIT):
            client = stack.enter_context(socket.create_connection((HERE, bench.port)))
            client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            await bench.has_clients(count + 1)
        assert await asyncio.wait_for(bench.get(), 60) == "HTTP/1.1 503 Service Unavailable"

    with ExitStack() as stack:
        with_bench(tmp_path, story)


async def test_a_proxy_that_does_not_answer_solves_nothing(tmp_path: Path) -> None:
    assert await overloads(MasterSocket(tmp_path / "none"), Layout(), LIMIT, [FULL]) == (FULL,)


def test_a_full_proxy_is_reported_until_it_has_clearly_fewer_connections() -> None:
    found: list[tuple[Trouble, ...]] = [()]
    for count in (89, 90, 80, 79):
        answer = f"# pxname,svname,scur\na,FRONTEND,50\nb,FRONTEND,{count - 50}\nc,BACKEND,50"
        found.append(troubles_in(answer, Layout(), 80, found[-1]))
    why = "its proxy is near or at its limit of connections, beyond which clients of all apps wait"
    full = (Trouble(service=NO_SERVICE, message=why + REMEDY),)
    assert found[1:] == [(), full, full, ()]


def test_the_reserve_leaves_listening_sockets_their_files() -> None:
    listens = [Listen(target=port, published=port) for port in range(1_000, 1_020)]
    layout = layout_of(a_table(a_route(listens=listens)), Machine(addresses=(HERE,)))
    assert [total(layout, limit) for limit in (10, 20, 24, 100)] == [10, 20, 26, 125]


@pytest.mark.slow
@needs_haproxy
def test_clients_of_a_full_port_wait_while_a_request_by_host_name_is_open(tmp_path: Path) -> None:
    may_answer, begun = asyncio.Event(), list[bytes]()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if request := await reader.read(10_000):
            begun.append(request)
            await may_answer.wait()
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")

    async def story(bench: Bench) -> None:
        bench.proxy._setting = replace(bench.proxy._setting, connections_max=LIMIT)
        by_host, port = replace(bench, port=free_port()), free_port()
        listens, rules = [Listen(target=80, published=bench.port)], [Rule(host="x", target=80)]
        route = a_route("web", a_target(1, port, address=HERE), listens=listens, rules=rules)
        layout = layout_of(a_table(route), Machine(addresses=(HERE,)))
        entrance = replace(layout.entrances[0], binds=(Place(HERE, by_host.port),))
        async with await start_server(serve, HERE, port):
            await bench.proxy.put(replace(layout, entrances=(entrance,)))
            asked = [asyncio.ensure_future(one.get()) for one in (by_host, *[bench] * 2 * LIMIT)]
            await until(lambda: len(begun) > LIMIT or any(one.done() for one in asked))
            may_answer.set()
            assert await asyncio.gather(*asked) == ["HTTP/1.1 200 OK"] * len(asked)

    with_bench(tmp_path, story)


@pytest.mark.slow
@needs_haproxy
def test_a_burst_of_half_closed_requests_does_not_block_the_proxy(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        bench.proxy._setting = replace(bench.proxy._setting, connections_max=LIMIT)
        await bench.proxy.put(bench.layout(1))
        await patiently(bench.answers)
        (worker,), place = await bench.workers(), (HERE, bench.port)
        clients = [stack.enter_context(socket.create_connection(place, 20)) for _ in range(LIMIT)]
        await bench.has_clients(LIMIT)
        os.kill(worker, signal.SIGSTOP)  # so that all arrive at once
        for client in clients:
            client.send(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", socket.MSG_MORE)
            client.shutdown(socket.SHUT_WR)
        os.kill(worker, signal.SIGCONT)
        answers = {client.recv(12) for client in clients}
        assert answers - {b"HTTP/1.1 503"} == {b"HTTP/1.1 200", b""}
        assert await bench.answers()

    with ExitStack() as stack:
        with_bench(tmp_path, story)


@pytest.mark.slow
@needs_haproxy
def test_a_proxy_that_stalls_forgets_no_request_to_a_service_on_demand(tmp_path: Path) -> None:
    def stall(worker: int) -> None:
        os.kill(worker, signal.SIGSTOP)
        sum(range(1_000_000))  # some milliseconds
        os.kill(worker, signal.SIGCONT)

    async def story(bench: Bench) -> None:
        listens = [Listen(target=80, published=bench.port)]
        target = a_target(1, bench.target, address=HERE)
        route = a_route("web", target, listens=listens, on_demand=True)
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        await patiently(bench.answers)
        (worker,), clients = await bench.workers(), list[socket.socket]()
        place = (HERE, bench.port)
        for _ in range(40):  # without `await`: the agent would restart a proxy that stops so often
            for _ in range(10):
                clients.append(stack.enter_context(socket.create_connection(place, 30)))
                clients[-1].send(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            stall(worker)
        assert {client.recv(12) for client in clients} == {b"HTTP/1.1 200"}

    with ExitStack() as stack:
        with_bench(tmp_path, story)
