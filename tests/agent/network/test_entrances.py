"""What people meet at ports 80 and 443 of a node, by a real HAProxy."""

import asyncio
import os
import ssl
import subprocess
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from agent.contents import Contents
from agent.network.base import RejectedCertificate
from agent.network.certificates import REJECTED, DiskCertificates
from agent.network.layout import Machine, layout_of
from agent.network.proxy.config import Balancers
from orb.contents import digest_of
from orb.routes import Rule
from orb.tls import SERVER_DNS_NAME, Authority, Identity
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, start_server, with_bench
from tests.cluster.harness import patiently

pytestmark = [
    pytest.mark.slow,
    needs_haproxy,
    pytest.mark.skipif(os.geteuid() != 0, reason="port 80 needs root"),
]

ADDRESS = "127.0.0.83"
"""Port 80 of another address may be somebody's."""


async def ask(host: str, path: str = "/", *headers: str) -> tuple[str, str]:
    """The status, and where it leads or what it says."""
    reader, writer = await asyncio.open_connection(ADDRESS, 80)
    lines = [f"GET {path} HTTP/1.1", f"Host: {host}", "Connection: close", *headers, "", ""]
    writer.write("\r\n".join(lines).encode())
    head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
    writer.close()
    _, _, location = head.partition("location: ")
    return head.split()[1], location.partition("\r\n")[0] or body


def test_hosts_and_paths_lead_where_their_rules_say_and_others_nowhere(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        rules = [
            Rule(host="shop.example.com", path="/api", target=80),
            Rule(host="*.blog.example.com", path="/", target=80),
        ]
        route = a_route("web", a_target(1, bench.target, address=HERE), rules=rules)
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(ADDRESS,))))

        async def answers() -> bool:
            return await ask("shop.example.com", "/api") == ("200", "hello")

        await patiently(answers)
        nowhere = ("404", "No service answers for this host and path.\n")
        assert {
            (host, path): await ask(host, path)
            for host, path in (
                ("SHOP.example.com:80", "/api/carts?of=me"),
                ("shop.example.com.", "/api"),
                ("me.blog.example.com", "/"),
                ("shop.example.com", "/apis"),
                ("blog.example.com", "/"),
                ("192.0.2.1", "/"),
            )
        } == {
            ("SHOP.example.com:80", "/api/carts?of=me"): ("200", "hello"),
            ("shop.example.com.", "/api"): ("200", "hello"),
            ("me.blog.example.com", "/"): ("200", "hello"),
            ("shop.example.com", "/apis"): nowhere,
            ("blog.example.com", "/"): nowhere,
            ("192.0.2.1", "/"): nowhere,
        }

    with_bench(tmp_path, story)


def test_no_task_takes_over_a_connection_by_an_upgrade_to_http2(tmp_path: Path) -> None:
    async def name_the_offer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.read(10_000)
        offer = head.partition(b"\r\nupgrade: ")[2].partition(b"\r\n")[0]
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(offer) + offer)

    async def story(bench: Bench) -> None:
        async with await start_server(name_the_offer, HERE, 0) as server:
            target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
            route = a_route("web", target, rules=[Rule(host="example.com", target=80)])
            await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(ADDRESS,))))
            answers = [
                await ask("example.com", "/", "Connection: Upgrade", f"Upgrade: {offer}")
                for offer in ("h2c", "H2C", '"x, h2c', "ssh2")
            ]
        assert answers == [("200", ""), ("200", ""), ("200", ""), ("200", "ssh2")]

    with_bench(tmp_path, story)


def a_certificate(folder: Path) -> str:
    """The digest that a rule names it by; its host is nobody's."""
    made = Authority.create("test").issue(Identity("server", "shop"), folder / "made")
    (folder / "keys").mkdir()
    text = made.certificate.read_bytes() + made.key.read_bytes()
    (folder / "keys" / f"{'a' * 64}.pem").write_bytes(text)
    return "a" * 64


def test_who_asks_without_tls_is_sent_to_the_port_with_tls(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        digest = a_certificate(tmp_path)
        rules = [
            *(Rule(host=host, target=80, certificate=digest) for host in ("", "example.com")),
            Rule(host="example.com", path="/health", target=80),
        ]
        route = a_route("web", a_target(1, bench.target, address=HERE), rules=rules)
        machine = Machine(addresses=(ADDRESS,), certificates=frozenset({digest}))
        await bench.proxy.put(layout_of(a_table(route), machine))
        there = ("307", "https://example.com/carts?of=me")
        for host in ("example.com", "example.com:80", "Example.com."):
            assert await ask(host, "/carts?of=me") == there
        assert await ask("[2001:db8::1]:80") == ("307", "https://[2001:db8::1]/")
        assert await ask("example.com", "/health") == ("200", "hello")

    with_bench(tmp_path, story)


def made_by_openssl(folder: Path, *key: str) -> str:
    """The digest of a new certificate with such a key."""
    words = ("req", "-x509", "-nodes", "-subj", "/CN=test", "-keyout", "-", "-newkey", *key)
    both = subprocess.run(["openssl", *words], capture_output=True, check=True).stdout
    folder.mkdir(exist_ok=True)
    (folder / f"{digest_of(both)}.pem").write_bytes(both)
    return digest_of(both)


async def shown_for(host: str, files: dict[str, str]) -> str:
    """The name of the file whose certificate a client gets."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    _, writer = await asyncio.open_connection(ADDRESS, 443, ssl=context, server_hostname=host)
    got = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    text = ssl.DER_cert_to_PEM_cert(got)
    return next(name for name, content in files.items() if text in content)


@pytest.mark.parametrize(("more", "letters"), [(0, 0), (2_100, 1), (900, 55)])
def test_a_host_shows_its_own_certificate_beside_a_wildcard_with_another_kind_of_key(
    tmp_path: Path, more: int, letters: int
) -> None:
    """Also if more such hosts follow than a line of HAProxy has room for."""
    keys = tmp_path / "keys"
    elliptic = made_by_openssl(keys, "ec", "-pkeyopt", "ec_paramgen_curve:P-256")
    rsa = made_by_openssl(keys, "rsa:2048")
    files = {path.stem: path.read_text() for path in keys.iterdir()}
    hosts = {"*.example.com": elliptic, "shop.example.com": rsa}
    hosts |= {"*.example.org": rsa, "shop.example.org": elliptic}
    hosts |= {f"{'z' * letters}{number}.example.com": rsa for number in range(more)}

    async def story(bench: Bench) -> None:
        kept = DiskCertificates(keys, Contents(lambda: None))
        rules = [Rule(host=host, target=80, certificate=one) for host, one in hosts.items()]
        routes = [a_route(f"web{at}", rules=rules[at::10]) for at in range(10)]
        machine = Machine(
            addresses=(ADDRESS,), certificates=kept.here, not_elliptic=kept.not_elliptic
        )
        await bench.proxy.put(layout_of(a_table(*routes), machine))
        asked = ("shop.example.com", "me.example.com", "shop.example.org", "me.example.org")
        assert [await shown_for(host, files) for host in asked] == [rsa, elliptic, elliptic, rsa]
        assert bench.proxy.shown() == hosts

    with_bench(tmp_path, story)


def test_a_certificate_that_only_haproxy_rejects_costs_no_other_host(tmp_path: Path) -> None:
    """Every OpenSSL rejects this one, which stands for one that the agent's has accepted."""
    keys = tmp_path / "keys"
    good = made_by_openssl(keys, "rsa:2048")
    bad, emptied = made_by_openssl(keys, "rsa:512"), made_by_openssl(keys, "rsa:2048")

    async def story(bench: Bench) -> None:
        kept = DiskCertificates(keys, Contents(lambda: None))
        kept.want(kept.here)

        async def put(**hosts: str) -> None:
            rules = [Rule(host=host, target=80, certificate=one) for host, one in hosts.items()]
            machine = Machine(addresses=(ADDRESS,), certificates=kept.here)
            await bench.proxy.put(layout_of(a_table(a_route("web", rules=rules)), machine))

        (keys / f"{emptied}.pem").write_text("")
        for digest in (emptied, emptied, bad, bad):
            with pytest.raises(RejectedCertificate) as failure:
                await put(shop=good, other=digest)
            kept.drop_rejected(failure.value)
        await put(shop=good, other=bad)
        assert (bench.proxy.shown(), kept.bad) == ({"shop": good}, {bad: REJECTED})

    with_bench(tmp_path, story)


async def answer(request: bytes, _: object) -> bytes:
    return request + b" world"


def test_grpc_goes_by_host_to_a_task_that_speaks_it(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        certificate = a_certificate(tmp_path)
        server = grpc.aio.server()
        methods = {"Say": grpc.unary_unary_rpc_method_handler(answer)}
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("Test", methods),))
        port = server.add_insecure_port(f"{HERE}:0")
        await server.start()
        rules = [Rule(host=SERVER_DNS_NAME, target=80, certificate=certificate)]
        machine = Machine(addresses=(ADDRESS,), certificates=frozenset({certificate}))
        authority = (tmp_path / "made" / "ca.pem").read_bytes()
        async with grpc.aio.secure_channel(
            f"{ADDRESS}:443",
            grpc.ssl_channel_credentials(authority),
            options=[("grpc.ssl_target_name_override", SERVER_DNS_NAME)],
        ) as channel:
            for task in (1, 2):  # one is in the file, the other is added as it runs
                target = replace(a_target(task, port, address=HERE), http2=(80,))
                route = a_route("web", target, rules=rules)
                await bench.proxy.put(layout_of(a_table(route), machine))
                call = channel.unary_unary("/Test/Say")
                assert await call(b"hello", timeout=10) == b"hello world"
        await server.stop(None)

    with_bench(tmp_path, story)


FORWARDED = ("X-Forwarded-For: 192.0.2.66, 203.0.113.7", "X-Forwarded-Proto: https")


@pytest.mark.parametrize(
    ("balancers", "status", "told"),
    [
        (("127.0.0.0/8",), "200", ["https", "192.0.2.66, 203.0.113.7"]),
        (("192.0.2.1",), "307", []),
        ((), "307", []),
    ],
)
def test_only_a_balancer_in_front_may_say_who_asks_and_how(
    tmp_path: Path, balancers: tuple[str, ...], status: str, told: list[str]
) -> None:
    heard: list[str] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        lines = [line.partition(": ") for line in head.split("\r\n")]
        names = ("x-forwarded-proto", "x-forwarded-for")
        heard.extend(value for name in names for key, _, value in lines if key == name)
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
        writer.close()

    async def story(bench: Bench) -> None:
        server = await start_server(serve, HERE, 0)
        rules = [Rule(host="example.com", target=80, certificate=a_certificate(tmp_path))]
        target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
        machine = Machine(addresses=(ADDRESS,), certificates=frozenset({"a" * 64}))
        await bench.proxy.put(layout_of(a_table(a_route("web", target, rules=rules)), machine))
        assert (await ask("example.com", "/", *FORWARDED))[0] == status
        assert heard == told
        assert (await ask("example.com", "/", "X-Forwarded-Proto: HTTPS"))[0] == status
        server.close()

    with_bench(tmp_path, story, Balancers(by_header=balancers))


@pytest.mark.parametrize(
    ("headers", "told"), [((), "https"), (("X-Forwarded-Proto: http",), "http")]
)
def test_tls_from_the_network_of_balancers_counts_as_https_unless_they_say_otherwise(
    tmp_path: Path, headers: tuple[str, ...], told: str
) -> None:
    """An app that insists on HTTPS redirected such a client for ever."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(head) + head)

    async def story(bench: Bench) -> None:
        async with await start_server(serve, HERE, 0) as server:
            rules = [Rule(host="example.com", target=80, certificate=a_certificate(tmp_path))]
            target = a_target(1, server.sockets[0].getsockname()[1], address=HERE)
            machine = Machine(addresses=(ADDRESS,), certificates=frozenset({"a" * 64}))
            await bench.proxy.put(layout_of(a_table(a_route("web", target, rules=rules)), machine))
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            reader, writer = await asyncio.open_connection(ADDRESS, 443, ssl=context)
            lines = ["GET / HTTP/1.1", "Host: example.com", "Connection: close", *headers, "", ""]
            writer.write("\r\n".join(lines).encode())
            said = (await reader.read()).decode().splitlines()
            writer.close()
            await writer.wait_closed()
        name = "x-forwarded-proto: "
        assert [line.removeprefix(name) for line in said if line.startswith(name)] == [told]

    with_bench(tmp_path, story, Balancers(by_header=("127.0.0.0/8",)))


def test_a_host_with_a_certificate_reaches_the_same_services_by_https(tmp_path: Path) -> None:
    """The `*` host has no certificate. Its service answers with 204, the other one with 200."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    wanted = {
        ("shop.a.example", "/"): 204,
        ("shop.a.example", "/apis"): 204,
        ("shop.a.example", "/api"): 200,
        ("shop.a.example", "/api/old"): 200,
        ("plain.a.example", "/"): 404,
    }

    async def no_content(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(10_000)
        writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    async def status_of(host: str, path: str) -> int:
        reader, writer = await asyncio.open_connection(ADDRESS, 443, ssl=context)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        line = await reader.readline()
        writer.transport.abort()
        return int(line.split()[1])

    async def story(bench: Bench) -> None:
        digest = a_certificate(tmp_path)
        named = [
            Rule(host="shop.a.example", path="/api", target=80, certificate=digest),
            Rule(host="plain.a.example", target=80),
        ]
        others = [Rule(host="*.a.example", path=path, target=80) for path in ("/", "/api/old")]
        async with await start_server(no_content, HERE, 0) as server:
            target = a_target(2, server.sockets[0].getsockname()[1], address=HERE)
            table = a_table(
                a_route("api", a_target(1, bench.target, address=HERE), rules=named),
                a_route("web", target, rules=others, place=3),
            )
            machine = Machine(addresses=(ADDRESS,), certificates=frozenset({digest}))
            await bench.proxy.put(layout_of(table, machine))
            assert {place: await status_of(*place) for place in wanted} == wanted

    with_bench(tmp_path, story)
