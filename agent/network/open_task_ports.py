"""Finds out whether the whole internet reaches the ports at which tasks answer other nodes.

With Compose, a service without `ports` is private, so people run Redis there without a password.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from agent.network.filter_rules import Rule, is_within, parsed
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


def warning(
    saved: str, card: tuple[str, str], first: int, is_open: Callable[[Listen], bool]
) -> str:
    """That for a node with a public *card* whose containers get ports from *first* on; empty if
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
    is_closed = _has_manual_rule(saved, card) or not is_any_open(max(first, FIRST), LAST)
    return "" if is_closed else WARNING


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


def _has_manual_rule(saved: str, card: tuple[str, str]) -> bool:
    """Whether one such rule stops strangers, before the `RETURN` that ends the engine's chain."""
    before_return = saved.partition(f"\n-A {FORWARDING} -j RETURN\n")[0]
    lines = (line for line in before_return.splitlines() if line.startswith(f"-A {FORWARDING} "))
    rules = (parsed(line)[0] for line in lines if MANUAL_RULE in line)
    return any(_stops(saved, rule.target) and _is_for(rule, *card) for rule in rules)


def _stops(saved: str, target: str) -> bool:
    """Whether it stops packets, or is a chain with a rule that stops all that reach it."""
    return any(target == end or f"\n-A {target} -j {end}" in saved for end in ("DROP", "REJECT"))


def _is_for(rule: Rule, card: str, address: str) -> bool:
    """Whether it concerns strangers. A copied rule may name the address of another node."""
    checks: Mapping[str, Callable[[str], bool]] = {
        "--ctorigdst": lambda value: is_within(address, value),
        "-i": lambda value: fnmatchcase(card, value.replace("+", "*")),
        "-p": lambda value: value == "tcp",
        "-s": lambda _: False,
    }
    known = (one for one in rule.conditions if one.option in checks)
    return all(checks[one.option](one.value) != one.is_negated for one in known)
