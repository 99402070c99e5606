"""Finds the address of this node when an agent starts, also while DNS is slow or fails."""

import asyncio
from collections.abc import Sequence
from itertools import filterfalse

from agent.network.addresses import announced_address, ip_of, is_loopback
from agent.runtime.connections import is_here
from agent.server_names import ServerNames
from orb.config_kinds import Address
from orb.errors import NotFound


async def own_place(
    configured: str, servers: Sequence[Address], names: ServerNames
) -> tuple[str, str]:
    """The address that the node announces, and its IP address. Raises NotFound."""
    hosts = (configured, *(server.host for server in servers))
    own, *kept = await asyncio.gather(*map(names.instead_of, hosts))
    known = [
        Address(host, server.port)
        for server, ips in zip(servers, kept, strict=True)
        for host in [*filterfalse(is_loopback, ips)] or [server.host]
    ]
    try:
        address = announced_address(configured, known)
    except NotFound:  # the machines may have moved since
        address = announced_address(configured, servers)
    here = [ip for ip in own if is_here(ip) and not is_loopback(ip)]
    return address, min(here, key=lambda ip: ":" in ip) if here else ip_of(address)
