"""Where published ports answer."""

import asyncio
import os
import socket
import subprocess
from pathlib import Path

import pytest

from agent.network.addresses import Holder, Holders, ipv6_in
from agent.network.layout import Machine, Place, layout_of
from orb.routes import Listen
from tests.agent.network.builders import a_route, a_table, a_target
from tests.agent.network.proxy_bench import HERE, Bench, needs_haproxy, with_bench
from tests.cluster.harness import patiently

TABLE = """\
fe80000000000000004236fffe6cbdea 05 40 20 80  docker0
20010db8000000000000000000000002 04 40 00 82     eth0
20010db80000000000000000abcdef12 04 40 00 01     eth0
20010db8000000000000000000000003 04 40 00 c0     eth0
20010db8000100000000000000000001 07 40 00 80 br-e77f0a3c51d2
20010db8000000000000000000000004 08 40 00 80   br-lan
00000000000000000000000000000001 01 80 10 80       lo
fe8000000000000000fc00fffe000001 04 40 20 80     eth0
"""


def test_lasting_addresses_of_the_machine_itself_count() -> None:
    assert list(ipv6_in(TABLE)) == ["2001:db8::2", "2001:db8::4", "::1"]


@pytest.mark.slow
@needs_haproxy
def test_a_published_port_answers_by_ipv6_too(tmp_path: Path) -> None:
    async def story(bench: Bench) -> None:
        published = [Listen(target=80, published=bench.port)]
        route = a_route("web", a_target(1, bench.target, address=HERE), listens=published)
        await bench.proxy.put(layout_of(a_table(route), Machine(addresses=(HERE, "::1"))))

        await patiently(bench.answers)
        reader, writer = await asyncio.open_connection("::1", bench.port)
        writer.write(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 200 OK")
        writer.close()

    with_bench(tmp_path, story)


def test_who_has_a_port_is_known_by_name() -> None:
    with socket.socket() as mine:
        mine.bind((HERE, 0))
        place = Place(*mine.getsockname())
        assert Holders().of([place]) == {}, "nobody listens there"
        mine.listen()
        assert str(Holders().of([place])[place]).endswith(f" ({os.getpid()})")


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
def test_each_address_of_a_port_has_its_own_holder(kind: socket.SocketKind) -> None:
    """A DNS server may have one address, and the agent the others."""
    is_tcp = kind == socket.SOCK_STREAM
    with socket.socket(type=kind) as mine, socket.socket(type=kind) as theirs:
        mine.bind(("127.0.0.2", 0))
        places = [Place(f"127.0.0.{last}", mine.getsockname()[1]) for last in (3, 4)]
        theirs.bind((places[0].address, places[0].port))
        for one in (mine, theirs) if is_tcp else ():
            one.listen()
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE, pass_fds=[theirs.fileno()]) as other:
            theirs.close()
            found = Holders("tcp" if is_tcp else "udp").of(places)

    assert found == {places[0]: Holder("cat", other.pid)}


@pytest.mark.parametrize("name", ["dockerd", "docker-proxy"])
def test_a_port_that_the_engine_holds_comes_with_a_remedy(name: str) -> None:
    assert str(Holder(name, 7)) == (
        f"{name} (7); `docker ps` there shows the container. If the engine chose the port for it, "
        "`orbctl restart APP.SERVICE -e ENV` its service; else publish another port"
    )
