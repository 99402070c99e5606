"""What web apps are told and get by a real HAProxy: headers, paths, cookies, fresh connections."""

import asyncio
import os
import re
import struct
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

import grpc
import pytest

from agent.network.layout import Machine, layout_of
from agent.network.parts import pool_word
from agent.network.problems import Circles, troubles
from agent.network.proxy.config import Balancers
from agent.network.proxy.forwarded_headers import CLIENT_HEADERS
from agent.network.traffic_log import listen
from orb.routes import Listen, Rule
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.agent.network.test_entrances import ADDRESS, a_certificate
from tests.cluster.harness import free_port, patiently
from tests.serving import until

pytestmark = [pytest.mark.slow, needs_haproxy]
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="port 80 needs root")
FAKED = "192.0.2.66"
INITIAL_WINDOW = 4
"""The number of this setting in HTTP/2 (RFC 9113, 6.5.2)."""


@dataclass
class Web:
    """A web server that keeps connections, and what it was asked."""

    port: int = 0
    heads: list[bytes] = field(default_factory=list)
    connections: list[int] = field(default_factory=list)
    """The connection of each request, by number."""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        number = max(self.connections, default=0) + 1
        try:
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                self.heads.append(head)
                self.connections.append(number)
                said = b"%d" % self.port
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(said) + said)
                if b"connection: close" in head.lower():
                    break
        except asyncio.IncompleteReadError, ConnectionError:
            pass
        writer.close()

    def headers(self) -> dict[str, str]:
        """Those of the last request."""
        lines = self.heads[-1].decode("latin-1").split("\r\n")[1:-2]
        return dict(line.split(": ", 1) for line in lines)


@asynccontextmanager
async def a_web() -> AsyncIterator[Web]:
    web = Web()
    server = await start_server(web.serve, HERE, 0, limit=1 << 20)
    web.port = server.sockets[0].getsockname()[1]
    yield web
    server.close()


async def ask(port: int, *requests: bytes, address: str = HERE) -> list[bytes]:
    """The answers to requests over one connection."""
    reader, writer = await asyncio.open_connection(address, port)
    said = []
    for request in requests:
        writer.write(request)
        head = await reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"content-length: (\d+)", head, re.IGNORECASE)
        said.append(head + await reader.readexactly(int(length[1]) if length else 0))
    writer.close()
    return said


def a_request(
    path: str = "/", *headers: str, method: str = "GET", host: str = "a.example"
) -> bytes:
    lines = [f"{method} {path} HTTP/1.1", f"Host: {host}", *headers]
    lines += ["Content-Length: 0"] if method == "POST" else []
    return "\r\n".join([*lines, "", ""]).encode()


def faked() -> Iterable[str]:
    """Every header that says who asks, also in the spelling that programs take for the same."""
    names = [name.replace(".*", "-for") for name in CLIENT_HEADERS]
    yield from (f"{name}: {FAKED}" for name in (*names, "X_Real_IP", "X-Forwarded-For"))


def test_nobody_but_a_balancer_says_who_asks_at_a_published_port(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            target = a_target(1, web.port, address=HERE)
            route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
            await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
            await ask(bench.port, a_request("/", *faked()))
        assert {name: value for name, value in web.headers().items() if name != "connection"} == {
            "host": "a.example",
            "x-forwarded-for": HERE,
            "x-forwarded-proto": "http",
        }

    with_bench(tmp_path, story, Balancers(by_header=("192.0.2.1",)))


def test_a_balancer_in_front_of_a_published_port_is_believed(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            target = a_target(1, web.port, address=HERE)
            route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
            await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
            told = (f"X-Forwarded-For: {FAKED}", "X-Forwarded-Proto: https", f"X-Real-IP: {FAKED}")
            await ask(bench.port, a_request("/", *told))
        found = web.headers()
        names = ("x-forwarded-for", "x-forwarded-proto", "x-real-ip")
        assert [found[name] for name in names] == [FAKED, "https", FAKED]

    with_bench(tmp_path, story, Balancers(by_header=(HERE,)))


@pytest.mark.parametrize("address", [HERE, pytest.param(ADDRESS, marks=needs_root)])
def test_the_client_is_the_last_address_of_a_balancer_in_any_notation(
    tmp_path: Path, address: str
) -> None:
    client, wide = "203.0.113.7", "2001:db8::7"
    expected = {
        (): [HERE],
        (f"{client}:4711",): [client],
        (wide,): [wide],
        (f"[{wide}]",): [wide],
        (f"[{wide}]:4711",): [wide],
        (f"{FAKED}, [{wide}]:4711",): [f"{FAKED},{wide}"],
        (f"{FAKED}, {client}",): [f"{FAKED}, {client}"],
        (FAKED, f"{client}:4711"): [FAKED, client],
        (f"{FAKED}, 10.0.0.1", client): [f"{FAKED}, 10.0.0.1", client],
        (FAKED, f"10.0.0.1, {client}"): [FAKED, f"10.0.0.1, {client}"],
        (f"{FAKED}, unknown",): [f"{FAKED}, unknown", HERE],
        (FAKED, "unknown"): [FAKED, "unknown", HERE],
        (f'", {client}',): [client],
        (f'{FAKED}, "a", "b, 10.0.0.1, {client}',): [f"10.0.0.1, {client}"],
        (f'["{FAKED}, [{wide}]:4711',): [wide],
        (FAKED, f'", {client}'): [FAKED, client],
    }

    async def story(bench: Bench) -> None:
        async with a_web() as web:
            target = a_target(1, web.port, address=HERE)
            listens = [Listen(target=80, published=bench.port)]
            rules = [Rule(host="a.example", target=80)] if address == ADDRESS else []
            route = a_route("web", target, listens=listens, rules=rules)
            await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(address,))))
            requests = (
                a_request("/", *(f"X-Forwarded-For: {line}" for line in one)) for one in expected
            )
            await ask(80 if rules else bench.port, *requests, address=address)
        found = [re.findall("x-forwarded-for: (.*)\r", head.decode()) for head in web.heads]
        assert dict(zip(expected, found, strict=True)) == expected

    with_bench(tmp_path, story, Balancers(by_header=(HERE,)))


@pytest.mark.parametrize("address", [HERE, pytest.param(ADDRESS, marks=needs_root)])
def test_the_real_address_from_a_balancer_stays(tmp_path: Path, address: str) -> None:
    client = "203.0.113.7"
    real = f"X-Real-IP: {client}"
    expected = {
        (real,): [client],
        (real, f"X-Forwarded-For: {FAKED}"): [client],  # it passes on the client's header
        (real, f"X-Forwarded-For: {client}, 198.51.100.1"): [client],  # the second of two
    }

    async def story(bench: Bench) -> None:
        async with a_web() as web:
            target = a_target(1, web.port, address=HERE)
            listens = [Listen(target=80, published=bench.port)]
            rules = [Rule(host="a.example", target=80)] if address == ADDRESS else []
            route = a_route("web", target, listens=listens, rules=rules)
            await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(address,))))
            requests = (a_request("/", *headers) for headers in expected)
            await ask(80 if rules else bench.port, *requests, address=address)
        found = [re.findall("x.real.ip: (.*)\r", head.decode()) for head in web.heads]
        assert dict(zip(expected, found, strict=True)) == expected

    with_bench(tmp_path, story, Balancers(by_header=(HERE,)))


def test_what_one_service_tells_another_stays_as_it_is(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            port = free_port()
            target = a_target(1, web.port, container=port, address=HERE)
            route = a_route("web", target, listens=[Listen(target=port)], place=9)
            machine = Machine(addresses=(), network="127.77.0.0/24")
            await bench.proxy.put(layout_of(a_table(route), machine))
            told = a_request("/", f"X-Forwarded-For: {FAKED}", f"X-Real-IP: {FAKED}")
            await ask(port, told, address="127.77.0.9")
            found = web.headers()
            assert (found["x-forwarded-for"], found["x-real-ip"]) == (FAKED, FAKED)
            await ask(port, a_request(), address="127.77.0.9")
            assert web.headers()["x-forwarded-for"] == HERE, "else it would see nobody"

    with_bench(tmp_path, story)


def test_services_reach_each_other_from_within_the_network_of_balancers(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            port = free_port()
            target = a_target(1, web.port, container=port, address=HERE)
            route = a_route("web", target, listens=[Listen(target=port)], place=9)
            machine = Machine(addresses=(), network="127.77.0.0/24")
            await bench.proxy.put(layout_of(a_table(route), machine))
            await ask(port, a_request(), address="127.77.0.9")
            assert web.headers()["x-forwarded-for"] == HERE

    with_bench(tmp_path, story, Balancers(by_protocol=("127.0.0.0/8",)))


def test_a_balancer_that_is_named_alone_tells_the_client_at_a_service_address(
    tmp_path: Path,
) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            port = free_port()
            target = a_target(1, web.port, container=port, address=HERE)
            route = a_route("web", target, listens=[Listen(target=port)], place=9)
            machine = Machine(addresses=(), network="127.77.0.0/24")
            await bench.proxy.put(layout_of(a_table(route), machine))
            reader, writer = await asyncio.open_connection(
                "127.77.0.9", port, local_addr=("127.0.0.5", 0)
            )
            writer.write(b"PROXY TCP4 198.51.100.1 127.77.0.9 1 80\r\nGET / HTTP/1.0\r\n\r\n")
            assert (await reader.readline()).split()[1] == b"200"
            writer.close()
            assert web.headers()["x-forwarded-for"] == "198.51.100.1"
            await ask(port, a_request(), address="127.77.0.9")
            assert web.headers()["x-forwarded-for"] == HERE

    with_bench(tmp_path, story, Balancers(by_protocol=("127.0.0.5/32", f"{HERE}/32")))


def test_paths_in_raw_utf_8_and_large_headers_pass_as_requests(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            target = a_target(1, web.port, address=HERE)
            route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
            await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
            many = [f"X-{number}: {'a' * 4_000}" for number in range(16)]
            paths = a_request("/ä", f"X-Forwarded-For: {FAKED}"), a_request("/ö", *many)
            said = await ask(bench.port, *paths)
            assert [one.split()[1] for one in said] == [b"200", b"200"]
            assert [head.split()[1].decode() for head in web.heads] == ["/ä", "/ö"]
            assert FAKED.encode() not in web.heads[0]

    with_bench(tmp_path, story)


@pytest.mark.parametrize(
    "first", [b"\0x", b"AMQP\0\0\x09\x01", b"*1\r\n", b"EHLO x\r\n", b"\x16\x03"]
)
def test_what_is_no_request_is_not_waited_for_where_http_is_usual(
    tmp_path: Path, first: bytes
) -> None:
    async def story(bench: Bench) -> None:
        async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            writer.write(await reader.read(100))
            writer.close()

        server = await start_server(echo, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,))))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(first)
        async with asyncio.timeout(30):  # it would be closed after a minute
            assert await reader.read(100) == first
        writer.close()
        server.close()

    with_bench(tmp_path, story)


def test_what_may_not_be_asked_twice_never_comes_over_a_connection_that_was_kept(
    tmp_path: Path,
) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            machine = Machine(addresses=(HERE,), pool=pool_word(await bench.proxy.find()))
            targets = [a_target(task, web.port, address=HERE) for task in (1, 2)]
            listens = [Listen(target=80, published=bench.port)]
            for count in (1, 2):  # the second server is added while HAProxy runs
                route = a_route("web", *targets[:count], listens=listens)
                await bench.proxy.put(layout_of(a_table(route), machine))
            get, post = a_request(), a_request(method="POST")
            await ask(bench.port, *[get] * 8, *[post, get] * 8)
            by_post = [
                connection
                for head, connection in zip(web.heads, web.connections, strict=True)
                if head.startswith(b"POST")
            ]
            assert [web.connections.count(one) for one in by_post] == [1] * 8
            assert len(set(web.connections) - set(by_post)) <= 4, "others are kept"

    with_bench(tmp_path, story)


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_a_request_may_turn_into_a_connection_whatever_its_method(
    tmp_path: Path, method: str
) -> None:
    async def turn(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        if b"connection: upgrade" in head.lower():
            writer.write(b"HTTP/1.1 101 Up\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
            writer.write(await reader.read(100))
        writer.close()

    async def story(bench: Bench) -> None:
        server = await start_server(turn, HERE, 0)
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        route = a_route("web", target, listens=[Listen(target=80, published=bench.port)])
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE,), pool="sni")))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(a_request("/", "Connection: Upgrade", "Upgrade: tcp", method=method))
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
        writer.write(b"bytes")
        assert await reader.read(100) == b"bytes"
        writer.close()
        server.close()

    with_bench(tmp_path, story)


@needs_root
def test_a_visitor_leaves_a_version_that_is_to_get_no_requests(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as old, a_web() as new:

            async def answer(cookie: str, *weights: int) -> tuple[int, str]:
                targets = (
                    a_target(n, web.port, address=HERE, revision=n, weight=weights[n - 1])
                    for n, web in enumerate((old, new), 1)
                )
                rules = [Rule(host="a.example", target=80, sticky=True)]
                route = a_route("web", *targets, rules=rules)
                await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(ADDRESS,))))
                (said,) = await ask(80, a_request("/", f"Cookie: {cookie}"), address=ADDRESS)
                given = re.search(r"set-cookie: (orb-\w+=t\d+);", said.decode())
                return int(said.rpartition(b"\r\n")[2]), given[1] if given else cookie

            _, cookie = await answer("a=b", 256, 0)
            steps = [(1, 256), (0, 256), (256, 256)]
            ports = [(await answer(cookie, *weights))[0] for weights in steps]
            assert ports == [old.port, new.port, old.port]

    with_bench(tmp_path, story)


@needs_root
def test_a_visitor_keeps_his_task_until_it_leaves(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as one, a_web() as two, a_web() as three:
            webs = (one, two, three)
            targets = [a_target(n, web.port, address=HERE) for n, web in enumerate(webs, 1)]
            rules = [Rule(host="a.example", target=80, sticky=True)]

            async def have(*numbers: int) -> None:
                route = a_route("web", *(targets[number - 1] for number in numbers), rules=rules)
                await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(ADDRESS,))))

            async def visit(cookie: str) -> tuple[str, str]:
                headers = [f"Cookie: a=b; {cookie}"] if cookie else []
                (said,) = await ask(80, a_request("/", *headers), address=ADDRESS)
                given = re.search(r"set-cookie: (orb-\w+=t\d+); Path=/", said.decode())
                return said.decode().rpartition("\r\n")[2], given[1] if given else ""

            await have(1, 2, 3)
            first, cookie = await visit("")
            assert cookie
            other_site = cookie.replace("=", "-x=")
            (said,) = await ask(80, a_request("/"), address=ADDRESS)
            assert re.search(rb"set-cookie: orb-\w+-x=t\d+; .*SameSite=None; Secure\r", said)
            for sent in (other_site, f"{cookie}; {other_site}9"):
                assert [await visit(sent) for _ in range(3)] == [(first, "")] * 3
            assert [await visit(cookie) for _ in range(6)] == [(first, "")] * 6
            mine = next(n for n, web in enumerate(webs, 1) if str(web.port) == first)
            others = [number for number in (1, 2, 3) if number != mine]
            await have(*others)
            second, other = await visit(cookie)
            assert second != first
            assert [await visit(other) for _ in range(6)] == [(second, "")] * 6
            await have(1, 2, 3)
            assert await visit(cookie) == (first, "")

            async def is_deleted() -> bool:
                await bench.proxy.busy()
                (pid,) = await bench.workers()
                return len((await bench.process.socket.worker(pid)).servers) == len(others)

            await have(*others)  # it is unhealthy for some seconds
            await patiently(is_deleted, 30)
            await have(1, 2, 3)
            assert [await visit(cookie) for _ in range(6)] == [(first, "")] * 6

    with_bench(tmp_path, story)


@needs_root
def test_a_task_is_asked_without_the_path_of_its_rule(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        async with a_web() as web:
            rules = [
                Rule(host="a.example", path="/api", target=80, strip=True),
                Rule(host="a.example", path="/api/v2/", target=80, strip=True),
                Rule(host="a.example", target=80),
            ]
            route = a_route("web", a_target(1, web.port, address=HERE), rules=rules)
            await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(ADDRESS,))))
            asked = ("/api", "/api/", "/api/carts/1?q=/api", "/api/v2/x", "/apis", "/api//x")
            await ask(80, *map(a_request, asked), address=ADDRESS)
            paths = [head.split()[1].decode() for head in web.heads]
            assert paths == ["/", "/", "/carts/1?q=/api", "/x", "/apis", "//x"]

    with_bench(tmp_path, story)


@needs_root
def test_who_is_redirected_behind_a_balancer_that_is_not_named_is_told_of(tmp_path: Path) -> None:
    name = f"orb-test-{free_port()}"

    async def story(bench: Bench) -> None:
        circles, lines = Circles(), list[bytes]()
        hearing = asyncio.ensure_future(listen(name, circles.add, lines.append))
        rules = [Rule(host="a.example", target=80, certificate=a_certificate(tmp_path))]
        route = a_route("web", a_target(1, bench.target, address=HERE), rules=rules)
        machine = Machine(addresses=(ADDRESS,), certificates=frozenset({"a" * 64}))
        await bench.proxy.put(layout_of(a_table(route), machine))

        async def heard() -> bool:
            return bool(circles.found())

        await ask(80, a_request(), address=ADDRESS)
        await until(lambda: bool(lines))
        assert not await heard(), "a visitor without TLS is sent there once"
        secure = a_request("/", "X-Forwarded-Proto: https")
        lines.clear()  # the states of servers are logged there too
        await ask(80, secure, address=ADDRESS)
        await until(lambda: bool(lines))
        assert not await heard(), "any client can send this header"
        await ask(80, *[secure] * 5, address=ADDRESS)
        await patiently(heard)
        assert circles.found() == {"a.example": HERE}
        circles = Circles()
        hearing.cancel()
        await asyncio.gather(hearing, return_exceptions=True)
        hearing = asyncio.ensure_future(listen(name, circles.add))
        await asyncio.sleep(0)  # then it listens
        said = a_request("/", f"X-Forwarded-For: {FAKED}")  # a CDN that does not say how
        await ask(80, *[said] * 6, address=ADDRESS)
        await patiently(heard)
        hearing.cancel()

    with_bench(tmp_path, story, log_socket=name)


@needs_root
def test_a_loop_behind_a_named_balancer_is_not_blamed_on_the_visitor(tmp_path: Path) -> None:
    """People would add the address in the message to those that are trusted."""
    name = f"orb-test-{free_port()}"

    async def story(bench: Bench) -> None:
        circles = Circles()
        hearing = asyncio.ensure_future(listen(name, circles.add))
        rules = [Rule(host="a.example", target=80, certificate=a_certificate(tmp_path))]
        table = a_table(a_route("web", a_target(1, bench.target, address=HERE), rules=rules))
        machine = Machine(addresses=(ADDRESS,), certificates=frozenset({"a" * 64}))
        await bench.proxy.put(layout_of(table, machine))
        await ask(80, *[a_request("/", f"X-Forwarded-For: {FAKED}")] * 6, address=ADDRESS)
        await until(lambda: bool(circles.found()))
        hearing.cancel()
        told = (
            "visitors of a.example are redirected in a loop: a balancer in `proxy-behind-http` "
            "asks this node by HTTP; let it send `X-Forwarded-Proto: https` if the visitor uses "
            "HTTPS"
        )
        assert [one.message for one in troubles(table, circles.found())] == [told]

    with_bench(tmp_path, story, Balancers(by_header=(HERE,)), log_socket=name)


def test_each_call_at_a_published_port_is_balanced(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        asked: list[int] = []
        servers, targets = [], []
        for task in (1, 2):

            async def count(request: bytes, _: object, task: int = task) -> bytes:
                asked.append(task)
                return request

            server = grpc.aio.server()
            methods = {"Say": grpc.unary_unary_rpc_method_handler(count)}
            server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("T", methods),))
            port = server.add_insecure_port(f"{HERE}:0")
            await server.start()
            servers.append(server)
            targets.append(replace(a_target(task, port, address=HERE), http2=(80,)))
        listens = [Listen(target=80, published=bench.port, application="http2")]
        table = a_table(a_route("web", *targets, listens=listens))
        await bench.proxy.put(layout_of(table, Machine(addresses=(HERE,), pool="sni")))
        async with grpc.aio.insecure_channel(f"{HERE}:{bench.port}") as channel:
            call = channel.unary_unary("/T/Say")
            for _ in range(10):
                assert await call(b"hello", timeout=30, wait_for_ready=True) == b"hello"
        for server in servers:
            await server.stop(None)
        assert min(asked.count(task) for task in (1, 2)) >= 3

    with_bench(tmp_path, story)


def test_a_distant_client_uploads_more_than_64_kb_per_round_trip(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        target = replace(a_target(1, free_port(), address=HERE), http2=(80,))
        listens = [Listen(target=80, published=bench.port, application="http2")]
        table = a_table(a_route("web", target, listens=listens))
        await bench.proxy.put(layout_of(table, Machine(addresses=(HERE,), pool="sni")))
        reader, writer = await asyncio.open_connection(HERE, bench.port)
        writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + bytes(3) + b"\x04" + bytes(5))
        async with asyncio.timeout(30):
            head = await reader.readexactly(9)  # the length, type, flags and stream of a frame
            content = await reader.readexactly(int.from_bytes(head[:3]))
        writer.close()
        settings = dict(struct.iter_unpack("!HI", content))
        assert settings[INITIAL_WINDOW] >= 1_000_000

    with_bench(tmp_path, story)


@pytest.mark.parametrize("method", [b"DELETE", b"GET"])
@pytest.mark.parametrize("more", [b"", b", upgrade\r\nUpgrade: tcp"])
@pytest.mark.parametrize("version", [b"1.0", b"0.9"])
def test_a_body_passes_in_http_1_0_as_the_last_of_its_connection(
    tmp_path: Path, method: bytes, more: bytes, version: bytes
) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked = await reader.readuntil(b"}")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(asked) + asked)

    async def story(bench: Bench) -> None:
        server = await start_server(echo, HERE, 0)
        port = server.sockets[0].getsockname()[1]
        await bench.proxy.put(replace(bench, target=port).layout(1, 2))
        request = b"%b / HTTP/%b\r\nConnection: keep-alive%b\r\nContent-Length: 2\r\n\r\n{}"
        (answer,) = await ask(bench.port, request % (method, version, more))
        server.close()
        assert answer.endswith(b"\r\n\r\n{}")
        assert b"keep-alive" not in answer.partition(b"\r\n\r\n")[2]

    with_bench(tmp_path, story)
