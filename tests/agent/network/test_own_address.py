import asyncio
import socket
import threading

import pytest

from agent.network.addresses import announced_address, ip_of, outward, own_address
from agent.network.used_networks import servers_in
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


def test_no_further_server_is_looked_up_once_the_address_is_known(monkeypatch):
    asked, look_up = [], socket.getaddrinfo

    def noting(host, *more, **named):
        asked.append(host)
        return look_up("127.0.0.1", *more, **named)

    monkeypatch.setattr(socket, "getaddrinfo", noting)
    monkeypatch.setattr("agent.network.addresses.is_loopback", lambda _: False)
    own_address([Address("s1", 7400), Address("s2", 7400)])
    assert asked == ["s1"]


def test_a_silent_lookup_hides_no_other_server_in_the_network(monkeypatch):
    answered = threading.Event()

    def look_up(host):
        if host == "silent":
            answered.wait()
        return {"outside": "192.0.2.1"}.get(host, "10.210.0.7")

    monkeypatch.setattr("agent.network.used_networks._ipv4_of", look_up)
    try:
        found = asyncio.run(servers_in("10.210.0.0/16", ["silent", "outside", "inside"], 0.5))
    finally:
        answered.set()
    assert found == ["inside"]


def test_a_name_that_nobody_can_have_is_told_like_one_that_nobody_has() -> None:
    with pytest.raises(NotFound, match="no route to db"):
        own_address([Address("db..example", 7400)])
    with pytest.raises(NotFound, match="is not known"):
        ip_of("db..example")
