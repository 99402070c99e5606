"""Reads the state of TCP sockets in a container's network from the kernel.

A busy server that answers one request at a time accepts no connection meanwhile. A server that
listens at another address or port than the manifest says accepts none at all. The sockets show the
difference.
"""

import errno
import os
import re
import socket
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final

from agent.runtime.base import AtOtherPort, RuntimeFailure, Unreached

LISTENERS_SHOWN_MAX: Final = 5
_ESTABLISHED: Final = "01"
_LISTENS: Final = "0A"
_RESOLVER: Final = IPv4Address("127.0.0.11")
"""The address of the engine's DNS server in each container."""
_NOT_ACCEPTED: Final = "0"
"""The inode of a connection that the program has not accepted yet."""
_FULL: Final = frozenset(
    {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EADDRINUSE}
)
"""Errors because of too many open files or sockets."""


def why_unconnected(error: OSError) -> str:
    """Why a port took no connection. Raises RuntimeFailure(temporary=True) if the agent is why."""
    why = os.strerror(error.errno) if error.errno else str(error)
    if error.errno in _FULL:
        raise RuntimeFailure(f"the agent cannot open a connection: {why}", temporary=True)
    return why


def has_connections(network: Path, port: int) -> bool:
    """Whether a program has open connections at the port. *network* is the folder `/proc/PID/net`
    of a process there."""
    return any(_is_taken(words, port) for words in _sockets(network))


def judged(network: Path, port: int, answer: str, *, is_own: bool) -> tuple[bool, str]:
    """Explain a port that accepts no connection: whether the task is healthy nevertheless, and the
    problem. *is_own*: the container does not share its network."""
    why = where_it_listens(network, port) if is_own else ""
    if isinstance(why, Unreached):  # any connections are its own
        return False, Unreached(f"{answer}; {why}")
    if has_connections(network, port):
        return True, f"port {port} accepts no connection: its server is busy with others"
    return False, type(why)(f"{answer}; {why}") if why else answer


def is_heard(network: Path | None, port: int, container: str) -> bool:
    """Whether the container listens at the port, where others reach it. False also if the process
    of *network* is not one of the container, because the engine has its own PID namespace.

    A connect would show it too, but MariaDB refuses a host after 100 connections without a login.
    """
    try:
        if network is None or container not in (network.parent / "cgroup").read_text():
            return False
    except OSError:
        return False
    listeners = (_place(words[1]) for words in _sockets(network) if words[3] == _LISTENS)
    return any(at == port and not address.is_loopback for address, at in listeners)


def ports_heard_at(network: Path, address: str) -> set[int]:
    """The ports at which programs listen at that address, or at all addresses."""
    own = ip_address(address)
    listeners = (_place(words[1]) for words in _sockets(network) if words[3] == _LISTENS)
    return {port for at, port in listeners if at == own or at.is_unspecified}


def where_it_listens(network: Path, port: int) -> str:
    """Why the port does not answer, and what to change; empty if the kernel does not show it."""
    if not (network / "tcp").exists():
        return ""
    found = {_place(words[1]) for words in _sockets(network) if words[3] == _LISTENS}
    listeners = [(at, address) for address, at in found if address != _RESOLVER]
    if not listeners:
        return "it listens on no port yet"
    own = [address for at, address in listeners if at == port]
    if own and all(address.is_loopback for address in own):
        return Unreached(
            f"it listens on {_shown(own[0], port)}, which only its own container reaches: "
            "let it listen on 0.0.0.0"
        )
    if own:
        return ""
    shown = sorted({_shown(address, at) for at, address in listeners})[:LISTENERS_SHOWN_MAX]
    remedy = f"name that port in `expose` or `ports`, or let it listen on {port}"
    return AtOtherPort(f"it listens on {', '.join(shown)}: {remedy}")


def _sockets(network: Path) -> Iterator[list[str]]:
    for name in ("tcp", "tcp6"):
        try:
            lines = (network / name).read_text().splitlines()[1:]
        except OSError:
            continue
        yield from (words for words in map(str.split, lines) if len(words) > 9)


def _place(text: str) -> tuple[IPv4Address | IPv6Address, int]:
    """Parse `0100007F:0BB8`, the kernel's form of 127.0.0.1 and 3000: each word of four bytes is
    reversed."""
    address, _, port = text.rpartition(":")
    words = [bytes.fromhex(address[at : at + 8])[::-1] for at in range(0, len(address), 8)]
    if len(words) == 1:
        return IPv4Address(words[0]), int(port, 16)
    found = IPv6Address(b"".join(words))
    return found.ipv4_mapped or found, int(port, 16)


def _shown(address: IPv4Address | IPv6Address, port: int) -> str:
    """`port 3000` if all addresses answer, else with the address."""
    if address.is_unspecified:
        return f"port {port}"
    return f"[{address}]:{port}" if address.version == 6 else f"{address}:{port}"


def _is_taken(words: list[str], port: int) -> bool:
    return (
        int(words[1].rpartition(":")[2], 16) == port
        and words[3] == _ESTABLISHED
        and words[9] != _NOT_ACCEPTED
    )


def is_here(address: str, kernel: Path = Path("/proc")) -> bool:
    """Whether this machine has the IP address; also if it is too busy to tell."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((address, 0))
    except OSError as error:
        return error.errno in _FULL
    return not _binds_to_any(kernel) or _is_local(address, kernel)


def _binds_to_any(kernel: Path) -> bool:
    """Whether programs may use addresses that this machine does not have, as for one that moves
    between machines."""
    try:
        return (kernel / "sys/net/ipv4/ip_nonlocal_bind").read_text().strip() != "0"
    except OSError:
        return False


def _is_local(address: str, kernel: Path) -> bool:
    """Whether the kernel's routes name the IPv4 address as that of this machine."""
    if ":" in address or IPv4Address(address).is_loopback or IPv4Address(address).is_unspecified:
        return True
    local = rf"\|-- {re.escape(address)}\n(?: +/.*\n)*? +/32 host LOCAL"
    return re.search(local, (kernel / "net/fib_trie").read_text()) is not None
