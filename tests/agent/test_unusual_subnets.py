"""One network with an unusual subnet does not disturb the others of its engine."""

from ipaddress import IPv4Network

from agent.runtime.containers.firewall_rules import Bridge, bridges_in
from agent.runtime.containers.subnets import subnets_of
from orb.bridge_options import BRIDGE_NAME


def test_a_network_without_address_management_takes_no_addresses():
    assert subnets_of({"IPAM": {"Driver": "null", "Config": [{"Subnet": "0.0.0.0/0"}]}}) == []


def test_an_ipv6_subnet_may_have_dots():
    pools = [{"Subnet": "172.18.0.0/16"}, {"Subnet": "fd00::10.9.0.0/112"}]
    network = {"Driver": "bridge", "Options": {BRIDGE_NAME: "br0"}, "IPAM": {"Config": pools}}

    assert subnets_of(network) == [IPv4Network("172.18.0.0/16")]
    assert list(bridges_in([network])) == [Bridge("br0", ("172.18.0.0/16",), needs_address=True)]
