"""Containers that have started before a change of the network of services."""

from ipaddress import IPv4Network
from pathlib import Path

import pytest

from agent.runtime.containers.body import LABEL_REPLICA, Owner, container_body
from agent.runtime.containers.callers import asking
from agent.runtime.containers.engine_dns import ASKED_BESIDE, HIDDEN
from agent.runtime.containers.former_networks import CUT_OFF, FormerNetworks, translations
from agent.runtime.names import Resolver
from tests.agent.builders import an_assignment


@pytest.mark.parametrize(
    ("former", "network", "wanted"),
    [
        ("10.210.0.0/16", "10.99.0.0/16", {"10.210.0.0/16": "10.99.0.0/16"}),
        ("10.210.0.0/16", "10.99.7.0/24", {"10.210.0.0/24": "10.99.7.0/24"}),
        ("10.99.7.0/24", "10.210.0.0/16", {"10.99.7.0/24": "10.210.0.0/24"}),
        ("10.210.0.0/16", "10.210.7.0/24", {"10.210.0.0/24": "10.210.7.0/24"}),
        ("10.210.0.0/16", "10.210.0.0/15", {}),
        ("10.210.7.0/24", "10.210.0.0/16", {}),
    ],
)
def test_former_addresses_lead_to_the_same_places_unless_services_may_have_them_now(
    former: str, network: str, wanted: dict[str, str]
) -> None:
    found = translations([IPv4Network(former)], IPv4Network(network))
    assert {str(old): str(new) for old, new in found.items()} == wanted


async def test_containers_that_cannot_be_led_to_the_new_network_are_a_trouble() -> None:
    old, new = (Resolver(f"{start}.1", (), f"{start}.0/16") for start in ("10.210.0", "10.99.0"))
    former = FormerNetworks(lambda: new)

    async def trouble(*resolvers: Resolver | None) -> str:
        former.keep(())
        for number, resolver in enumerate(resolvers):
            task = asking(an_assignment(), resolver) if resolver else an_assignment()
            body = container_body("1.41", Owner("cluster", "n1"), task, "127.0.0.1", ())
            state = {"Pid": 2**22 + 1}  # no process has this number
            await former.follow({**body, "Id": f"c{number}", "Config": body, "State": state})
        return former.trouble

    assert await trouble(old, old, new) == (
        "containers of shop.web find no service by name: they have started before "
        "`service-network` was changed; run `orbctl restart shop -e default`"
    )
    assert await trouble(new, None) == ""


@pytest.mark.parametrize(
    ("server", "search", "is_cut_off"),
    [
        ("10.210.0.1", ["shop.default.orb", "default.orb", "corp"], True),
        ("10.99.0.1", ["shop.default.orb", "default.orb"], False),
        ("192.0.2.1", None, False),
    ],
)
async def test_containers_of_the_first_release_are_a_trouble_if_their_dns_server_is_gone(
    server: str, search: list[str] | None, *, is_cut_off: bool
) -> None:
    former = FormerNetworks(lambda: Resolver("10.99.0.1", (), "10.99.0.0/16"))
    config = {"Labels": {LABEL_REPLICA: "default/shop/web/1"}}
    host = {"Dns": [server], "DnsSearch": search}
    await former.follow({"Id": "c", "Config": config, "HostConfig": host, "State": {"Pid": 9}})
    told = f"containers of shop.web {CUT_OFF}; run `orbctl restart shop -e default`"
    assert former.trouble == (told if is_cut_off else "")


@pytest.mark.parametrize(
    ("text", "address", "fault"),
    [
        ("search corp\nnameserver 127.0.0.11\noptions edns0 ndots:2\n", "", HIDDEN),
        ("search shop.default.orb default.orb\noptions ndots:2\n", "", ""),
        ("nameserver 127.0.0.11\noptions ndots:0\n# Option ndots from: internal\n", "", ""),
        ("nameserver 127.0.0.11\noptions ndots:0\noptions ndots:2\n", "", ""),
        ("nameserver 127.0.0.11\nnameserver 2001:db8::1\n", "fd00::2", ASKED_BESIDE),
        ("nameserver 127.0.0.11\nnameserver 2001:db8::1\n", "", ""),
        ("nameserver 127.0.0.11\n# ExtServers: [2001:db8::1]\n", "fd00::2", ""),
    ],
)
async def test_containers_whose_resolv_conf_hides_services_are_a_trouble(
    tmp_path: Path, text: str, address: str, fault: str
) -> None:
    resolver = Resolver("10.99.0.1", (), "10.99.0.0/16")
    former, task = FormerNetworks(lambda: resolver), asking(an_assignment(), resolver)
    body = container_body("1.41", Owner("cluster", "n1"), task, "127.0.0.1", ())
    (tmp_path / "resolv.conf").write_text(text)
    more = {
        "ResolvConfPath": str(tmp_path / "resolv.conf"),
        "NetworkSettings": {"Networks": {"a": {"GlobalIPv6Address": address}}},
    }
    await former.follow({**body, **more, "Id": "c", "Config": body, "State": {"Pid": 9}})
    assert former.trouble == (fault and f"containers of shop.web {fault}")
