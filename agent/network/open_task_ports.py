"""Finds out whether the whole internet reaches the ports at which tasks answer other nodes.

With Compose, a service without `ports` is private, so people run Redis there without a password.
"""

from collections.abc import Awaitable, Callable, Sequence
from ipaddress import IPv4Address
from typing import Final

from agent.runtime.firewall import FORWARDING
from orb.errors import NotFound
from orb.routes import Listen

PORTS: Final = "20000:65535"
MANUAL_RULE: Final = f"--ctorigdstport {PORTS}"
"""A part of the rule that the manual recommends."""
SAMPLE: Final = Listen(target=6379, published=40_000)
"""Stands for all ports of tasks. Rules for single ports close too little."""
WARNING: Final = (
    "its address is public, so anybody may reach its containers at ports from 20000 on: close "
    "these as in docs/install.md#4-firewalls; if another firewall does, run `iptables -I INPUT -p "
    f"tcp --dport {PORTS} -m comment --comment orb-checked`"
)


async def public_card(
    saved: str, cards: Sequence[tuple[str, str]], own_address: Callable[[], Awaitable[str]]
) -> tuple[str, str] | None:
    """The interface with the address of the node, and that address, if it is public. None also if
    the *saved* rules show no engine, or have the rule of the manual."""
    public = [card for card in cards if IPv4Address(card[1]).is_global]
    if not public or f"\n:{FORWARDING} " not in saved or _has_manual_rule(saved):
        return None
    try:
        own = await own_address()
    except NotFound:
        return None  # the agent reports that itself
    return next((card for card in public if card[1] == own), None)


def _has_manual_rule(saved: str) -> bool:
    """Whether one such rule leads somewhere, before the `RETURN` that ends the engine's chain."""
    before_return = saved.partition(f"\n-A {FORWARDING} -j RETURN\n")[0]
    rules = (line for line in before_return.splitlines() if line.startswith(f"-A {FORWARDING} "))
    return any(MANUAL_RULE in rule and " -j " in rule for rule in rules)
