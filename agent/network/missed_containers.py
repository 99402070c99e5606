"""Finds rules in `DOCKER-USER` that limit what all containers of Compose reach.

Orb's containers have other bridges and addresses, so an app would lose that limit when it moves.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from agent.network.filter_rules import COMPOSE_BRIDGE, COMPOSE_SUBNET, Condition, Rule, is_within
from agent.runtime.firewall import FORWARDING

WARNING: Final = (
    f"rules in `{FORWARDING}` limit what containers of Compose reach, but may miss those of Orb: "
    "add the rules of docs/moving.md#limits-on-what-containers-reach; if that is not needed, run "
    f"`iptables -I {FORWARDING} -i orb-+`"
)
_FOR_ORB: Final = Condition(is_negated=False, option="-i", value="orb-+")
_END: Final = Rule((), "RETURN")
"""Many engines end the chain with it, so an appended rule has no effect."""
_DOCKER_POOL: Final = "172.0.0.0/8"
"""A rule for a wider network is not about containers. Many write this for 172.16.0.0/12."""


def are_missed(chains: Mapping[str, Sequence[Rule]], checked: Sequence[Rule]) -> bool:
    """Whether a rule stops packets because they come from Compose, and none names Orb's bridges.

    *checked* has the rules that the operator has marked to end a warning; *chains* lacks them.
    """
    if any(_FOR_ORB in rule.conditions for rule in checked):
        return False
    is_limited = False
    waiting, seen = [(FORWARDING, False)], set[tuple[str, bool]]()
    while waiting:
        name, is_chosen = waiting.pop()
        is_limited = is_limited or (is_chosen and name in {"DROP", "REJECT"})
        for rule in chains.get(name, ()):
            if rule == _END:
                break
            is_for_compose = any(map(_chooses_compose, rule.conditions))
            if _FOR_ORB in rule.conditions and not is_for_compose:
                return False
            step = rule.target, is_chosen or is_for_compose
            if step not in seen and all(map(_may_hold, rule.conditions)):
                seen.add(step)
                waiting.append(step)
    return is_limited


def _chooses_compose(condition: Condition) -> bool:
    is_negated, option, value = condition
    if option == "-s":
        return not is_negated and is_within(value, _DOCKER_POOL)
    return not is_negated and option == "-i" and value.startswith("br")


def _may_hold(condition: Condition) -> bool:
    """Whether it may hold for a new connection from a container of Compose to the outside."""
    is_negated, option, value = condition
    is_bridge = value.endswith("+") and COMPOSE_BRIDGE.startswith(value[:-1])
    match option:
        case "-i":
            return is_bridge != is_negated
        case "-o":
            return is_negated or not is_bridge
        case "-s":
            return is_within(COMPOSE_SUBNET, value) != is_negated
        case "--ctstate" | "--state":
            return ("NEW" in value.split(",")) != is_negated
        case _:
            return True
