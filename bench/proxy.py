"""The cost of the proxy of a node, and the speed of its DNS.

Repeat with: python -m bench.proxy [seconds]. Needs haproxy, and root for the DNS (port 53).

The server is another HAProxy with a fixed answer, so that its own time hardly counts. Direct
requests and those through the proxy take turns, on kept and on new connections. Another process
asks the DNS, with 64 questions at a time.
"""

import asyncio
import multiprocessing
import os
import random
import socket
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from time import perf_counter
from typing import Final

from agent.network.dns_server import PORT as DNS_PORT
from agent.network.dns_server import Dns
from agent.network.layout import Machine, layout_of
from agent.network.names import Names
from agent.network.proxy.haproxy import Haproxy
from agent.network.proxy.process import HaproxyProcess
from agent.network.route_table import Table
from agent.runtime.names import NoCallers
from orb.clock import SystemClock
from orb.ids import NodeName, ServiceKey, TaskId
from orb.routes import Listen, Route, Target
from orb.work import BoundPort
from tests.cluster.harness import free_port

HERE: Final = "127.0.0.1"
DNS_ADDRESS: Final = "127.77.0.1"
TARGETS: Final = 3
SERVICES: Final = 1_000
ROUNDS: Final = 5
UNDER_WAY: Final = 64
TARGET: Final = """
defaults
    mode http
    timeout client 60s
    timeout http-keep-alive 60s
frontend answers
    bind 127.0.0.1:{port}
    http-request return status 200 content-type text/plain string hello
"""


def routes(target: int, published: int) -> dict[ServiceKey, Route]:
    """The routes of a published service and of many others."""
    targets = tuple(
        Target(
            task=TaskId(number),
            number=number,
            revision=1,
            node=NodeName("n1"),
            ports=(BoundPort(container=80, host=target, address=HERE),),
        )
        for number in range(1, TARGETS + 1)
    )
    found = {}
    for number in range(SERVICES):
        key = ServiceKey("default", "bench", f"web{number}")
        listens = (Listen(target=80, published=None if number else published),)
        found[key] = Route(service=key, place=2 + number, listens=listens, targets=targets)
    return found


async def requests(port: int, seconds: float, *, keep: bool) -> list[float]:
    """The duration of each of several consecutive requests, in milliseconds."""
    connection = "keep-alive" if keep else "close"
    asked = f"GET / HTTP/1.1\r\nHost: x\r\nConnection: {connection}\r\n\r\n".encode()
    took = []
    end = perf_counter() + seconds
    reader, writer = await asyncio.open_connection(HERE, port)
    while perf_counter() < end:
        began = perf_counter()
        if not keep:
            reader, writer = await asyncio.open_connection(HERE, port)
        writer.write(asked)
        head = await reader.readuntil(b"\r\n\r\n")
        await reader.readexactly(5)
        took.append((perf_counter() - began) * 1000)
        if not head.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(head.decode())
        if not keep:
            writer.close()
    writer.close()
    return took


def quantile(times: Sequence[float], part: float) -> float:
    """The longest duration within that share of the requests."""
    return sorted(times)[int((len(times) - 1) * part)]


async def overhead(folder: Path, seconds: float) -> None:
    """Print the times with and without the proxy."""
    target, published = free_port(), free_port()
    (folder / "target.cfg").write_text(TARGET.format(port=target))
    program = HaproxyProcess(folder).program
    answering = subprocess.Popen([program, "-db", "-f", str(folder / "target.cfg")])  # noqa: ASYNC220
    proxy = Haproxy(folder / "proxy", SystemClock(), "orb-bench-proxy")
    try:
        table = Table(version=1, routes=routes(target, published))
        await proxy.put(layout_of(table, Machine(addresses=(HERE,))))
        await asyncio.sleep(1)
        for keep in (True, False):
            direct: list[float] = []
            through: list[float] = []
            for _ in range(ROUNDS):
                direct += await requests(target, seconds / ROUNDS, keep=keep)
                through += await requests(published, seconds / ROUNDS, keep=keep)
            print(
                f"{'kept connections' if keep else 'a connection each'}: "
                + ", ".join(
                    f"p{round(part * 100)} {quantile(direct, part):.2f} ms direct, "
                    f"{quantile(through, part):.2f} ms through the proxy"
                    for part in (0.5, 0.99)
                )
            )
    finally:
        answering.kill()
        answering.wait()
        await proxy.end()


async def answers(seconds: float) -> None:
    """Print how many questions a second the DNS of a node answers."""
    dns = Dns(DNS_ADDRESS, SystemClock(), NoCallers(), random.Random())  # noqa: S311
    dns.names = Names(Table(version=1, routes=routes(1, 1)), lambda _: {})
    await dns.start()
    running = asyncio.ensure_future(dns.run())
    context = multiprocessing.get_context("spawn")
    rate = context.Value("d", 0.0)
    asking = context.Process(target=ask, args=(seconds, rate))
    asking.start()
    await asyncio.to_thread(asking.join)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    print(f"DNS: {rate.value:,.0f} answers/s, {SERVICES:,} services known")


def ask(seconds: float, rate: multiprocessing.sharedctypes.Synchronized[float]) -> None:
    """Send questions as fast as they are answered."""
    questions = [question(f"web{number}.bench.default.orb") for number in range(SERVICES)]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asker:
        asker.connect((DNS_ADDRESS, DNS_PORT))
        asker.settimeout(1)
        for number in range(UNDER_WAY):
            asker.send(questions[number])
        count = 0
        began = perf_counter()
        while perf_counter() - began < seconds:
            if asker.recv(512)[7] != 1:
                raise RuntimeError("a name was not found")
            asker.send(questions[count % SERVICES])
            count += 1
        rate.value = count / (perf_counter() - began)


def question(name: str) -> bytes:
    """Encode a question for the address of a name."""
    labels = b"".join(bytes([len(part)]) + part.encode() for part in name.split("."))
    return b"\0\7\1\0\0\1\0\0\0\0\0\0" + labels + b"\0\0\1\0\1"


def main() -> None:
    """Read the argument and measure."""
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 10
    print(f"python -m bench.proxy {seconds:g}")
    with tempfile.TemporaryDirectory(prefix="orb-proxy-") as folder:
        asyncio.run(overhead(Path(folder), seconds))
    if os.geteuid() == 0:
        asyncio.run(answers(seconds))
    else:
        print("DNS: not measured, port 53 is for root only")


if __name__ == "__main__":
    main()
