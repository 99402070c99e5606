"""The interfaces of a machine at which ports are published."""

import os
import subprocess
import sys
from ipaddress import IPv4Address

import pytest

from tests.required import required

OWN = ("br-lan", "br0", "br-wan.10", "br-cafe", "veth0", "veth-lan", "vethernet0", "orb-lan")
OF_CONTAINERS = ("br-e77f0a3c51d2", "orb-0a3c51d2e7", "veth0a3c51d", "vethQ3JKW9")


@pytest.mark.skipif(os.geteuid() != 0, reason="a network of its own needs root")
def test_interfaces_of_the_machine_count_and_those_of_containers_do_not() -> None:
    ip = required("ip")
    steps = [
        f"{ip} link add {name} type bridge && {ip} address add 192.0.2.{number} dev {name}"
        for number, name in enumerate((*OWN, *OF_CONTAINERS), start=1)
    ]
    show = "from agent.network.addresses import own_ipv4; print(*own_ipv4())"
    script = " && ".join([*steps, f'"$0" -c "{show}"'])
    command = [required("unshare"), "--net", "sh", "-c", script, sys.executable]

    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert done.stdout.split() == [f"192.0.2.{number + 1}" for number in range(len(OWN))]


@pytest.mark.skipif(os.geteuid() != 0, reason="a network of its own needs root")
def test_a_node_names_its_own_address_and_15_others_from_which_it_may_send() -> None:
    ip = required("ip")
    cards = {"docker0": ["172.17.0.1"], "eth0": [f"192.0.2.{last}" for last in range(10, 30)]}
    steps = [f"{ip} link set lo up", *(f"{ip} link add {name} type bridge" for name in cards)]
    steps += [f"{ip} address add {one} dev {name}" for name in cards for one in cards[name]]
    show = "from agent.network.addresses import sending_addresses as of; print(*of('192.0.2.29'))"
    script = " && ".join([*steps, f'"$0" -c "{show}"'])
    command = [required("unshare"), "--net", "sh", "-c", script, sys.executable]

    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert done.stdout.split() == ["192.0.2.29", *cards["eth0"][:15]]


FREE = """
import socket
from types import SimpleNamespace
from agent.network.setup import Made
from orb.spec import Port

def show(ip, published, shift):
    made = Made(None, SimpleNamespace(shift=shift), None, None, None)
    print(*made.free_at(ip, Port(target=80, published=published)))

other = socket.create_server(("127.0.0.1", 53))
show("192.0.2.1", 80, 32768)
show("192.0.2.1", 53, 32768)
show("192.0.2.1", 32848, 32768)
show("192.0.2.1", 80, 0)
show("127.0.0.1", 80, 32768)
show("2001:db8::1", 80, 32768)
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="a network of its own needs root")
def test_a_port_in_host_mode_includes_later_addresses_unless_others_need_it() -> None:
    """These are another program, the proxy at the addresses of services, and nodes on loopback.
    Proxies need an IPv4 address of an IPv6 node whose engine forwards no IPv6."""
    ip = required("ip")
    script = f'{ip} link set lo up && {ip} address add 192.0.2.1 dev lo && "$0" -c "$1"'
    command = [required("unshare"), "--net", "sh", "-c", script, sys.executable, FREE]

    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert done.stdout.splitlines() == [
        str(IPv4Address(0)),
        "192.0.2.1",
        *["127.0.0.1 192.0.2.1"] * 4,
    ]


FREE_WITH_IPV6 = """
import socket
from agent.network.addresses import free_at
from orb.spec import Port

other = socket.create_server(("::1", 53), family=socket.AF_INET6)
for number, may in ((80, True), (53, True), (80, False)):
    print(*free_at(Port(target=80, published=number, ipv6=True), may_take_all=may))
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="a network of its own needs root")
def test_a_port_that_asks_for_ipv6_gets_its_free_addresses_too() -> None:
    ip = required("ip")
    script = f'{ip} link set lo up && {ip} address add 2001:db8::1 dev lo nodad && "$0" -c "$1"'
    command = [required("unshare"), "--net", "sh", "-c", script, sys.executable, FREE_WITH_IPV6]

    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert done.stdout.splitlines() == [
        "0.0.0.0 ::",
        "0.0.0.0 2001:db8::1",
        "127.0.0.1 2001:db8::1 ::1",
    ]


@pytest.mark.skipif(os.geteuid() != 0, reason="a network of its own needs root")
def test_addresses_that_other_nodes_may_not_reach_come_last() -> None:
    """Proxies use the first one of an IPv6 node whose engine forwards no IPv6. Each machine has its
    own `docker0`, and `lo` has the node's address in the mesh."""
    ip = required("ip")
    steps = [f"{ip} address add 10.216.0.65 dev lo"] + [
        f"{ip} link add {name} type bridge && {ip} address add {address} dev {name}"
        for name, address in (("docker0", "172.17.0.1"), ("eth0", "192.0.2.1"))
    ]
    imports = "from agent.network.addresses import free_at; from orb.spec import Port"
    show = f"{imports}; print(*free_at(Port(target=80, published=80)))"
    script = " && ".join([*steps, f'"$0" -c "{show}"'])
    command = [required("unshare"), "--net", "sh", "-c", script, sys.executable]

    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert done.stdout.split() == ["192.0.2.1", "10.216.0.65", "172.17.0.1"]
