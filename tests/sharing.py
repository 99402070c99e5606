"""How the processes of one test run share the ports and addresses of their machine."""

import os
import secrets
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import cycle, islice

PORTS = range(15_000, 30_000)
"""Below those that the kernel gives to outgoing connections: one of these could else take the port
of a server before its start."""


def own_numbers(numbers: range) -> Iterator[int]:
    """Those that no other worker of this run gets, in an endless circle from a random one."""
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    own = numbers[worker % workers :: workers]
    return islice(cycle(own), secrets.randbelow(len(own)), None)


_ports = own_numbers(PORTS)


def free_ports(count: int) -> list[int]:
    """Ports that are free for TCP and UDP, and that neither the kernel nor another worker takes."""
    return list(islice(filter(_is_free, _ports), count))


def _is_free(port: int) -> bool:
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, suppress(OSError):
        tcp.bind(("127.0.0.1", port))
        udp.bind(("127.0.0.1", port))
        return True
    return False


@contextmanager
def alone_with(name: str) -> Iterator[None]:
    """Wait until no other test on this machine uses what *name* stands for, and keep them out."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as lock:
        while not lock.getsockname():
            try:
                lock.bind(f"\0tests-of-orb-{name}")
            except OSError:
                time.sleep(0.02)
        yield
