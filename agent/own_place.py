"""Finds the address of this node when an agent starts, also while DNS is slow or fails."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import filterfalse

from agent.changed_address import LOOK_SECONDS
from agent.network.addresses import announced_address, ip_of, is_loopback
from agent.runtime.connections import is_here
from orb.clock import Clock
from orb.config_kinds import Address
from orb.errors import NotFound
from orb.logs import Logger
from orb.server_names import ServerNames

log = Logger("main")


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
    return address, _ip_of(address, sorted(filterfalse(is_loopback, own), key=lambda ip: ":" in ip))


async def until_corrected(
    ip: str, find: Callable[[], str], names: ServerNames, clock: Clock
) -> None:
    """Wait until DNS shows that its last answers have led this agent to a wrong *ip*. Never ends if
    they were not used, or were right."""
    is_in_doubt = names.was_used
    while is_in_doubt:
        await clock.sleep(LOOK_SECONDS)
        with suppress(NotFound):  # DNS still fails
            now, is_in_doubt = await asyncio.to_thread(find), False
            if now != ip and not is_loopback(now) and await names.renew():
                log.warning("DNS gives another address: the agent starts again", old=ip, new=now)
                return
    await asyncio.Event().wait()


def _ip_of(address: str, last: Sequence[str]) -> str:
    """The IP address of a name that had the *last* ones. One that the machine lacks is outdated, or
    that of a router."""
    try:
        return next(filter(is_here, last), "") or ip_of(address)
    except NotFound:
        if not last:
            raise
        return last[0]
