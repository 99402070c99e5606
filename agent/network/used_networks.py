"""Finds out whether this machine uses the services' network for something else."""

import asyncio
import contextlib
import ipaddress
import socket
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import compress
from pathlib import Path
from typing import Final

from agent.network.addresses import own_ipv4
from agent.runtime.base import RuntimeFailure
from agent.runtime.blocks import ROUTE_PREFIX_MIN
from agent.runtime.programs import run_program
from orb.logs import Logger
from orb.lookups import Lookups

IP_SECONDS: Final = 5.0

log = Logger("services")


async def other_use(network: str) -> str:
    """An address or a route that forbids to take the network; empty: none.

    A route that came after an earlier agent had taken it, as that of a VPN, does not: the network
    is local anyway, and running containers depend on it."""
    other = next(overlaps(network), "")
    if other and other not in own_ipv4() and await _was_taken(network):
        log.warning("the network of services hides a route", network=network, route=other)
        return ""
    return other


async def servers_in(network: str, servers: Sequence[str], seconds: float | None) -> list[str]:
    """The servers with an address in the network, among those that are found within *seconds*. All
    are looked up at once: each takes 5 s while a DNS server is silent."""
    lookups = Lookups[str]()

    async def is_in(server: str) -> bool:
        with contextlib.suppress(OSError, UnicodeError):  # a timeout is an OSError
            async with asyncio.timeout(seconds):
                found = await lookups.result(server, partial(_ipv4_of, server))
            return ipaddress.IPv4Address(found) in ipaddress.IPv4Network(network)
        return False

    return list(compress(servers, await asyncio.gather(*map(is_in, servers))))


def _ipv4_of(host: str) -> str:
    return str(socket.getaddrinfo(host, None, family=socket.AF_INET)[0][4][0])


async def _was_taken(network: str) -> bool:
    words = ("ip", "-4", "route", "show", "table", "local", "proto", "boot", "dev", "lo", network)
    with contextlib.suppress(RuntimeFailure):
        code, said = await run_program(words, IP_SECONDS)
        return not code and bool(said)
    return False


def overlaps(text: str, routes: Path = Path("/proc/net/route")) -> Iterator[str]:
    """The addresses and routes of this machine within the network; ours is in another routing
    table. Default routes do not count, nor their halves, which VPNs add."""
    network = ipaddress.IPv4Network(text)
    for address in own_ipv4():
        if ipaddress.IPv4Address(address) in network:
            yield address
    with contextlib.suppress(OSError):
        for line in routes.read_text().splitlines()[1:]:
            words = line.split()
            target, mask = (int(words[place], 16).to_bytes(4, "little") for place in (1, 7))
            route = ipaddress.IPv4Network((target, str(ipaddress.IPv4Address(mask))), strict=False)
            if route.prefixlen >= ROUTE_PREFIX_MIN and route.overlaps(network):
                yield f"{route} on {words[0]}"
