"""Finds published ports whose clients the rules in `DOCKER-USER` would limit with Compose.

The proxy answers at these ports, so their packets pass `INPUT` instead. The first packet of an
unknown client is followed through both chains, and the clients that each one stops are compared.
"""

import contextlib
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import partial
from typing import Final, NamedTuple, Protocol, Self

from agent.network import missed_containers, open_task_ports
from agent.network.addresses import OF_CONTAINERS, client_cards
from agent.network.filter_rules import (
    COMPOSE_BRIDGE,
    COMPOSE_SUBNET,
    DEPTH_MAX,
    Condition,
    Rule,
    is_within,
    parsed,
)
from agent.network.layout import HTTP_PORT, HTTPS_PORT, Machine, shown_by
from agent.network.problems import NO_SERVICE
from agent.network.route_ports import EVERYWHERE
from agent.network.route_table import Table
from agent.runtime.base import RuntimeFailure
from agent.runtime.firewall import FORWARDING
from orb.clock import Clock
from orb.logs import Logger
from orb.routes import Listen, Route, Trouble

READ_SECONDS: Final = 30.0
LISTED_MAX: Final = 200
"""The rules for certain clients that are read of each chain. They stand for a longer blocklist."""
STEPS_MAX: Final = 100_000
"""Comparisons with rules until the firewall changes. They take up to a second. Those for a new
port hold up the agent."""
CHECKED: Final = "orb-checked"
"""The comment of a rule by which the operator ends the warning for the ports that it matches."""
UNKNOWN_CLIENTS: Final = "unknown"
"""Stands for all clients that no rule names."""
CLIENT_PORT: Final = 50_000
"""A port from which clients of all common systems may connect."""
_ALL_OF_IPV4: Final = "0.0.0.0"  # noqa: S104 - compared, nothing is bound
_OWN_BRIDGE: Final = "orb-0"
_JAIL: Final = "f2b-"
"""Chains of fail2ban count also while they are empty."""
_PORTS: Final = frozenset({"--dport", "--dports", "--ports", "--ctorigdstport"})
_SOURCES: Final = frozenset({"-s", "--src-range", "--match-set", "--source-country"})
_RATES: Final = ("--limit", "--hashlimit", "--connlimit")
"""The start of the options that count packets or connections."""
_OF_BRIDGE: Final = re.compile(r"\n-A POSTROUTING -s (\S+) ! -o (\S+) -j MASQUERADE")
"""The engine has such a rule for the subnet of each bridge that leads outside."""

log = Logger("network")


class FirewallReader(Protocol):
    """Reads the firewall."""

    async def saved(self) -> str:
        """All its rules, as `iptables-save` writes them. Raises RuntimeFailure."""
        ...


class _TooManyRulesError(Exception):
    """Following a packet would hold up the agent."""


class _Packet(NamedTuple):
    """Its ports are given by the lists of the rules that contain them: a range of a thousand
    published ports is then followed once."""

    card: str
    address: str
    protocol: str
    published: frozenset[str]
    port: frozenset[str]
    is_forwarded: bool = False
    is_slow: bool = False
    """Its client is known to stay within all rate limits."""
    bridge: str = COMPOSE_BRIDGE
    subnet: str = COMPOSE_SUBNET
    """Where its container is."""

    @property
    def local(self) -> Self:
        """The same packet if the machine itself answers."""
        return self._replace(port=self.published, is_forwarded=False)


class Filter:
    """The table `filter` in the output of `iptables-save`. *network* is the container network."""

    def __init__(self, table: str = "", network: str = "") -> None:
        chains: dict[str, list[Rule]] = {}
        of_tasks: dict[str, list[Rule]] = {}
        self._is_closed = ":INPUT DROP " in table
        self._has_rates = any(option in table for option in _RATES)
        sources = _first_sources(table)
        for chain, text in re.findall(r"^-A (\S+) (.*)", table, re.MULTILINE):
            if text.startswith("-s ") and text.split(" ", 2)[1] not in sources:
                continue
            if not chain.startswith(_JAIL):
                name, rules = CHECKED if CHECKED in text else chain, parsed(text)
                of_tasks.setdefault(name, []).extend(rules)
                if open_task_ports.MANUAL_RULE not in text:  # it is not meant for published ports
                    chains.setdefault(name, []).extend(rules)
        self._chains, self._of_tasks = _followed(chains), _followed(of_tasks)
        self._subnet = network or COMPOSE_SUBNET
        checked = self._chains.get(CHECKED, ())
        self.misses_containers = missed_containers.are_missed(self._chains, checked, network)
        found = (one for rules in self._of_tasks.values() for r in rules for one in r.conditions)
        self._lists = {one.value: _ranges(one.value) for one in found if one.option in _PORTS}
        self._known: dict[_Packet, bool] = {}
        self._open: dict[_Packet, bool] = {}
        self._of_port: dict[int, frozenset[str]] = {}
        self._steps = 0

    def is_skipped(self, card: str, address: str, listen: Listen) -> bool:
        """Whether `INPUT` lets clients reach a port that `DOCKER-USER` would stop; False if
        there are too many rules to tell."""
        packet = self._forwarded(card, address, listen)
        if packet not in self._known:
            self._known[packet] = False
            with contextlib.suppress(_TooManyRulesError):
                self._known[packet] = self._stops_more(packet) or (
                    self._has_rates and self._stops_more(packet._replace(is_slow=True))
                )
        return self._known[packet]

    def is_open(self, card: str, address: str, listen: Listen) -> bool:
        """Whether unknown clients pass `DOCKER-USER` to a port of a task that is not marked as
        checked; False if there are too many rules to tell."""
        packet, stopped = self._forwarded(card, address, listen), set[str]()
        packet = packet._replace(bridge=_OWN_BRIDGE, subnet=self._subnet)
        if packet not in self._open:
            self._open[packet] = False
            with contextlib.suppress(_TooManyRulesError):
                self._follow(FORWARDING, packet._replace(is_slow=True), stopped)
                self._open[packet] = not (UNKNOWN_CLIENTS in stopped or self._is_checked(packet))
        return self._open[packet]

    def _forwarded(self, card: str, address: str, listen: Listen) -> _Packet:
        ports = self._lists_with(listen.published or 0), self._lists_with(listen.target)
        return _Packet(card, address, listen.protocol, *ports, is_forwarded=True)

    def _is_checked(self, forwarded: _Packet) -> bool:
        rules = self._rules(CHECKED, forwarded)
        return any(_clients(rule, forwarded.local) is not None for rule in rules)

    def _lists_with(self, port: int) -> frozenset[str]:
        if port not in self._of_port:
            found = (text for text, ranges in self._lists.items() for one in ranges if port in one)
            self._of_port[port] = frozenset(found)
        return self._of_port[port]

    def _rules(self, chain: str, packet: _Packet, depth: int = 0) -> Iterator[Rule]:
        """Raises _TooManyRulesError."""
        chains = self._of_tasks if packet.bridge == _OWN_BRIDGE else self._chains
        for rule in chains.get(chain, ()):
            self._steps += 1
            if self._steps == STEPS_MAX:
                log.info(f"too many firewall rules to compare `{FORWARDING}` with `INPUT`")
            if self._steps >= STEPS_MAX or depth > DEPTH_MAX:
                raise _TooManyRulesError
            yield rule

    def _stops_more(self, forwarded: _Packet) -> bool:
        if self._is_checked(forwarded):
            return False
        meant: set[str] = set()
        stopped: set[str] = set()
        self._follow(FORWARDING, forwarded, meant)
        if not meant or (not self._follow("INPUT", forwarded.local, stopped) and self._is_closed):
            return False
        return UNKNOWN_CLIENTS not in stopped and not meant <= stopped

    def _follow(self, chain: str, packet: _Packet, stopped: set[str], depth: int = 0) -> bool:
        """Add the clients that a chain stops. Returns whether it decides about unknown ones."""
        for rule in self._rules(chain, packet, depth):
            if (clients := _clients(rule, packet)) is None:
                continue
            is_for_all = clients == UNKNOWN_CLIENTS
            if rule.target.startswith(_JAIL):
                stopped.add(rule.target)
            elif rule.target in {"DROP", "REJECT"}:
                stopped.add(clients)
            if is_for_all and rule.target in {"DROP", "REJECT", "ACCEPT", "RETURN"}:
                return rule.target != "RETURN"
            inner = stopped if is_for_all else set()
            if self._follow(rule.target, packet, inner, depth + 1) and is_for_all:
                return True
            if not is_for_all and UNKNOWN_CLIENTS in inner:
                stopped.add(clients)
        return False


def _followed(chains: Mapping[str, list[Rule]]) -> dict[str, list[Rule]]:
    """The chains that a packet is followed through. Those of the agent and of the engine are not
    among them, and may name thousands of ports."""
    found: dict[str, list[Rule]] = {}
    waiting = [FORWARDING, "INPUT", CHECKED]
    while waiting:
        if (name := waiting.pop()) in chains and name not in found:
            found[name] = chains[name]
            waiting += [rule.target for rule in chains[name]]
    return found


def _first_sources(table: str) -> set[str]:
    """The clients at the start of any chain. They are read in all chains, where the same blocklist
    may have another place or order."""
    listed: Counter[str] = Counter()
    sources = set()
    for chain, source in re.findall(r"^-A (\S+) -s (\S+)", table, re.MULTILINE):
        listed[chain] += 1
        if listed[chain] <= LISTED_MAX:
            sources.add(source)
    return sources


def _ranges(ports: str) -> Sequence[range]:
    found = re.findall(r"(\d+)(?::(\d+))?", ports)
    return [range(int(first), int(last or first) + 1) for first, last in found]


def _clients(rule: Rule, packet: _Packet) -> str | None:
    """The conditions that select the clients of a rule; None: it is for other packets."""
    named = []
    for condition in rule.conditions:
        if (holds := _holds(condition, packet)) is None:
            if not (condition.is_negated and condition.option in _SOURCES):
                named.append(f"{condition.option} {condition.value}")
        elif holds == condition.is_negated:
            return None
    return " ".join(named) or UNKNOWN_CLIENTS


def _holds(condition: Condition, packet: _Packet) -> bool | None:
    """Whether it holds without its negation; None: that depends on the client."""
    is_negated, option, value = condition
    if packet.is_slow and option.startswith(_RATES):
        return not option.endswith("-above")
    cards, is_forwarded = value.replace("+", "*"), packet.is_forwarded
    states = {"NEW", "DNAT"} if is_forwarded else {"NEW"}
    checks: Mapping[str, Callable[[], bool]] = {
        "-i": lambda: fnmatchcase(packet.card, cards),
        "-o": lambda: is_negated or fnmatchcase(packet.bridge, cards),  # `! -o`: on the way out
        "-d": lambda: is_within(packet.subnet if is_forwarded else packet.address, value),
        "-p": lambda: value == packet.protocol,
        "--ctproto": lambda: value == {"tcp": "6", "udp": "17"}.get(packet.protocol),
        "--ctorigdst": lambda: is_within(packet.address, value),
        "--ctorigdstport": lambda: value in packet.published,
        "--dport": lambda: value in packet.port,
        "--dports": lambda: value in packet.port,
        "--ports": lambda: value in packet.port or _has_client_port(value),
        "--sport": lambda: _has_client_port(value),
        "--sports": lambda: _has_client_port(value),
        "-f": lambda: False,
        "--pkt-type": lambda: value == "unicast",
        "--ctdir": lambda: value == "ORIGINAL",
        "--ctstate": lambda: not states.isdisjoint(value.split(",")),
        "--state": lambda: not states.isdisjoint(value.split(",")),
        "--tcp-flags": lambda: value.endswith(" SYN"),
        "--dst-type": lambda: value == "LOCAL" and not is_forwarded,
    }
    return checks[option]() if option in checks else None


def _has_client_port(ports: str) -> bool:
    return any(CLIENT_PORT in one for one in _ranges(ports))


def _prepared(table: str, network: str, ports: Sequence[tuple[str, str, Listen]]) -> Filter:
    """A filter that already knows its answers for these ports."""
    rules = Filter(table, network)
    for port in ports:
        rules.is_skipped(*port)
    return rules


async def _at_once(work: Callable[[], Filter]) -> Filter:
    return work()


class SkippedRules:
    """Those of one machine. *cards* returns the interfaces of clients, with their addresses, and
    *network* the container network. *aside* runs work outside the event loop. *task_address*
    returns the address at which containers answer other nodes, *first_port* the lowest port."""

    def __init__(
        self,
        firewall: FirewallReader | None = None,
        cards: Callable[[], Sequence[tuple[str, str]]] = client_cards,
        network: Callable[[], str] = lambda: "",
        aside: Callable[[Callable[[], Filter]], Awaitable[Filter]] = _at_once,
        task_address: Callable[[], Awaitable[str]] | None = None,
        first_port: Callable[[], int] = open_task_ports.first_port,
    ) -> None:
        self._network, self._aside, self._task_address = network, aside, task_address
        self._first_port, self._of_tasks = first_port, ""
        self._asked: list[tuple[str, str, Listen]] = []
        self._firewall, self._cards = firewall, cards
        self._table, self._filter = "", Filter()
        self.have_changed = False
        """Whether the rules have changed since the last call of `troubles`."""

    async def run(self, clock: Clock) -> None:
        """Read the rules until cancelled."""
        known = self._table, ""
        while True:
            with contextlib.suppress(RuntimeFailure):
                saved = await self._firewall.saved() if self._firewall else ""
                table = _filter_in(saved)
                if (found := (table, table and self._network())) != known:
                    self._filter = await self._aside(partial(_prepared, *found, tuple(self._asked)))
                    known, self._table, self.have_changed = found, table, True
                await self._check_task_ports(saved)
            await clock.sleep(READ_SECONDS)

    async def _check_task_ports(self, saved: str) -> None:
        if self._task_address is None:
            return
        card = await open_task_ports.public_card(saved, self._cards(), self._task_address)
        message = ""
        if card is not None:
            is_open = partial(self._filter.is_open, *card)
            message = open_task_ports.warning(self._first_port(), is_open)
        self.have_changed |= message != self._of_tasks
        self._of_tasks = message

    def troubles(self, table: Table, machine: Machine) -> Iterator[Trouble]:
        """One for each service with such ports, one if rules miss what containers send, and one if
        the ports of tasks are open to the internet."""
        self.have_changed, self._asked = False, []
        cards = self._cards() if self._table else ()
        if _ALL_OF_IPV4 not in machine.addresses:
            cards = [one for one in cards if one[1] in machine.addresses]
        for service in sorted(table.routes) if cards else ():
            skipped = {
                (listen.protocol, listen.published or 0)
                for listen in _published(table.routes[service], machine)
                for card, address in cards
                if listen.host_ip in {"", address, *EVERYWHERE}
                and self._is_skipped(card, address, listen)
            }
            if skipped:
                yield Trouble(service=service, message=warning(*min(skipped)))
        if self._filter.misses_containers:
            yield Trouble(service=NO_SERVICE, message=missed_containers.WARNING)
        if self._of_tasks:
            yield Trouble(service=NO_SERVICE, message=self._of_tasks)

    def _is_skipped(self, card: str, address: str, listen: Listen) -> bool:
        self._asked.append((card, address, listen))
        return self._filter.is_skipped(card, address, listen)


def _filter_in(saved: str) -> str:
    """The table without its counters, and without the rules for what the containers of a bridge
    send; empty if no rule of `DOCKER-USER` is left, and none is marked as checked."""
    table = saved.partition("*filter\n")[2].partition("\nCOMMIT")[0]
    bridges = _OF_BRIDGE.findall(saved)
    own = {subnet for subnet, name in bridges if name == "docker0" or OF_CONTAINERS.match(name)}
    sent = rf"\n-A {FORWARDING} -s (\S+) .*"
    table = re.sub(sent, lambda rule: "" if rule[1] in own else rule[0], table)
    is_needed = f"\n-A {FORWARDING} " in table or CHECKED in table
    return re.sub(r"\[\d+:\d+\]", "", table) if is_needed else ""


def _published(route: Route, machine: Machine) -> Iterator[Listen]:
    yield from (listen for listen in route.listens if listen.published)
    if route.rules:
        yield Listen(target=HTTP_PORT, published=HTTP_PORT)
    if any(shown_by(rule, machine) for rule in route.rules):
        yield Listen(target=HTTPS_PORT, published=HTTPS_PORT)


def warning(protocol: str, port: int) -> str:
    """The message for a published port."""
    return (
        f"rules in `{FORWARDING}` do not limit who reaches its port {port}/{protocol}: limit that "
        "port in `INPUT`; if it is to be open, or another firewall limits it, run `iptables -I "
        f"INPUT -p {protocol} --dport {port} -m comment --comment {CHECKED}`"
    )
