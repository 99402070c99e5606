"""The cost of each way between containers on two machines: direct, encrypted, through a proxy.

Repeat with: python -m bench.mesh [rounds]. Needs root, haproxy, wireguard-go and nftables.

The machines are network namespaces on this one (tests/agent/mesh/lab.py), so the results show CPU
cost and no network card. All ways take turns; the medians of the rounds are printed.
"""

import socket
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from agent.mesh.plan import Way
from tests.agent.mesh.builders import SHOP, a_service, shop_task
from tests.agent.mesh.cluster import Cluster, a_cluster
from tests.agent.mesh.lab import ROOT, eventually

PORT: Final = 7000
PROXY_PORT: Final = 7001
REQUESTS: Final = 1_000
BYTES: Final = 50_000_000
BLOCK: Final = 1 << 18
GATEWAY: Final = "10.234.1.33"
PROXY: Final = f"""
defaults
    mode tcp
    timeout connect 5s
    timeout client 60s
    timeout server 60s
frontend in
    bind :{PROXY_PORT}
    default_backend out
backend out
    server task {shop_task(2)}:{PORT}
"""


def serve() -> None:
    """Answer each single byte with one byte, and longer messages with nothing until the client
    ends."""
    with socket.create_server(("", PORT)) as server:
        print("ready", flush=True)
        while True:
            connection, _ = server.accept()
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with connection:
                while received := connection.recv(BLOCK):
                    if len(received) == 1:
                        connection.send(received)


def ask(address: str, port: int) -> None:
    """Print p50 and p99 of a request in microseconds, and the throughput in Mbit/s."""
    times = []
    with socket.create_connection((address, port)) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for _ in range(REQUESTS):
            began = time.perf_counter()
            connection.send(b"?")
            connection.recv(1)
            times.append(time.perf_counter() - began)
    times.sort()
    block = bytes(BLOCK)
    began = time.perf_counter()
    with socket.create_connection((address, port)) as connection:
        for _ in range(BYTES // BLOCK):
            connection.sendall(block)
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)  # the other side has read all of it
    rate = BYTES * 8 / 1e6 / (time.perf_counter() - began)
    print(times[len(times) // 2] * 1e6, times[len(times) * 99 // 100] * 1e6, rate)


def measured(cluster: Cluster, address: object, port: int) -> tuple[float, ...]:
    """The results of `ask` between containers of the two machines."""
    words = program("ask", str(address), str(port))
    return tuple(map(float, cluster.machines[1].run(*words, container="shop1").split()))


def program(*words: str) -> tuple[str, ...]:
    """Run this file on one of the machines."""
    return ("env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "bench.mesh", *words)


def prepared(cluster: Cluster) -> dict[str, partial[tuple[float, ...]]]:
    """Start a server and a proxy; return a function that measures each way to the server."""
    caller, other = cluster.machines.values()
    server = other.start(*program("serve"), container="shop2")
    assert server.stdout is not None
    assert server.stdout.readline() == "ready\n"
    file = caller.folder / "haproxy.cfg"
    file.write_text(PROXY)
    caller.start("haproxy", "-db", "-f", str(file))
    eventually(lambda: str(PROXY_PORT) in caller.run("ss", "-ltn"))
    return {
        "container to container": partial(measured, cluster, shop_task(2), PORT),
        "by the service's address": partial(measured, cluster, SHOP, PORT),
        "through HAProxy": partial(measured, cluster, GATEWAY, PROXY_PORT),
    }


def main(rounds: int) -> None:
    """Print a line for each way."""
    services = (a_service(SHOP, "shop", shop_task(2)),)
    found = defaultdict(list)
    with ExitStack() as stack:
        ways: dict[str, partial[tuple[float, ...]]] = {}
        for way in Way:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            cluster = stack.enter_context(a_cluster(2, folder, way=way, services=services))
            ways |= {f"{way}, {name}": each for name, each in prepared(cluster).items()}
        for _ in range(rounds):
            for name, measure in ways.items():
                found[name].append(measure())
    for name, results in found.items():
        p50, p99, rate = map(median, zip(*results, strict=True))
        print(f"{name}: p50 {p50:.0f} µs, p99 {p99:.0f} µs, {rate:,.0f} Mbit/s")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["serve"]:
            serve()
        case ["ask", address, port]:
            ask(address, int(port))
        case arguments:
            main(int(arguments[0]) if arguments else 5)
