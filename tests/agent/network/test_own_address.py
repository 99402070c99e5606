import pytest

from agent.network.addresses import announced_address, ip_of, outward, own_address
from agent.runtime.containers.host_binding import EVERYWHERE
from orb.config_kinds import Address
from orb.errors import NotFound


def test_a_loopback_address_counts_only_where_somebody_wrote_it() -> None:
    assert own_address([Address("127.0.0.1", 7400)]) == "127.0.0.1"
    assert ip_of("127.0.0.1") == "127.0.0.1"
    assert ip_of("localhost") == "127.0.0.1"


@pytest.mark.parametrize(
    ("addresses", "names", "found"),
    [
        (["127.0.0.1", "192.0.2.10"], ["s1", "s2"], "192.0.2.10"),
        (["::1", "fd00::7"], ["s1"], "fd00::7"),
        (["127.0.1.1", "127.0.0.1"], ["127.0.1.1", "localhost"], "127.0.1.1"),
    ],
)
def test_what_other_machines_can_reach_goes_first(
    addresses: list[str], names: list[str], found: str
) -> None:
    assert outward(addresses, names) == found


@pytest.mark.parametrize(
    ("configured", "found"), [("", "127.0.0.1"), (EVERYWHERE, "127.0.0.1"), ("n1.lan", "n1.lan")]
)
def test_any_address_means_the_one_that_reaches_the_servers(configured, found):
    assert announced_address(configured, [Address("127.0.0.1", 7400)]) == found


def test_a_name_that_nobody_can_have_is_told_like_one_that_nobody_has() -> None:
    with pytest.raises(NotFound, match="no route to db"):
        own_address([Address("db..example", 7400)])
    with pytest.raises(NotFound, match="is not known"):
        ip_of("db..example")
