"""Rules in `DOCKER-USER` that do not limit published ports."""

import asyncio
from ipaddress import IPv4Address
from unittest.mock import AsyncMock, Mock

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from agent.network import skipped_rules
from agent.network.layout import Machine
from agent.network.skipped_rules import LISTED_MAX, SkippedRules, warning
from controlplane.dispatcher.checks import TROUBLE_CHARACTERS_MAX
from orb.concurrency import run_until_first_ends
from orb.routes import Listen, Rule
from tests.agent.network.builders import ANYWHERE, a_route, a_table
from tests.agent.test_firewall_rules import Saved
from tests.virtual_time import LoopClock, run

USER = "DOCKER-USER"
ONLY_OFFICE = f"{USER} ! -s 198.51.100.0/24 -i eth0 -j DROP"
JAIL = "-p tcp -m multiport --dports 80,443 -j f2b-web"
UFW_DOCKER = (
    f"{USER} -j ufw-user-forward",
    f"{USER} -s 10.0.0.0/8 -j RETURN",
    f"{USER} -d 172.16.0.0/12 -p tcp -m tcp --tcp-flags FIN,SYN,RST,ACK SYN -j deny",
    'deny -m limit --limit 3/min -j LOG --log-prefix "[UFW DOCKER BLOCK] -j ACCEPT"',
    "deny -j DROP",
    "ufw-user-forward -p tcp -m tcp --dport 80 -j ACCEPT",
)
UFW = (
    "INPUT -i lo -j ACCEPT",
    "INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
    "INPUT -m conntrack --ctstate INVALID -j DROP",
    "INPUT -j not-local",
    "not-local -m addrtype --dst-type LOCAL -j RETURN",
    "not-local -j DROP",
    "INPUT -j ufw-user-input",
    "ufw-user-input -p tcp -m tcp --dport 80 -j ACCEPT",
)
OF_ORB = (
    f"{USER} -d 10.216.0.0/13 -m conntrack ! --ctstate DNAT -j ACCEPT",
    f"{USER} -i eth1 ! -o eth1 -m conntrack --ctstate NEW -j DROP",
    f"{USER} -j RETURN",
)
ROUTES = (
    a_route("db", listens=[Listen(target=5432, published=5433)]),
    a_route("inner"),
    a_route("local", listens=[Listen(target=80, published=81, host_ip="127.0.0.1")]),
    a_route("web", rules=[Rule(host="shop.example", target=8080)]),
)


def told(*rules: str, policy: str = "ACCEPT", proxy_address: str = "", nat: str = "") -> list[str]:
    lines = ("*filter", f":INPUT {policy} [3:180]", *(f"-A {rule}" for rule in rules), "COMMIT")
    cards = [("eth0", ANYWHERE), ("eth1", "10.0.0.9")]
    saved = Saved("\n".join((*lines, "*nat", nat, "COMMIT")))
    skipped = SkippedRules(saved, lambda: cards, lambda: "10.216.0.0/13")

    async def read() -> None:
        await run_until_first_ends(skipped.run(LoopClock()), asyncio.sleep(1))

    run(read())
    own = (ANYWHERE, "10.0.0.9", "127.0.0.1")
    machine = Machine(addresses=(proxy_address,) if proxy_address else own)
    return [one.message for one in skipped.troubles(a_table(*ROUTES), machine)]


@pytest.mark.parametrize(
    ("rules", "ports"),
    [
        (OF_ORB, []),
        ((ONLY_OFFICE, *OF_ORB), [5433, 80]),
        ((f"{USER} -j RETURN", ONLY_OFFICE), []),
        ((f"{USER} -i eth+ -p tcp -m tcp --dport 80 -j RETURN", ONLY_OFFICE), [5433]),
        ((f"{USER} -p tcp -m tcp --dport 5432 -j REJECT --reject-with tcp-reset",), [5433]),
        ((f"{USER} -p tcp -m conntrack --ctorigdstport 5000:6000 -j DROP",), [5433]),
        ((f"{USER} -m set --match-set banned src -j DROP",), [5433, 80]),
        ((f"{USER} -s 203.0.113.7/32 -j out", "out -j DROP"), [5433, 80]),
        ((f"{USER} {JAIL}", "f2b-web -j RETURN"), [80]),
        ((f"{USER} {JAIL}", "INPUT -p tcp -j f2b-sshd"), [80]),
        ((ONLY_OFFICE, "INPUT -s 203.0.113.7/32 -j DROP"), [5433, 80]),
        # For other packets.
        ((f"{USER} -p tcp -m tcp --dport 3306 -j DROP", f"{USER} -p udp -j DROP"), []),
        ((f"{USER} -d 172.18.0.2/32 -j DROP", f"{USER} -o br-0123456789ab -j DROP"), []),
        ((f"{USER} -i docker0 -j DROP", f"{USER} -m state --state INVALID -j DROP"), []),
        ((f"{USER} -p tcp -m conntrack --ctorigdstport 20000:65535 -j DROP",), []),
        # Also in `INPUT`, or checked.
        ((f"{USER} {JAIL}", f"INPUT {JAIL}"), []),
        ((ONLY_OFFICE, "INPUT ! -s 10.0.0.0/8 -p tcp -m tcp --dport 5433 -j DROP"), [80]),
        ((ONLY_OFFICE, "INPUT -p tcp -m tcp --dport 80 -m comment --comment orb-checked"), [5433]),
        ((ONLY_OFFICE, "INPUT -m comment --comment orb-checked"), []),
    ],
)
def test_a_port_is_named_if_only_forwarded_packets_are_limited(
    rules: tuple[str, ...], ports: list[int]
) -> None:
    assert told(*rules) == [warning("tcp", port) for port in ports]


@pytest.mark.parametrize(
    ("rule", "ports"),
    [
        ("ufw-user-input -s 198.51.100.0/24 -p tcp -m tcp --dport 5433 -j ACCEPT", []),
        ("ufw-user-input -p tcp -m tcp --dport 5433 -j ACCEPT", [5433]),
        (f"{USER} {JAIL}", [80]),
    ],
)
def test_with_ufw_only_a_port_that_it_opens_to_all_is_named(rule: str, ports: list[int]) -> None:
    assert told(rule, *UFW, *UFW_DOCKER, policy="DROP") == [warning("tcp", one) for one in ports]


@pytest.mark.parametrize(
    "rate",
    [
        "-m limit --limit 100/sec --limit-burst 150",
        "-m hashlimit --hashlimit-upto 9/sec --hashlimit-mode srcip --hashlimit-name flood",
        "-m connlimit --connlimit-upto 20 --connlimit-mask 32 --connlimit-saddr",
    ],
)
def test_a_rate_limit_does_not_replace_a_list_of_clients(rate: str) -> None:
    flood = (f"flood {rate} -j RETURN", "flood -j DROP")
    both = [warning("tcp", 5433), warning("tcp", 80)]

    assert told(ONLY_OFFICE, "INPUT -j flood", *flood) == both
    assert told(ONLY_OFFICE, f"INPUT {rate} -j ACCEPT", policy="DROP") == both
    assert told(ONLY_OFFICE, "INPUT -j flood", *flood, policy="DROP") == []
    assert told(f"{USER} -j flood", *flood) == both
    assert told(f"{USER} -j flood", "INPUT -j flood", *flood) == []


def test_a_rule_for_clients_above_a_limit_closes_no_port() -> None:
    above = "-m connlimit --connlimit-above 20 --connlimit-mask 32 -j DROP"
    slow = "INPUT -p tcp -m tcp --dport 80 -m limit --limit 9/sec -j ACCEPT"

    assert told(ONLY_OFFICE, f"INPUT {above}", slow, policy="DROP") == [warning("tcp", 80)]
    assert told(f"{USER} {above}", slow, policy="DROP") == []


@pytest.mark.parametrize(
    ("address", "ports"),
    [(str(IPv4Address(0)), [5433, 80]), (ANYWHERE, [5433, 80]), ("10.0.0.9", []), ("::", [])],
)
def test_only_the_interfaces_of_the_proxy_address_count(address: str, ports: list[int]) -> None:
    assert told(ONLY_OFFICE, proxy_address=address) == [warning("tcp", one) for one in ports]


def test_the_servers_keep_the_whole_remedy() -> None:
    assert len(warning("tcp", 65_535)) <= TROUBLE_CHARACTERS_MAX


def blocklist(chain: str, size: int, target: str = "DROP") -> list[str]:
    return [f"{chain} -s {IPv4Address('198.18.0.0') + one}/32 -j {target}" for one in range(size)]


@pytest.fixture
def compared(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Counts the comparisons of a packet with a rule."""
    counter = Mock(wraps=vars(skipped_rules)["_clients"])
    monkeypatch.setattr(skipped_rules, "_clients", counter)
    return counter


def test_input_is_not_followed_if_nothing_is_limited(compared: Mock) -> None:
    assert told(f"{USER} -j RETURN", *blocklist("INPUT", 100)) == []
    assert compared.call_count == 2  # once for each card


@pytest.mark.parametrize(
    ("chains", "ports"), [([USER], [5433, 80]), ([USER, "INPUT"], []), (["INPUT"], [])]
)
def test_a_long_blocklist_is_judged_by_its_start(
    chains: list[str], ports: list[int], compared: Mock
) -> None:
    jumps = (f"{chain} -j banned" for chain in chains)

    assert told(*jumps, *OF_ORB, *blocklist("banned", 20_000)) == [warning("tcp", x) for x in ports]
    assert compared.call_count < 5 * LISTED_MAX


def test_a_long_blocklist_may_have_other_places_in_the_two_chains() -> None:
    forwarded, local = (blocklist(chain, 3 * LISTED_MAX) for chain in (USER, "INPUT"))

    assert told(*forwarded, "INPUT -s 203.0.113.1/32 -j ACCEPT", *local) == []
    assert told(*forwarded, *reversed(local)) == []


def test_chains_with_many_jumps_do_not_hold_up_the_agent(
    compared: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(skipped_rules, "STEPS_MAX", 1_000)
    jumps = (rule for one in range(6) for rule in blocklist(f"c{one}", 5, f"c{one + 1}"))

    assert told(f"{USER} -j c0", *jumps) == []
    assert compared.call_count < 1_000


def test_very_deep_chains_are_not_followed() -> None:
    assert told(f"{USER} -j c0", *(f"c{one} -j c{one + 1}" for one in range(2_000))) == []


CHAINS = st.sampled_from([USER, "INPUT", "a", "f2b-a", "orb-checked"])
OPTIONS = st.sampled_from(
    ["-s", "-d", "-i", "-o", "-p", "--dport", "--ctorigdst", "--ctstate", "--comment", "-g"]
)
VALUES = st.text(max_size=12) | st.sampled_from(
    ["tcp", "eth+", "[a-", "80:", "9:1,5432", "NEW", "10.0.0.0/255.0.255.0", "::/0", '"a\\" -j a"']
)
CONDITIONS = st.lists(st.tuples(st.sampled_from(["", "! "]), OPTIONS, VALUES), max_size=3)
TARGETS = CHAINS | st.sampled_from(["DROP", "ACCEPT", "RETURN", "LOG"])


@seed(1)
@given(st.lists(st.tuples(CHAINS, CONDITIONS, TARGETS), max_size=12))
def test_no_rules_make_the_comparison_fail(
    rules: list[tuple[str, list[tuple[str, str, str]], str]],
) -> None:
    """A failure would keep the node from confirming its routes."""
    lines = (
        " ".join([chain, *(f"{no}{option} {value}" for no, option, value in some), "-j", target])
        for chain, some, target in rules
    )

    assert set(told(*lines)) <= {warning("tcp", 80), warning("tcp", 5433)}


def test_ports_of_chains_that_nothing_here_leads_to_cost_no_comparisons() -> None:
    """The agent's own chain has a rule for each port. Ports that it tells apart would be followed
    one by one, until the limit of steps."""
    ports = range(1_000, 2_000)
    own = [f"-A ORB-1 -p tcp -m tcp --dport {port} -j ACCEPT" for port in ports]
    others = [f"-A {USER} -i eth{number} -j DROP" for number in range(200, -1, -1)]
    rules = skipped_rules.Filter("\n".join([*own, "-A FORWARD -j ORB-1", *others]))
    listens = [Listen(target=port, published=port) for port in ports]

    assert {rules.is_skipped("eth0", ANYWHERE, one) for one in listens} == {True}


@pytest.mark.parametrize(
    "condition",
    [
        "-m conntrack --ctdir REPLY",
        "-f",
        "-p tcp -m tcp --sport 25",
        "-p tcp -m multiport --sports 25,465",
        "-p tcp -m multiport --ports 25",
        "-m pkttype --pkt-type multicast",
    ],
)
def test_a_rule_for_other_packets_neither_causes_nor_hides_a_warning(condition: str) -> None:
    assert told(f"{USER} {condition} -j DROP") == []
    assert told(f"{USER} {condition} -j ACCEPT", ONLY_OFFICE) == told(ONLY_OFFICE)


@pytest.mark.parametrize(
    "condition",
    [
        "-m tcp --sport 1024:65535 --dport 5433",
        "-m multiport --ports 22,5433",
        "-m pkttype --pkt-type unicast -m tcp --dport 5433",
        "-m conntrack --ctorigdstport 5433 --ctdir ORIGINAL",
    ],
)
def test_a_condition_that_all_clients_meet_limits_no_port(condition: str) -> None:
    opened = f"INPUT -p tcp {condition} -j ACCEPT"

    assert told(ONLY_OFFICE, opened, policy="DROP") == [warning("tcp", 5433)]


@pytest.mark.parametrize(
    ("bridge", "ports"), [("docker0", []), ("br-0123456789ab", []), ("br-lan", [5433, 80])]
)
def test_containers_of_the_engine_are_no_clients(bridge: str, ports: list[int]) -> None:
    nat = f"-A POSTROUTING -s 172.17.0.0/16 ! -o {bridge} -j MASQUERADE"

    assert told(f"{USER} -s 172.17.0.0/16 -j DROP", nat=nat) == [warning("tcp", x) for x in ports]
    assert told(f"{USER} ! -s 172.17.0.0/16 -j DROP", nat=nat) == told(ONLY_OFFICE)


def test_changed_rules_are_parsed_and_compared_outside_the_event_loop(monkeypatch):
    steps = Mock()
    for name in ("parsed", "_clients"):
        steps.attach_mock(spy := Mock(side_effect=getattr(skipped_rules, name)), name)
        monkeypatch.setattr(skipped_rules, name, spy)
    tables = [
        f"*filter\n:{USER} -\n-A {rule}\nCOMMIT" for rule in (f"{USER} -j RETURN", ONLY_OFFICE)
    ]
    outside = []

    async def aside(work):
        before = len(steps.mock_calls)
        done = work()
        outside.append(len(steps.mock_calls) - before)
        return done

    firewall = Mock(saved=AsyncMock(side_effect=tables))
    skipped = SkippedRules(firewall, lambda: [("eth0", ANYWHERE)], aside=aside)
    for count in (0, 2):
        steps.reset_mock()
        run(run_until_first_ends(skipped.run(LoopClock()), asyncio.sleep(1)))
        assert len([*skipped.troubles(a_table(*ROUTES), Machine(addresses=(ANYWHERE,)))]) == count
    assert len(steps.mock_calls) == outside[-1] > 0


def test_the_rules_behind_a_goto_limit_no_port() -> None:
    local = "INPUT -p tcp -m tcp --dport 80 -g other", "INPUT -j DROP", "other -j LOG"

    assert told(ONLY_OFFICE, *local) == [warning("tcp", 80)]
    assert told(ONLY_OFFICE, *local, policy="DROP") == []
    assert told(f"{USER} -g other", ONLY_OFFICE) == []
