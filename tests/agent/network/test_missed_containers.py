"""Rules in `DOCKER-USER` that limit the containers of Compose, but not those of Orb."""

import pytest

from agent.network.missed_containers import WARNING
from controlplane.dispatcher.checks import TROUBLE_CHARACTERS_MAX
from tests.agent.network.test_skipped_rules import OF_ORB, ONLY_OFFICE, UFW_DOCKER, USER, told

LAN = "-d 192.168.0.0/16"
BY_BRIDGE = f"{USER} {LAN} -i br-+ -j DROP"


@pytest.mark.parametrize(
    "rules",
    [
        (BY_BRIDGE,),
        (BY_BRIDGE, "INPUT -i orb-+ -j ACCEPT"),
        (f"{USER} -s 172.16.0.0/12 {LAN} -j REJECT --reject-with icmp-port-unreachable",),
        (f"{USER} -i br+ ! -o br+ -m conntrack --ctstate NEW -j DROP",),
        (f"{USER} -i br-+ -j out", f"out {LAN} -j deny", "deny -j DROP"),
        (f"{USER} -j out", f"out -s 172.16.0.0/12 {LAN} -j DROP"),
    ],
)
def test_a_limit_for_compose_is_named_until_a_rule_names_the_bridges_of_orb(rules):
    assert told(*rules, *OF_ORB) == [WARNING]
    assert told(f"{USER} -i orb-+", *rules) == []
    assert told(*rules, f"{USER} {LAN} -i orb-+ -j DROP") == []


@pytest.mark.parametrize(
    "rules",
    [
        OF_ORB,
        (ONLY_OFFICE,),
        (f"{USER} -s 172.16.0.0/12 -j RETURN", *UFW_DOCKER),
        (f"{USER} {LAN} -j DROP",),
        (f"{USER} -s 172.16.0.0/12 -i eth0 -j DROP",),
        (f"{USER} -i eth0 -j bogons", "bogons -s 172.16.0.0/12 -j DROP"),
        (f"{USER} -s 172.18.0.7/32 -j DROP",),
        (f"{USER} -i br-lan -j DROP",),
        (f"{USER} ! -i br-+ -j DROP",),
        (f"{USER} -i br-+ -o br-+ -j DROP",),
        (f"{USER} -i br-+ -m conntrack --ctstate INVALID -j DROP",),
        (f"{USER} -i br-+ -j loop", "loop -j loop"),
    ],
)
def test_other_rules_are_not_named(rules):
    assert WARNING not in told(*rules)


@pytest.mark.parametrize(
    "rules",
    [
        (f"{USER} -s 172.16.0.0/12 {LAN} -i orb-+ -j DROP",),
        (f"{USER} -j RETURN", f"{USER} {LAN} -i orb-+ -j DROP"),
    ],
)
def test_a_copy_that_has_no_effect_does_not_end_the_warning(rules):
    assert told(BY_BRIDGE, *rules) == [WARNING]


def test_the_servers_take_the_whole_warning():
    assert len(WARNING) <= TROUBLE_CHARACTERS_MAX


def test_the_rule_that_ends_the_warning_may_have_the_comment_of_that_for_ports():
    comment = "-m comment --comment orb-checked"
    assert told(f"{USER} -i orb-+ {comment}", BY_BRIDGE) == []
    assert told(f"INPUT {comment}", BY_BRIDGE) == [WARNING]


@pytest.mark.parametrize("verdict", ["RETURN", "ACCEPT"])
@pytest.mark.parametrize(
    ("condition", "takes_compose", "takes_orb"),
    [
        ("-s 172.16.0.0/12", True, False),
        ("-i br-+", True, False),
        ("-s 10.0.0.0/8", False, True),
        ("! -s 172.16.0.0/12", False, True),
        ("! -i br-+", False, True),
        ("! -i eth0", True, True),
        (LAN, True, True),
        ("-s 172.18.0.0/16", False, False),
        ("-s 10.0.0.0/24", False, False),
        ("-i br-+ -p udp", False, False),
        ("-d 192.168.0.1/32", False, False),
        ("-m conntrack --ctstate RELATED,ESTABLISHED", False, False),
    ],
)
def test_a_rule_does_not_count_if_an_earlier_one_takes_its_packets(
    verdict, condition, takes_compose, takes_orb
):
    earlier = f"{USER} {condition} -j {verdict}"
    assert (WARNING not in told(earlier, BY_BRIDGE)) == takes_compose
    assert (WARNING in told(BY_BRIDGE, earlier, f"{USER} {LAN} -i orb-+ -j DROP")) == takes_orb
    assert WARNING not in told(BY_BRIDGE, earlier, f"{USER} -i orb-+")


def test_a_rule_for_orb_in_a_chain_for_compose_does_not_end_the_warning():
    assert told(f"{USER} -i br-+ -j out", "out -i orb-+ -j DROP", "out -j DROP") == [WARNING]


@pytest.mark.parametrize("verdict", ["RETURN", "ACCEPT"])
@pytest.mark.parametrize(
    ("condition", "is_named"),
    [
        ("! -i br-+", True),
        ("! -s 172.16.0.0/12", True),
        (f"{LAN} ! -i br+ -m conntrack --ctstate NEW", True),
        ("! -i br-lan", False),
        ("! -i eth0", False),
        ("! -s 172.18.0.7/32", False),
        ("! -s 172.16.0.0/12 -i eth0", False),
    ],
)
def test_a_limit_is_for_compose_if_all_others_have_left_the_chain(verdict, condition, is_named):
    others, limit = f"{condition} -j {verdict}", f"{LAN} -j DROP"
    rules = f"{USER} {others}", f"{USER} {limit}"
    assert (WARNING in told(*rules)) == is_named
    assert (WARNING in told(f"{USER} -j out", f"out {others}", f"out {limit}")) == is_named
    assert WARNING not in told(*reversed(rules))
    assert WARNING not in told(f"{USER} -i orb-+ {limit}", *rules)


def test_a_limit_may_be_narrower_than_the_rule_by_which_all_others_have_left():
    others = f"{USER} ! -i br-+ -p tcp -j RETURN"
    assert WARNING in told(others, f"{USER} {LAN} -p tcp -j DROP")
    assert WARNING not in told(others, f"{USER} {LAN} -p udp -j DROP")


def test_all_others_may_have_left_before_the_jump_to_a_limit():
    others, jump = f"{USER} ! -i br-+ -p tcp -j RETURN", f"{USER} -j out"
    assert WARNING in told(others, jump, f"out {LAN} -p tcp -j DROP")
    assert WARNING not in told(others, jump, f"out {LAN} -p udp -j DROP")
    assert WARNING not in told(jump, others, f"out {LAN} -p tcp -j DROP")


def test_all_others_may_be_accepted_in_a_chain_before_a_limit():
    jump, limit = f"{USER} -j first", f"{USER} {LAN} -j DROP"
    accept, back = "first ! -i br-+ -j ACCEPT", "first ! -i br-+ -j RETURN"
    assert WARNING in told(jump, accept, limit)
    assert WARNING not in told(jump, back, accept, limit)
    assert WARNING not in told(jump, "first -j RETURN", accept, limit)
    assert WARNING not in told(limit, jump, accept)
    assert WARNING not in told(f"{USER} -i eth0 -j first", accept, limit)
    assert WARNING not in told(f"{USER} -i br-+ -j first", accept, limit)


@pytest.mark.parametrize("jump", ["-j", "-g"])
@pytest.mark.parametrize("place", range(3))
def test_all_others_may_be_accepted_in_a_deeper_chain(jump, place):
    steps = (f"{USER} {{}}-j a", f"a {{}}{jump} b", "b {}-j ACCEPT")
    rules = [one.format("! -i br-+ " * (at == place)) for at, one in enumerate(steps)]
    limit = f"{USER} {LAN} -j DROP"
    assert WARNING in told(*rules, limit)
    assert WARNING not in told("a -j RETURN", *rules, limit)
    assert WARNING not in told("b -g empty", *rules, limit)


def test_packets_do_not_come_back_from_a_goto():
    limit, log = f"{USER} {LAN} -j DROP", "other -j LOG"
    assert WARNING in told(f"{USER} ! -i br-+ -g other", log, limit)
    assert WARNING not in told(f"{USER} ! -i br-+ -j other", log, limit)
    assert WARNING not in told(f"{USER} -g other", log, BY_BRIDGE)


def test_a_rule_for_orb_does_not_count_if_another_chain_has_accepted_its_packets():
    jumps = BY_BRIDGE, f"{USER} -j a", "a -j b", f"{USER} {LAN} -i orb-+ -j DROP"
    accept = "b -s 10.0.0.0/8 -j ACCEPT"
    assert WARNING in told(*jumps, accept)
    assert WARNING not in told(*jumps, f"b {LAN} -j RETURN", accept)
