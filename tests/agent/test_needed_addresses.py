"""Networks of manifests that would cut a node off."""

import asyncio
import socket
import sys
import threading
from collections.abc import Sequence
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network, IPv6Address
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.networks import Networks
from agent.runtime.needed_addresses import NeededAddresses
from orb.bridge_options import BRIDGE_NAME
from orb.container import Ipam, IpamPool, NetworkSpec
from tests.agent.test_docker_networks import Refusing, with_subnets

ROUTES = (
    ("eth0", "0.0.0.0/0", "10.5.0.1"),
    ("br0", "10.5.0.0/24", "0.0.0.0"),  # noqa: S104 - no router
    ("br1", "10.7.0.0/24", "0.0.0.0"),  # noqa: S104 - no router
)
IPV6_ROUTES = (("br0", "2001:db8::", 64, "::"), ("br0", "::", 0, "2001:db8::1"))
OWN = ("10.5.0.200", "2001:db8::200")
SERVERS = ("10.5.0.11", "172.20.2.11")
OF_ORB = {"10.216.0.0/20": "container-network", "10.210.0.0/16": "service-network"}
LAN = with_subnets("10.5.0.0/24")
NO_ADDRESS = "com.docker.network.bridge.inhibit_ipv4"
ASKS_THE_ENGINE = "no"


def digits(address: IPv4Address) -> str:
    return f"{int.from_bytes(address.packed, sys.byteorder):08X}"


@pytest.fixture(autouse=True)
def _own_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.runtime.needed_addresses.is_here", OWN.__contains__)


def on_bridge(name: str, *pools: IpamPool) -> NetworkSpec:
    return replace(LAN, ipam=Ipam(pools=pools), driver_opts={BRIDGE_NAME: name})


def passthru(parent: str) -> NetworkSpec:
    options = {"parent": parent, "macvlan_mode": "passthru"}
    return replace(LAN, driver="macvlan", driver_opts=options)


def answer_to(
    spec: NetworkSpec, folder: Path, servers: Sequence[str] = SERVERS, reserved: Sequence[str] = ()
) -> str:
    lines = ["Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT"]
    for interface, text, router in ROUTES:
        start, mask = IPv4Network(text).network_address, IPv4Network(text).netmask
        way = f"{digits(start)} {digits(IPv4Address(router))}"
        lines.append(f"{interface} {way} 0001 0 0 100 {digits(mask)} 0 0 0")
    (folder / "net").mkdir(exist_ok=True)
    (folder / "net/route").write_text("\n".join(lines))
    (folder / "net/ipv6_route").write_text(
        "".join(
            f"{int(IPv6Address(first)):032x} {prefix:02x} {0:032x} 00 "
            f"{int(IPv6Address(router)):032x} 00000100 00000001 00000000 00000001     {interface}\n"
            for interface, first, prefix, router in IPV6_ROUTES
        )
    )
    return refusal_of(spec, NeededAddresses("10.5.0.200", servers, folder, OF_ORB.copy), reserved)


def without_files(proc: Path) -> NeededAddresses:
    """Of a node whose agent cannot write settings for the next boot."""
    return NeededAddresses("192.0.2.1", (), proc, sysctl_files=Path("/dev/null/sysctl.d"))


def refusal_of(spec: NetworkSpec, needed: NeededAddresses, reserved: Sequence[str] = ()) -> str:
    networks = Networks(Refusing(), Owner("cluster", "n1"))
    networks.needed = needed
    with pytest.raises(RuntimeFailure) as caught:
        asyncio.run(networks._get_or_create("back", spec, reserved=reserved))
    assert not caught.value.temporary
    return str(caught.value)


@pytest.mark.parametrize(
    ("subnet", "address", "whose"),
    [
        ("10.5.0.0/24", "10.5.0.1", "its router"),
        ("10.5.0.0/16", "10.5.0.1", "its router"),
        ("10.5.0.128/25", "10.5.0.200", "this node"),
        ("10.5.0.8/29", "10.5.0.11", "a server"),
        ("172.20.0.0/16", "172.20.2.11", "a server"),
    ],
)
def test_a_subnet_that_takes_a_needed_address_is_refused(
    subnet: str, address: str, whose: str, tmp_path: Path
) -> None:
    assert answer_to(with_subnets("203.0.113.0/24", subnet), tmp_path) == (
        f"the network back needs {subnet}, which contains {address}, the address of {whose}: the "
        "node would be cut off; use another subnet"
    )


@pytest.mark.parametrize(
    "spec",
    [
        with_subnets("10.6.0.0/24", "fd00:8::/64", ""),
        with_subnets("10.0.0.0/8"),
        with_subnets("10.216.16.0/24"),
        replace(with_subnets("10.216.0.0/24"), driver_opts={NO_ADDRESS: "true"}),
        replace(LAN, ipam=Ipam(pools=(IpamPool(subnet="10.5.0.0/16", gateway="10.5.9.1"),))),
        replace(LAN, ipam=Ipam(pools=(IpamPool(subnet="10.5.0.0/16", ip_range="10.5.9.0/24"),))),
        replace(LAN, driver="macvlan"),
        replace(LAN, driver="macvlan", driver_opts={"parent": "br0"}),
        passthru("eth1"),
        passthru("eth0.10"),
        on_bridge("br0", IpamPool(subnet="10.5.0.0/24", gateway="10.5.0.200")),
        on_bridge("br1", IpamPool(subnet="10.8.0.0/24")),
        on_bridge("new"),
        replace(LAN, driver_opts={BRIDGE_NAME: "br0", NO_ADDRESS: "true"}),
        replace(LAN, driver_opts={NO_ADDRESS: "true"}),
    ],
)
def test_a_network_that_leaves_them_their_routes_is_not_refused(
    spec: NetworkSpec, tmp_path: Path
) -> None:
    assert answer_to(spec, tmp_path) == ASKS_THE_ENGINE


@pytest.mark.parametrize(
    "pools",
    [
        (),
        (IpamPool(subnet="10.8.0.0/24"),),
        (IpamPool(subnet="10.5.0.0/24"),),
        (IpamPool(subnet="10.5.0.0/24", gateway="10.5.0.201"),),
        (IpamPool(subnet="10.5.0.128/25", gateway="10.5.0.200"),),
    ],
)
def test_the_bridge_of_the_lan_keeps_its_address(pools: Sequence[IpamPool], tmp_path: Path) -> None:
    assert answer_to(on_bridge("br0", *pools), tmp_path) == (
        "the network back would replace the address of br0: the node would be cut off; use another "
        f"bridge, or add `{NO_ADDRESS}: 'true'` to `driver_opts`"
    )


def test_no_container_gets_all_packets_of_a_needed_interface(tmp_path: Path) -> None:
    assert answer_to(passthru("eth0"), tmp_path) == (
        "the network back would take all packets of eth0: the node would be cut off; use another "
        "`parent` or `macvlan_mode`"
    )


def test_a_fixed_address_may_move_the_gateway_to_that_of_the_router(tmp_path: Path) -> None:
    spec = replace(LAN, ipam=Ipam(pools=(IpamPool(subnet="10.5.0.0/16", ip_range="10.5.9.0/24"),)))
    assert answer_to(spec, tmp_path, reserved=["10.5.9.9"]) == (
        "the network back needs 10.5.0.0/16, which contains 10.5.0.1, the address of its router: "
        "the node would be cut off; use another subnet"
    )


@pytest.mark.parametrize(
    ("server", "subnet", "taken"),
    [
        ("2001:db8:9::11", "2001:db8:9::/64", "2001:db8:9::11, the address of a server"),
        ("2001:db8:9::11", "2001:db8::/48", "2001:db8::1, the address of its router"),
        ("2001:db8::11", "2001:db8:0:0:1::/80", ""),
        ("2001:db8::200", "2001:db8::/80", ""),
        ("10.5.0.11", "2001:db8::/80", ""),
    ],
)
def test_an_ipv6_subnet_is_refused_only_if_the_way_to_a_server_needs_it(
    server: str, subnet: str, taken: str, tmp_path: Path
) -> None:
    refusal = (
        f"the network back needs {subnet}, which contains {taken}: the node would be cut off; use "
        "another subnet"
    )
    spec = with_subnets(subnet)
    answers = [answer_to(replace(spec, enable_ipv6=on), tmp_path, [server]) for on in (True, False)]
    assert answers == [refusal if taken else ASKS_THE_ENGINE, ASKS_THE_ENGINE]


@pytest.mark.parametrize(
    ("subnet", "network"),
    [
        ("10.216.0.32/27", "10.216.0.0/20"),
        ("10.216.0.0/16", "10.216.0.0/20"),
        ("10.210.0.0/24", "10.210.0.0/16"),
    ],
)
def test_a_subnet_that_takes_addresses_of_other_apps_is_refused(
    subnet: str, network: str, tmp_path: Path
) -> None:
    assert answer_to(with_subnets("fd00:8::/64", subnet), tmp_path) == (
        f"the network back needs {subnet}, which overlaps {network} of the cluster's "
        f"`{OF_ORB[network]}`: other apps would be cut off; use another subnet"
    )


@pytest.mark.parametrize("reserved", [(), ("255.255.255.255",)])
def test_the_engine_judges_a_subnet_of_the_last_address(
    reserved: Sequence[str], tmp_path: Path
) -> None:
    spec = with_subnets("255.255.255.255/32")
    assert answer_to(spec, tmp_path, reserved=reserved) == ASKS_THE_ENGINE


@pytest.mark.parametrize(
    ("flags", "forwarding", "accept_ra", "is_lost"),
    [
        ("00450003", 0, 1, True),
        ("00450003", 0, 2, False),
        ("00450003", 1, 1, False),
        ("00400003", 0, 1, False),
    ],
)
def test_ipv6_forwarding_does_not_cost_the_node_its_default_route(
    flags: str, forwarding: int, accept_ra: int, tmp_path: Path, *, is_lost: bool
) -> None:
    route = f"{0:032x} 00 {0:032x} 00 fe80{1:028x} 00000400 00000001 00000000 {flags}  eth0.10"
    files = {
        "net/ipv6_route": route,
        "sys/net/ipv6/conf/all/forwarding": forwarding,
        "sys/net/ipv6/conf/eth0.10/accept_ra": accept_ra,
    }
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(f"{content}\n")
    refusal = (
        "the network back would turn on IPv6 forwarding: the node would lose its IPv6 default "
        "route; remove `enable_ipv6`, or run `sysctl net.ipv6.conf.eth0/10.accept_ra=2` on the "
        "node and add that setting to /etc/sysctl.d"
    )
    dual = replace(LAN, enable_ipv6=True)
    specs = (dual, LAN, replace(dual, driver="macvlan"))
    answers = [refusal_of(spec, without_files(tmp_path)) for spec in specs]
    assert answers == [refusal if is_lost else ASKS_THE_ENGINE, ASKS_THE_ENGINE, ASKS_THE_ENGINE]


@pytest.mark.parametrize(
    ("router", "flags", "interface", "stays"),
    [
        ("fe80::2", "00000003", "eth0", True),
        ("fe80::2", "00450003", "eth1", True),
        ("fe80::2", "00450003", "eth0", False),
        ("::", "00200200", "lo", False),
    ],
)
def test_an_advertised_default_route_may_go_if_another_stays(
    router: str, flags: str, interface: str, tmp_path: Path, *, stays: bool
) -> None:
    ways = (("fe80::1", "00450003", "eth0"), (router, flags, interface))
    files = {
        "net/ipv6_route": "\n".join(
            f"{0:032x} 00 {0:032x} 00 {int(IPv6Address(via)):032x} 400 1 0 {kind} {card}"
            for via, kind, card in ways
        ),
        "sys/net/ipv6/conf/all/forwarding": "0",
        "sys/net/ipv6/conf/eth0/accept_ra": "1",
        "sys/net/ipv6/conf/eth1/accept_ra": "2",
    }
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(content)
    answer = refusal_of(replace(LAN, enable_ipv6=True), without_files(tmp_path))
    assert (answer == ASKS_THE_ENGINE) is stays


def test_names_are_looked_up_together_and_one_that_fails_is_skipped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """All other tasks wait for their networks meanwhile."""
    together = threading.Barrier(3, timeout=5)

    def addresses_of(host: str) -> Sequence[IPv4Address]:
        together.wait()
        if host == "s1":
            raise socket.gaierror
        return [IPv4Address("172.20.2.11" if host == "s2" else host)]

    monkeypatch.setattr("agent.runtime.needed_addresses._addresses_of", addresses_of)
    assert answer_to(with_subnets("172.20.0.0/16"), tmp_path, ["s1", "s2"]) == (
        "the network back needs 172.20.0.0/16, which contains 172.20.2.11, the address of a "
        "server: the node would be cut off; use another subnet"
    )
