"""Finds rules in `DOCKER-USER` that limit what all containers of Compose reach.

Orb's containers have other bridges and addresses, so an app would lose that limit when it moves.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from agent.network.filter_rules import (
    COMPOSE_BRIDGE,
    COMPOSE_SUBNET,
    DEPTH_MAX,
    Condition,
    Rule,
    is_within,
)
from agent.runtime.firewall import FORWARDING

WARNING: Final = (
    f"rules in `{FORWARDING}` limit what containers of Compose reach, but may miss those of Orb: "
    "add the rules of docs/moving.md#limits-on-what-containers-reach; if that is not needed, run "
    f"`iptables -I {FORWARDING} -i orb-+`"
)
ACCEPTED_MAX: Final = 20
"""The ways to be accepted in a chain that count for its callers; nested chains multiply them."""
_FOR_ORB: Final = Condition(is_negated=False, option="-i", value="orb-+")
_DOCKER_POOL: Final = "172.0.0.0/8"
"""A rule for a wider network is not about containers. Many write this for 172.16.0.0/12."""


class _Sender(NamedTuple):
    """The containers of Compose, or those of Orb."""

    bridges: str
    """The start of the names."""
    network: str


_COMPOSE: Final = _Sender("br-", "172.16.0.0/12")
_Chains = Mapping[str, Sequence[Rule]]


def are_missed(chains: _Chains, checked: Sequence[Rule], network: str) -> bool:
    """Whether a rule stops packets because they come from Compose, and none that the packets of
    Orb's containers reach names their bridges.

    *checked* has the rules that the operator has marked to end a warning; *chains* lacks them.
    *network* is the container network; empty if there is none.
    """
    without_effect = (rule for rule in chains.get(FORWARDING, ()) if not rule.target)
    if any(_FOR_ORB in rule.conditions for rule in (*checked, *without_effect)):
        return False
    return any(
        is_chosen and rule.target in {"DROP", "REJECT"} and all(map(_may_hold, rule.conditions))
        for rule, is_chosen in _reached(chains, _COMPOSE)
    ) and not any(
        _FOR_ORB in rule.conditions and not is_chosen
        for rule, is_chosen in _reached(chains, _Sender("orb-", network))
    )


def _reached(chains: _Chains, sender: _Sender) -> Iterator[tuple[Rule, bool]]:
    """The rules that a new connection may reach, each with whether it is only for Compose."""
    waiting = [(FORWARDING, False, set[frozenset[Condition]]())]
    seen: set[tuple[str, bool, bool]] = set()
    accepted = _Accepted(chains, sender)
    while waiting:
        # `alone` has the conditions under which all but Compose have left.
        name, is_chosen, alone = waiting.pop()
        gone: set[frozenset[Condition]] = set()  # the conditions under which it has left the chain
        for rule in chains.get(name, ()):
            left = _open_conditions(rule, sender)
            if frozenset() in gone or left in gone:
                continue
            if rule.target in {"RETURN", "ACCEPT"}:
                gone.add(left)
                if sender is _COMPOSE:
                    alone.update(_without_others(left))
            is_alone = any(each <= left for each in alone)
            is_for_compose = is_chosen or is_alone or any(map(_chooses_compose, rule.conditions))
            yield rule, is_for_compose
            step = rule.target, is_for_compose, bool(alone)
            if step not in seen and all(map(_may_hold, rule.conditions)):
                seen.add(step)
                waiting.append((rule.target, is_for_compose, set(alone)))
            ways = [] if is_for_compose else [left | each for each in accepted.by(rule.target)]
            if sender is _COMPOSE:
                alone.update(rest for way in ways for rest in _without_others(way))
            else:
                gone.update(ways)


class _Accepted:
    """The conditions under which packets do not come back from a jump."""

    def __init__(self, chains: _Chains, sender: _Sender) -> None:
        self._chains, self._sender = chains, sender
        self._known: dict[str, list[frozenset[Condition]]] = {"ACCEPT": [frozenset()]}

    def by(self, target: str, depth: int = 0) -> list[frozenset[Condition]]:
        """Those of a chain and of the chains that it calls."""
        if target not in self._known and depth <= DEPTH_MAX:
            self._known[target] = []
            ways = dict.fromkeys(self._ways(target, depth))
            widest = sorted(ways, key=lambda way: (not _without_others(way), len(way)))
            self._known[target] = widest[:ACCEPTED_MAX]
        return self._known.get(target, [])

    def _ways(self, chain: str, depth: int) -> Iterator[frozenset[Condition]]:
        may_have_left = False
        for rule in self._chains.get(chain, ()):
            if rule.target == "RETURN":
                if all(map(_chooses_others, rule.conditions)):
                    return
                may_have_left = True
            for inner in self.by(rule.target, depth + 1):
                way = _open_conditions(rule, self._sender) | inner
                if not may_have_left or _without_others(way):
                    yield way


def _open_conditions(rule: Rule, sender: _Sender) -> frozenset[Condition]:
    return frozenset(one for one in rule.conditions if not _always_holds(one, sender))


def _without_others(conditions: frozenset[Condition]) -> list[frozenset[Condition]]:
    """The rest of the conditions if some choose all but Compose; else nothing."""
    others = set(filter(_chooses_others, conditions))
    return [conditions - others] if others else []


def _always_holds(condition: Condition, sender: _Sender) -> bool:
    """Whether it holds for every new connection of these containers."""
    is_negated, option, value = condition
    start = value.removesuffix("+")
    match option:
        case "-i":
            has_all = start != value and sender.bridges.startswith(start)
            return not (has_all or start.startswith(sender.bridges)) if is_negated else has_all
        case "-s":
            has_all = is_within(sender.network, value)
            has_some = has_all or not sender.network or is_within(value, sender.network)
            return not has_some if is_negated else has_all
        case "--ctstate" | "--state":
            return _may_hold(condition)
        case _:
            return False


def _chooses_compose(condition: Condition) -> bool:
    is_negated, option, value = condition
    if option == "-s":
        return not is_negated and is_within(value, _DOCKER_POOL)
    return not is_negated and option == "-i" and value.startswith("br")


def _chooses_others(condition: Condition) -> bool:
    """Whether it holds for all senders but the containers of Compose."""
    opposite = condition._replace(is_negated=not condition.is_negated)
    return _chooses_compose(opposite) and _always_holds(opposite, _COMPOSE)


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
