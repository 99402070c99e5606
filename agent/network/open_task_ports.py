"""Finds out whether the whole internet reaches the ports at which tasks answer other nodes.

With Compose, a service without `ports` is private, so people run Redis there without a password.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from agent.runtime.firewall import FORWARDING
from orb.errors import NotFound
from orb.routes import Listen

FIRST: Final = 20_000
LAST: Final = 65_535
PORTS: Final = f"{FIRST}:{LAST}"
MANUAL_RULE: Final = f"--ctorigdstport {PORTS}"
"""A part of the rule by which operators close these ports themselves."""
TARGETS: Final = (80, 6379, 9999)
"""They stand for all ports of containers. Rules for single ports close too little."""
WARNING: Final = (
    "its address is public, so anybody may reach its containers at ports from 20000 on: give "
    "its agent `close-task-ports = true`; if another firewall closes them, run `iptables -I INPUT "
    f"-p tcp --dport {PORTS} -m comment --comment orb-checked`"
)
_RANGE: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")


def first_port(setting: Path = _RANGE) -> int:
    """The lowest port that the engine gives to containers. Tuning guides often lower it to 1024."""
    with suppress(OSError):
        return int(setting.read_text().split()[0])
    return FIRST


def warning(first: int, is_open: Callable[[Listen], bool]) -> str:
    """That for a node with a public address whose containers get ports from *first* on; empty if
    these are closed."""

    def is_any_open(*ports: int) -> bool:
        return any(is_open(Listen(target=one, published=at)) for one in TARGETS for at in ports)

    if first < FIRST and is_any_open(first, FIRST - 1):
        return (
            "its address is public, and the sysctl `net.ipv4.ip_local_port_range` gives its "
            f"containers ports from {first} on: give its agent `close-task-ports = true`; if "
            "another firewall closes them, run `iptables -I INPUT -p tcp --dport "
            f"{first}:65535 -m comment --comment orb-checked`"
        )
    return WARNING if is_any_open(max(first, FIRST), LAST) else ""


async def public_card(
    saved: str, cards: Sequence[tuple[str, str]], own_address: Callable[[], Awaitable[str]]
) -> tuple[str, str] | None:
    """The interface with the address of the node, and that address, if it is public. None also if
    the *saved* rules show no engine."""
    public = [card for card in cards if IPv4Address(card[1]).is_global]
    if not public or f"\n:{FORWARDING} " not in saved:
        return None
    try:
        own = await own_address()
    except NotFound:
        return None  # the agent reports that itself
    return next((card for card in public if card[1] == own), None)
