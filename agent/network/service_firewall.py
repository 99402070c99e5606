"""Redirects the ports of service addresses in the machine's firewall.

The service addresses are local, and many programs listen on all local addresses: none of them could
start on a port that a service uses. So the proxy listens at higher ports, and the firewall
redirects to them.
"""

import contextlib
import errno
import socket
import subprocess
import zlib
from collections.abc import Iterator
from typing import Final

from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import PATIENCE, Firewall, Rule

SHIFT: Final = 32_768
"""The offset of the proxy's ports. Users choose ports below it."""
CARDS: Final = ("orb-+", "br-+", "docker0")
"""Network interfaces of containers: of Orb's networks, of networks that users create, and of the
engine."""
SECONDS: Final = 5.0
_NETFILTER, _NFTABLES = 12, 0x40
"""The netlink family and the group of changes to the firewall."""
_BYTES_MAX: Final = 65_536
_CHAINS: Final = (b"INPUT\0", b"PREROUTING\0", b"OUTPUT\0")


class Changes:
    """Receives the kernel's messages about changes of the firewall. There are none with
    `iptables-legacy`."""

    def __init__(self) -> None:
        self._heard: socket.socket | None = None

    def start(self) -> None:
        """Start listening, if that is permitted."""
        if self._heard is None:
            with contextlib.suppress(OSError):
                kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
                self._heard = socket.socket(socket.AF_NETLINK, kind, _NETFILTER)
                self._heard.bind((0, _NFTABLES))

    def stop(self) -> None:
        """Stop listening."""
        if self._heard is not None:
            self._heard.close()
        self._heard = None

    def take(self) -> bool:
        """Whether a chain with rules of this module may have changed since the last call."""
        has_changed = False
        while self._heard is not None:
            try:
                packet = self._heard.recv(_BYTES_MAX)
            except OSError as error:
                if error.errno != errno.ENOBUFS:  # usually there is no further message
                    break
                has_changed = True  # messages were lost
            else:
                has_changed |= any(chain in packet for chain in _CHAINS)
        return has_changed


def shifted(port: int, shift: int) -> int:
    """The port at which the proxy listens for a port of a service."""
    return port + shift if port < SHIFT else port


async def open_to(network: str, firewall: Firewall, shift: int) -> int:
    """Add the redirection by *shift*; return the offset that is now active. Raises RuntimeFailure
    if the firewall may not be changed."""
    if shift and await firewall.has((*_let_in(network), *_led(network))):
        return shift
    for table, chain, rule in _let_in(network):
        await firewall.have(table, chain, *rule)
    try:
        for table, chain, rule in _led(network):
            await firewall.have(table, chain, *rule)
    except RuntimeFailure:
        if shift:  # already redirected: another program holds the firewall's lock at the moment
            raise
        _drop(_led(network))
        return 0  # the kernel is too old: ports are not redirected
    return SHIFT


def close_to(network: str) -> None:
    """Remove the redirection."""
    _drop((*_let_in(network), *_led(network), *jumps_to(network)))
    for verb in ("-F", "-X"):
        _iptables("nat", verb, chain_of(network))


def chain_of(network: str) -> str:
    """The chain for single ports, see `agent.network.moved_ports`."""
    return f"ORB-PORTS-{zlib.crc32(network.encode()):08x}"


def jumps_to(network: str) -> Iterator[Rule]:
    """The rules that lead to that chain."""
    for chain in ("PREROUTING", "OUTPUT"):
        yield "nat", chain, ("-d", network, "-j", chain_of(network))


def _let_in(network: str) -> Iterator[Rule]:
    """Accept packets from containers even if the firewall drops incoming traffic by default."""
    for card in CARDS:
        yield "filter", "INPUT", ("-i", card, "-d", network, "-j", "ACCEPT")


def _led(network: str) -> Iterator[Rule]:
    to = ("-j", "DNAT", "--to-destination", f":{SHIFT + 1}-65535/1")
    for chain in ("PREROUTING", "OUTPUT"):
        for protocol in ("tcp", "udp"):
            low = ("-d", network, "-p", protocol, "--dport", f"1:{SHIFT - 1}")
            yield "nat", chain, (*low, *to)


def _drop(rules: tuple[Rule, ...] | Iterator[Rule]) -> None:
    for table, chain, rule in rules:
        _iptables(table, "-D", chain, *rule)


def _iptables(table: str, *words: str) -> None:
    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
        command = ("iptables", PATIENCE, "-t", table, *words)
        subprocess.run(command, capture_output=True, timeout=SECONDS, check=False)  # noqa: S603 - all words are ours
