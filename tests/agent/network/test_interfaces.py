"""The interfaces of a machine at which ports are published."""

import os
import subprocess
import sys

import pytest

from tests.required import required

OWN = ("br-lan", "br0", "br-wan.10", "br-cafe", "veth0", "veth-lan", "orb-lan")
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
