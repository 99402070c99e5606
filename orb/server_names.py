"""Keeps the IP addresses of the servers' names, for times when DNS is slow or fails.

A name is looked up for each connection, and the C library waits 5 s for a silent DNS server. A node
would be down before it has a session again, and a server that restarts would not reach the others.
"""

import asyncio
import json
import socket
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from threading import Lock
from typing import Final

from orb.config_kinds import ip_in
from orb.durable_files import write_durably
from orb.logs import Logger
from orb.lookups import Lookups

FILE: Final = "server-names"
"""The file in the data folder with the last answers, for the next start."""
LOOK_UP_SECONDS: Final = 0.75
"""A name that takes longer counts as slow. Its lookup goes on."""
NAMES_MAX: Final = 64
"""Names that are kept; the one with the oldest answer is dropped."""

_NO_ANSWER: Final = frozenset({socket.EAI_AGAIN, socket.EAI_FAIL})

log = Logger("dns")


class ServerNames:
    """The last answers of DNS, also those that came late. The folder *data* keeps them."""

    def __init__(self, data: Path | None = None) -> None:
        self._file = None if data is None else data / FILE
        self._found = self._first = _read(self._file)
        self._lookups, self._writing = Lookups[bool](), Lock()
        self._is_in_use = False
        """Whether the last lookup has needed a kept answer."""
        self.was_used = False
        """Whether any has."""

    def learn(self, addresses: Iterable[str]) -> None:
        """Look the names in these `host:port` up in the background."""
        for host in filter(_is_name, map(host_of, addresses)):
            self._lookups.begin(host, partial(self._look_up, host))

    async def ips(self, host: str) -> tuple[str, ...]:
        """The addresses of a host. It waits for slow DNS only if there is no earlier answer."""
        if not _is_name(host):
            return (host,)
        await self._answers(host, LOOK_UP_SECONDS if host in self._found else None)
        return self._found.get(host, ())

    async def instead_of(self, host: str) -> tuple[str, ...]:
        """The last addresses of a name if DNS is slow or fails now; else none."""
        if not _is_name(host):
            return ()
        if host not in self._found:
            self._lookups.begin(host, partial(self._look_up, host))
            return ()
        kept = () if await self._answers(host, LOOK_UP_SECONDS) else self._found.get(host, ())
        if kept and not self._is_in_use:
            log.warning("DNS is slow or fails: its last answer is used", name=host)
        self._is_in_use = bool(kept)
        self.was_used |= self._is_in_use
        return kept

    async def target(self, address: str) -> str:
        """What gRPC dials for a `host:port`: the same, or the last addresses of its name."""
        ips = [ip for ip in await self.instead_of(host_of(address)) if "%" not in ip]
        port = address.rpartition(":")[2]
        if not any(":" in ip for ip in ips):
            return "ipv4:" + ",".join(f"{ip}:{port}" for ip in ips) if ips else address
        return "ipv6:" + ",".join(f"[{'' if ':' in ip else '::ffff:'}{ip}]:{port}" for ip in ips)

    async def renew(self) -> bool:
        """Look all names up. Return whether the next start would find other answers."""
        await asyncio.gather(*(self._answers(host, None) for host in self._found))
        stored = await asyncio.to_thread(_read, self._file)
        return any({*stored.get(host, ())} != {*ips} for host, ips in self._first.items())

    async def _answers(self, host: str, seconds: float | None) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                return await self._lookups.result(host, partial(self._look_up, host))
        return False

    def _look_up(self, host: str) -> bool:
        """Whether DNS has answered, also with "no such name". Runs in a thread."""
        try:
            places = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except (OSError, ValueError) as error:
            if isinstance(error, OSError) and error.errno in _NO_ANSWER:
                return False
            places = []
        self._keep(host, tuple(dict.fromkeys(ip_in(place[4]) for place in places)))
        return True

    def _keep(self, host: str, ips: tuple[str, ...]) -> None:
        with self._writing:
            is_new = {*self._found.get(host, ())} != {*ips}
            others = [one for one in self._found.items() if one[0] != host]
            self._found = dict([*others, (host, ips)][-NAMES_MAX:] if ips else others)
            if is_new and self._file is not None:
                with suppress(OSError):  # the disk is full: the next start asks DNS
                    write_durably(self._file, json.dumps(self._found).encode())


def host_of(address: str) -> str:
    """The host in `host:port` or `[ipv6]:port`."""
    return address.rpartition(":")[0].strip("[]")


def _is_name(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return bool(host)
    return False


def _read(file: Path | None) -> dict[str, tuple[str, ...]]:
    """The kept answers; none if the file is missing or damaged."""
    with suppress(OSError, ValueError, TypeError, AttributeError):
        kept = json.loads(file.read_bytes()) if file else {}
        return {host: tuple(str(ip_address(ip)) for ip in ips) for host, ips in kept.items() if ips}
    return {}
