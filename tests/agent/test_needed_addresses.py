"""Subnets of manifests that would cut a node off."""

import asyncio
import sys
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import Owner
from agent.runtime.containers.networks import Networks
from agent.runtime.needed_addresses import NeededAddresses
from orb.container import Ipam, IpamPool, NetworkSpec
from tests.agent.test_docker_networks import Refusing, with_subnets

ROUTES = (("eth0", "0.0.0.0/0", "10.5.0.1"), ("br0", "10.5.0.0/24", "0.0.0.0"))  # noqa: S104 - no router
LAN = with_subnets("10.5.0.0/24")
ASKS_THE_ENGINE = "no"


def digits(address: IPv4Address) -> str:
    return f"{int.from_bytes(address.packed, sys.byteorder):08X}"


def answer_to(spec: NetworkSpec, folder: Path) -> str:
    lines = ["Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT"]
    for interface, text, router in ROUTES:
        start, mask = IPv4Network(text).network_address, IPv4Network(text).netmask
        way = f"{digits(start)} {digits(IPv4Address(router))}"
        lines.append(f"{interface} {way} 0001 0 0 100 {digits(mask)} 0 0 0")
    (folder / "route").write_text("\n".join(lines))
    networks = Networks(Refusing(), Owner("cluster", "n1"))
    servers = ("10.5.0.11", "172.20.2.11", "2001:db8::1")
    networks.needed = NeededAddresses("10.5.0.200", servers, folder / "route")
    with pytest.raises(RuntimeFailure) as caught:
        asyncio.run(networks.have("default", "shop", spec))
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
        replace(LAN, ipam=Ipam(pools=(IpamPool(subnet="10.5.0.0/16", gateway="10.5.9.1"),))),
        replace(LAN, ipam=Ipam(pools=(IpamPool(subnet="10.5.0.0/16", ip_range="10.5.9.0/24"),))),
        replace(LAN, driver="macvlan"),
        replace(LAN, driver_opts={"com.docker.network.bridge.name": "br0"}),
        replace(LAN, driver_opts={"com.docker.network.bridge.inhibit_ipv4": "true"}),
    ],
)
def test_a_network_that_leaves_them_their_routes_is_not_refused(
    spec: NetworkSpec, tmp_path: Path
) -> None:
    assert answer_to(spec, tmp_path) == ASKS_THE_ENGINE
