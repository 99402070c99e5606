"""A service leads to the address of a container's default route: UDP answers come from there."""

from typing import Any

import pytest

from agent.runtime.base import Running
from agent.runtime.zones import LABEL_ZONE, Zones
from orb.ids import TaskId
from orb.work import BoundPort

BACK, FRONT = "198.51.100.2", "198.51.100.34"


@pytest.mark.parametrize(
    ("back", "front", "expected"),
    [
        ({}, {}, BACK),
        ({}, {"GwPriority": 1}, FRONT),
        ({"GwPriority": -1}, {}, FRONT),
        ({}, {"IPv6Gateway": "fd00::1"}, FRONT),
        ({"GwPriority": 1}, {"IPv6Gateway": "fd00::1"}, BACK),
    ],
)
def test_priority_and_ipv6_count_before_the_name(
    back: dict[str, Any], front: dict[str, Any], expected: str
) -> None:
    networks = {
        "front": {"NetworkID": "front", "IPAddress": FRONT, **front},
        "back": {"NetworkID": "back", "IPAddress": BACK, **back},
    }
    zones = Zones()
    zones.is_on = True
    for name in networks:
        zones.take_network(name, {LABEL_ZONE: f"default/shop/{name}"}, [])
    ports = (BoundPort(container=53, host=20_000, address="192.0.2.1", protocol="udp"),)
    task = Running(task=TaskId(1), container_id="c0ffee", started=True, running=True, ports=ports)

    found = zones.reached({"HostConfig": {}, "NetworkSettings": {"Networks": networks}}, task)

    assert [port.direct for port in found.ports] == [expected]
