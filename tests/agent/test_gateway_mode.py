"""The gateway modes of networks, and other options of bridges."""

from dataclasses import replace
from typing import Any

import pytest

from agent.runtime.containers.firewall_rules import Bridge, bridges_in
from agent.runtime.containers.host_config import bound_ports, remark_on_routed
from agent.runtime.containers.network_settings import settings_of
from agent.runtime.zones import LABEL_ZONE
from orb.bridge_options import (
    BRIDGE_NAME,
    GATEWAY_MODE,
    GATEWAY_MODE_IPV6,
    IPV4,
    MASQUERADE,
    NO_ADDRESS,
)
from orb.container import Ipam, IpamPool, NetworkSpec
from orb.work import BoundPort
from tests.agent.test_firewall_rules import SHOP


def test_only_an_engine_that_knows_the_mode_is_asked_for_it() -> None:
    """Docker 27, with the API versions 1.46 and 1.47, would refuse to create the network."""
    spec = NetworkSpec(name="back", labels={LABEL_ZONE: "prod/shop/back"})
    found = {
        api: settings_of("back", spec, "c", 0, api, is_walled=False)["options"].get(GATEWAY_MODE)
        for api in ("1.46", "1.47", "1.48")
    }
    assert found == {"1.46": None, "1.47": None, "1.48": "nat-unprotected"}


def options_of(spec: NetworkSpec, *, is_walled: bool = False) -> dict[str, str]:
    """The options of a new network, without the name of its bridge."""
    found = settings_of("back", spec, "c", 0, "1.48", is_walled=is_walled)["options"]
    return {name: value for name, value in found.items() if name != BRIDGE_NAME}


def test_defaults_of_the_engine_do_not_cut_containers_off_from_their_node() -> None:
    usual, asked = NetworkSpec(name="back"), {IPV4: "false", NO_ADDRESS: "true"}
    assert options_of(usual) == {IPV4: "true", NO_ADDRESS: "false"}
    assert options_of(replace(usual, driver_opts=asked)) == asked
    assert options_of(replace(usual, ipam=Ipam(pools=(IpamPool(subnet="fd00::/64"),)))) == {}


def test_only_a_network_that_the_engine_closes_is_isolated() -> None:
    """The engine would refuse to create any other."""
    modes = {GATEWAY_MODE: "isolated", GATEWAY_MODE_IPV6: "isolated"}
    spec, usual = NetworkSpec(name="back", internal=True), options_of(NetworkSpec(name="back"))
    assert options_of(replace(spec, driver_opts=modes)) == {**usual, **modes}
    assert options_of(replace(spec, driver_opts=modes), is_walled=True) == usual
    zoned = replace(spec, labels={LABEL_ZONE: "prod/shop/back"})
    assert options_of(replace(zoned, driver_opts=modes)) == options_of(zoned)


@pytest.mark.parametrize(
    ("options", "has_ipv4", "is_masqueraded"),
    [
        ({GATEWAY_MODE: "nat-unprotected", GATEWAY_MODE_IPV6: "routed"}, True, True),
        ({GATEWAY_MODE: "routed"}, True, False),
        ({MASQUERADE: "0"}, True, False),
        ({}, False, False),
    ],
)
def test_no_rule_is_expected_for_a_subnet_that_the_engine_does_not_masquerade(
    options: dict[str, str], *, has_ipv4: bool, is_masqueraded: bool
) -> None:
    network = {**SHOP, "EnableIPv4": has_ipv4, "Options": {BRIDGE_NAME: "orb-1", **options}}
    subnets = ("10.234.0.0/24",) if is_masqueraded else ()
    expected = [Bridge("orb-1", subnets, needs_address=True)] if has_ipv4 else []
    assert list(bridges_in([network])) == expected


def inspected(key: str, asked: dict[str, str], bound: dict[str, str]) -> dict[str, Any]:
    """A container with one port; the node's ports are by address."""

    def places(ports: dict[str, str]) -> dict[str, object]:
        return {key: [{"HostIp": ip, "HostPort": port} for ip, port in ports.items()]}

    return {
        "HostConfig": {"NetworkMode": "back", "PortBindings": places(asked)},
        "NetworkSettings": {"Ports": places(bound)},
    }


def test_a_port_on_a_network_that_is_routed_for_ipv6_is_bound_for_ipv4() -> None:
    asked = {"192.0.2.1": "8080", "::": "8080"}
    found = inspected("80/tcp", asked, {**asked, "::": ""})
    assert bound_ports(found, "192.0.2.1") == (
        BoundPort(container=80, host=8080, address="192.0.2.1"),
    )
    assert remark_on_routed(found) == (
        "on IPv6, its port 80/tcp answers only at the address of the container: its network has "
        "`gateway_mode_ipv6: routed`"
    )


@pytest.mark.parametrize(
    ("key", "port", "is_lost"),
    [("80/tcp", "", False), ("80/tcp", "80", True), ("80/udp", "", True)],
)
def test_a_routed_port_is_remarked_on_unless_the_agent_redirects_it(
    key: str, port: str, *, is_lost: bool
) -> None:
    found = inspected(key, {"192.0.2.1": port}, {"0.0.0.0": ""})  # noqa: S104 - nothing is bound
    remark = (
        f"on IPv4, its port {key} answers only at the address of the container: its network has "
        "`gateway_mode_ipv4: routed`"
    )
    assert (bound_ports(found, "192.0.2.1"), remark_on_routed(found)) == ((), remark * is_lost)
