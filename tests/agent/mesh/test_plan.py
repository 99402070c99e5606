"""A plan that contradicts itself is refused before it reaches the firewall."""

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

import pytest

from agent.mesh.plan import Peer, Plan, Service, Zone
from tests.agent.mesh.builders import a_plan

KEY = "q0Yl3j1b6Yk1m5c2m8m1QvJmJm0m1m2m3m4m5m6m7m8="
PLAN = Plan(
    cluster="0123456789abcdef",
    ranges=(IPv4Network("10.234.0.0/16"),),
    service_range=IPv4Network("10.235.0.0/16"),
    address=IPv4Address("10.234.1.1"),
    blocks=(IPv4Network("10.234.1.0/24"),),
)
PEER = Peer(
    name="n2",
    endpoint=IPv4Address("192.0.2.2"),
    key=KEY,
    address=IPv4Address("10.234.2.1"),
    blocks=(IPv4Network("10.234.2.0/24"),),
)
SHOP = Zone(name="shop", subnets=(IPv4Network("10.234.1.32/27"),))


@pytest.mark.parametrize(
    ("changes", "fault"),
    [
        ({"cluster": "x; flush ruleset"}, "'x; flush ruleset' is no fingerprint of a cluster"),
        ({"mtu": 100}, "an MTU of 100 is not between 576 and 65535"),
        ({"port": 0}, "0 is not a UDP port"),
        (
            {"service_range": IPv4Network("10.234.128.0/17")},
            "the ranges of addresses 10.234.0.0/16 and 10.234.128.0/17 share addresses",
        ),
        (
            {"address": IPv4Address("10.234.2.1")},
            "the machine's address 10.234.2.1 is in none of its blocks",
        ),
        (
            {"blocks": (IPv4Network("10.234.1.0/24"), IPv4Network("10.9.0.0/24"))},
            "the block 10.9.0.0/24 is outside of 10.234.0.0/16",
        ),
        (
            {"peers": (replace(PEER, blocks=(IPv4Network("10.234.1.128/25"),)),)},
            "the blocks 10.234.1.0/24 and 10.234.1.128/25 share addresses",
        ),
        (
            {"zones": (SHOP, replace(SHOP, name="news"))},
            "the subnets 10.234.1.32/27 and 10.234.1.32/27 share addresses",
        ),
        (
            {"zones": (SHOP, replace(SHOP, subnets=()))},
            "the network 'shop' occurs 2 times",
        ),
        (
            {"services": (Service(address=IPv4Address("10.235.0.2"), zones=("shop",)),) * 2},
            "the service address '10.235.0.2' occurs 2 times",
        ),
        (
            {"peers": (PEER, replace(PEER, name="n3", blocks=()))},
            f"the public key '{KEY}' occurs 2 times",
        ),
    ],
)
def test_a_plan_that_contradicts_itself_is_refused(changes: dict[str, object], fault: str) -> None:
    with pytest.raises(ValueError) as refused:  # noqa: PT011 - the whole message is compared
        replace(PLAN, **changes)

    assert str(refused.value) == fault


def test_a_public_key_is_32_bytes() -> None:
    with pytest.raises(ValueError) as refused:  # noqa: PT011 - the whole message is compared
        replace(PEER, key="a2V5")

    assert str(refused.value) == "the public key of 'n2' is not 32 bytes in Base64"


def test_a_container_that_starts_changes_only_rules() -> None:
    """Otherwise tunnel and routes are set up again for each one."""
    inner, outer = IPv4Address("10.234.1.40"), IPv4Address("172.18.0.2")
    plan = a_plan(1, listed=frozenset([inner]), mixed={inner: ("/edge",)}, free=frozenset([outer]))

    others = (a_plan(1), a_plan(1, mtu=1300), None)
    assert [plan.differs_only_in_rules(other) for other in others] == [True, False, False]
