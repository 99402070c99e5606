"""Which dropped and waiting requests count against a task."""

import asyncio
import contextlib
import os
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

import pytest

from agent.network.base import Attempts, Progress
from agent.network.layout import Layout, Machine, layout_of
from agent.network.traffic_log import TrafficLog, listen
from agent.network.traffic_reports import TrafficReports
from agent.network.unanswered import Unanswered
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.cluster.harness import patiently

BACKEND = "default.shop.web.80"
KEY = (BACKEND, "t2")
DROPS = Attempts(fresh=10, retried=3, moved=3, answered=7)


@pytest.mark.parametrize(
    ("first", "second", "rescued", "dropped"),
    [
        (DROPS, DROPS._replace(fresh=11, answered=8), 3, 3),
        (DROPS._replace(answered=0), Attempts(fresh=13, retried=6, moved=6), 3, 3),
        (DROPS._replace(reused=3), DROPS._replace(reused=3, answered=8), 3, 0),
        (DROPS._replace(retried=0), DROPS._replace(retried=0, answered=8), 3, 0),
        (DROPS, DROPS, 3, 0),
        (DROPS, DROPS._replace(answered=8, is_reachable=False), 3, 0),
        (DROPS, DROPS._replace(answered=8), 0, 0),
    ],
    ids=["dropped", "drops all", "idle", "refused", "stopped", "cut off", "failed everywhere"],
)
def test_a_repeated_request_counts_only_if_the_task_is_certainly_at_fault(
    first: Attempts, second: Attempts, rescued: int, dropped: int
) -> None:
    unanswered = Unanswered(lambda _: True)
    looks = ((Attempts(), 0), (first, rescued), (second, 0))
    found = [unanswered.look(Progress(1, {KEY: one}, ()), {BACKEND: n}, 0) for one, n in looks]
    assert [one.dropped[KEY] for one in found] == [0, 0, dropped]
    assert all(one.dropped[KEY] <= one.attempts[KEY] for one in found)


def test_a_reload_of_the_proxy_loses_no_dropped_requests() -> None:
    unanswered = Unanswered(lambda _: True)
    looks = [
        Progress(1, {KEY: Attempts()}, ()),
        *(Progress(n, {KEY: DROPS}, ()) for n in (1, 2, 3)),
    ]
    assert [unanswered.look(one, {BACKEND: 3}, 0).dropped[KEY] for one in looks] == [0, 0, 3, 3]


def hung_at(seconds: range, *, is_warm: bool) -> Counter[int]:
    """When a request counts that waits during these *seconds* of the steps."""
    unanswered, found = Unanswered(lambda _: is_warm), Counter[int]()
    for now in range(0, 100, 2):
        progress = Progress(1, {KEY: Attempts()}, [(*KEY, "a")] * (now in seconds))
        found[now] = unanswered.look(progress, {}, now).hung[KEY]
    return +found


@pytest.mark.parametrize(("is_warm", "counted"), [(True, 12), (False, 48)])
def test_a_waiting_request_counts_once_and_later_if_the_task_is_new(
    *, is_warm: bool, counted: int
) -> None:
    assert hung_at(range(2, 100), is_warm=is_warm) == {counted: 1}


def test_a_request_from_before_the_steps_counts_if_it_still_waits_at_the_second_look() -> None:
    assert hung_at(range(3), is_warm=True) == {2: 1}
    assert hung_at(range(1), is_warm=True) == {}
    assert hung_at(range(40), is_warm=False) == {}


async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, mode: str) -> None:
    """Treats requests for /bad as *mode* says; `idle` closes a connection at its second request."""
    with contextlib.suppress(OSError, EOFError):
        for number in range(100):
            said = await reader.readuntil(b"\r\n\r\n")
            how = mode if b"/bad" in said else ""
            if how == "close" or (mode == "idle" and number):
                break
            if how != "hang":
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (how == "stream"))
            if how in {"hang", "stream"}:
                await reader.read()
    writer.close()


class Pair:
    """An old and a new task with equal shares behind a real proxy."""

    def __init__(self, bench: Bench, log: TrafficLog) -> None:
        self.bench, self.layout = bench, Layout()
        self.reports = TrafficReports(bench.proxy, log, lambda _, server: int(server[1:]))
        self.counted: Counter[tuple[int, str]] = Counter()
        self.now = 0.0
        self.servers: list[asyncio.Server] = []

    async def start(self, mode: str) -> None:
        old = await start_server(lambda r, w: answer(r, w, ""), HERE, 0)
        new = await start_server(lambda r, w: answer(r, w, mode), HERE, 0)
        self.servers = [old, new]
        ports = enumerate((one.sockets[0].getsockname()[1] for one in self.servers), 1)
        targets = [replace(a_target(n, port, address=HERE), weight=256) for n, port in ports]
        route = a_route("web", *targets, listens=[Listen(target=80, published=self.bench.port)])
        self.layout = layout_of(a_table(route), Machine(addresses=(HERE,)))
        await self.bench.proxy.put(self.layout)
        await self.look()

    async def look(self) -> None:
        self.now += 60
        for one in await self.reports.next(self.layout, self.now) or ():
            self.counted[one.revision, "dropped"] += one.dropped
            self.counted[one.revision, "hung"] += one.hung


def with_pair(
    folder: Path, mode: str, story: Callable[[Pair], Awaitable[None]]
) -> set[tuple[int, str]]:
    """Returns what was counted against which revision."""
    name, found = f"orb-test-{os.getpid()}", set[tuple[int, str]]()

    async def whole(bench: Bench) -> None:
        log = TrafficLog(lambda _, server: int(server[1:]) if server[1:].isdigit() else None)
        listening = asyncio.ensure_future(listen(name, log.add))
        pair = Pair(bench, log)
        await pair.start(mode)
        await story(pair)
        found.update(+pair.counted)
        listening.cancel()
        for server in pair.servers:
            server.close()

    with_bench(folder, whole, log_socket=name)
    return found


@pytest.mark.slow
@needs_haproxy
@pytest.mark.parametrize(("mode", "blamed"), [("close", {(2, "dropped")}), ("idle", set())])
def test_on_kept_connections_a_dropped_request_counts_and_a_closed_idle_one_does_not(
    tmp_path: Path, mode: str, blamed: set[tuple[int, str]]
) -> None:
    async def story(pair: Pair) -> None:
        reader, writer = await asyncio.open_connection(HERE, pair.bench.port)
        for number in range(1, 61):
            path = b"/bad" if number % 5 == 0 else b"/"
            writer.write(b"GET %s HTTP/1.1\r\nHost: x\r\n\r\n" % path)
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")
            if number % 15 == 0:
                await pair.look()
        writer.close()

    assert with_pair(tmp_path, mode, story) == blamed


@pytest.mark.slow
@needs_haproxy
@pytest.mark.parametrize(("mode", "blamed"), [("hang", {(2, "hung")}), ("stream", set())])
def test_an_open_request_counts_only_while_its_headers_are_missing(
    tmp_path: Path, mode: str, blamed: set[tuple[int, str]]
) -> None:
    async def story(pair: Pair) -> None:
        clients = [await asyncio.open_connection(HERE, pair.bench.port) for _ in range(2)]
        for _, writer in clients:
            writer.write(b"GET /bad HTTP/1.1\r\nHost: x\r\n\r\n")
        heads = [asyncio.ensure_future(reader.readline()) for reader, _ in clients]

        async def have_arrived() -> bool:
            waiting = (await pair.bench.proxy.progress([BACKEND])).waiting
            return (sum(one.done() for one in heads), len(waiting)) == (
                2 - len(blamed),
                len(blamed),
            )

        await patiently(have_arrived, 20, pause=0.02)
        await pair.look()
        await pair.look()
        for head, (_, writer) in zip(heads, clients, strict=True):
            head.cancel()
            writer.close()

    assert with_pair(tmp_path, mode, story) == blamed


@pytest.mark.slow
@needs_haproxy
@pytest.mark.parametrize(
    ("header", "begun", "rest"),
    [
        (b"Content-Length: 2", b"a", b"b"),
        (b"Content-Length: 2\r\nExpect: 100-continue", b"", b"ab"),
        (b"Transfer-Encoding: chunked", b"1\r\na\r\n", b"0\r\n\r\n"),
    ],
    ids=["length", "continue", "chunks"],
)
def test_an_upload_waits_for_its_answer_only_when_the_client_has_sent_all(
    tmp_path: Path, header: bytes, begun: bytes, rest: bytes
) -> None:
    async def story(bench: Bench) -> None:
        has_arrived = asyncio.Event()

        async def take(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError):
                while await reader.read(1_024):
                    has_arrived.set()

        async def is_waiting() -> bool:
            return bool((await bench.proxy.progress([BACKEND])).waiting)

        server = await start_server(take, HERE, 0)
        await bench.proxy.put(replace(bench, target=server.sockets[0].getsockname()[1]).layout(1))
        _, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(b"POST / HTTP/1.1\r\nHost: x\r\n%s\r\n\r\n%s" % (header, begun))
        await has_arrived.wait()
        assert not await is_waiting()
        writer.write(rest)
        await patiently(is_waiting, 20, pause=0.02)
        writer.close()
        server.close()

    with_bench(tmp_path, story)


@pytest.mark.slow
@needs_haproxy
def test_a_login_that_needs_its_connection_keeps_it_while_reuse_is_avoided(tmp_path: Path) -> None:
    closes: dict[str, bool] = {}

    async def note(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, EOFError):
            said = (await reader.readuntil(b"\r\n\r\n")).decode()
            closes[said.split()[1]] = "connection: close" in said
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")

    async def story(bench: Bench) -> None:
        server = await start_server(note, HERE, 0)
        noting = replace(bench, target=server.sockets[0].getsockname()[1])
        await bench.proxy.put(noting.layout(1, 2))
        await bench.proxy.avoid_reuse([BACKEND])
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        for kind in (b"NTLM", b"Negotiate", b"Bearer"):
            writer.write(
                b"GET /%s HTTP/1.1\r\nHost: x\r\nAuthorization: %s a\r\n\r\n" % (kind, kind)
            )
            await reader.readuntil(b"\r\n\r\n")
        writer.close()
        server.close()

    with_bench(tmp_path, story)
    assert closes == {"/NTLM": False, "/Negotiate": False, "/Bearer": True}
