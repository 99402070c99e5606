"""Finds out whether the whole internet reaches the ports at which tasks answer other nodes.

With Compose, a service without `ports` is private, so people run Redis there without a password.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from agent.network.filter_rules import is_within, parsed
from agent.runtime.firewall import FORWARDING
from orb.errors import NotFound
from orb.routes import Listen

FIRST: Final = 20_000
PORTS: Final = f"{FIRST}:65535"
MANUAL_RULE: Final = f"--ctorigdstport {PORTS}"
"""A part of the rule that the manual recommends."""
SAMPLE: Final = Listen(target=6379, published=40_000)
"""Stands for all ports of tasks. Rules for single ports close too little."""
WARNING: Final = (
    "its address is public, so anybody may reach its containers at ports from 20000 on: close "
    "these as in docs/install.md#4-firewalls; if another firewall does, run `iptables -I INPUT -p "
    f"tcp --dport {PORTS} -m comment --comment orb-checked`"
)
_RANGE: Final = Path("/proc/sys/net/ipv4/ip_local_port_range")


def first_port(setting: Path = _RANGE) -> int:
    """The lowest port that the engine gives to containers. Tuning guides often lower it to 1024."""
    with suppress(OSError):
        return int(setting.read_text().split()[0])
    return FIRST


def warning(saved: str, address: str, first: int, is_open: Callable[[Listen], bool]) -> str:
    """That for a node with a public *address* whose containers get ports from *first* on; empty if
    these are closed."""
    if first < FIRST and is_open(Listen(target=SAMPLE.target, published=first)):
        return (
            "its address is public, and the sysctl `net.ipv4.ip_local_port_range` gives its "
            f"containers ports from {first} on: see docs/install.md#4-firewalls; if another "
            f"firewall closes these, run `iptables -I INPUT -p tcp --dport {first}:65535 -m "
            "comment --comment orb-checked`"
        )
    return WARNING if not _has_manual_rule(saved, address) and is_open(SAMPLE) else ""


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


def _has_manual_rule(saved: str, address: str) -> bool:
    """Whether one such rule leads somewhere, before the `RETURN` that ends the engine's chain."""
    before_return = saved.partition(f"\n-A {FORWARDING} -j RETURN\n")[0]
    rules = (line for line in before_return.splitlines() if line.startswith(f"-A {FORWARDING} "))
    return any(MANUAL_RULE in rule and " -j " in rule and _is_for(rule, address) for rule in rules)


def _is_for(rule: str, address: str) -> bool:
    """A copied rule may name the address of the example, of another node, or a former one."""
    named = (one for one in parsed(rule)[0].conditions if one.option == "--ctorigdst")
    return all(is_within(address, one.value) != one.is_negated for one in named)
