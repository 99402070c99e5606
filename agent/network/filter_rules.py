"""Reads single rules in the output of `iptables-save`."""

import contextlib
import re
from functools import lru_cache
from ipaddress import IPv4Network
from typing import Final, NamedTuple

COMPOSE_BRIDGE, COMPOSE_SUBNET = "br-0", "172.18.0.0/16"
"""Where Compose would have a container. Rules for a single container or network do not match."""
DEPTH_MAX: Final = 16
"""Jumps from chain to chain; nftables allows no more."""
_OPTION: Final = re.compile(r'(! )?(--?[a-z][\w-]*)((?: "(?:\\.|[^"\\])*"| [^\s!-]\S*)*)')


class Condition(NamedTuple):
    """One option of a rule, such as `! -i eth0`."""

    is_negated: bool
    option: str
    value: str


class Rule(NamedTuple):
    """Its target is a verdict, a chain, or empty."""

    conditions: tuple[Condition, ...]
    target: str


def parsed(text: str) -> tuple[Rule, ...]:
    """The rule that follows `-A CHAIN`. One with `-g` becomes a jump and a `RETURN`."""
    conditions: list[Condition] = []
    for negation, option, value in _OPTION.findall(text):
        if option in {"-j", "-g"}:
            jump = Rule(tuple(conditions), value.strip())
            return (jump,) if option == "-j" else (jump, jump._replace(target="RETURN"))
        if option not in {"-m", "--comment"}:
            conditions.append(Condition(bool(negation), option, value.strip()))
    return (Rule(tuple(conditions), ""),)


@lru_cache(maxsize=256)  # thousands of rules may have the same source
def is_within(part: str, whole: str) -> bool:
    """Whether the network *whole* contains *part*."""
    with contextlib.suppress(ValueError):  # a mask may have gaps
        return IPv4Network(part).subnet_of(IPv4Network(whole, strict=False))
    return False
