"""The names of networks on an engine, which routes outgoing traffic through the first by name."""

import pytest

from agent.runtime.containers.network_names import network_name, part_name
from agent.runtime.zones import Zones, in_zone
from orb.container import NetworkSpec


def name_of(spec: NetworkSpec) -> str:
    zones = Zones()
    zones.is_on, zones.node = True, "n1"
    said = in_zone(zones, "default", "shop", spec)
    return network_name("orb-abcdef-default-shop", said, is_closed_by_firewall=False)


@pytest.mark.parametrize(
    "internal",
    [
        NetworkSpec(name="backend", internal=True),
        NetworkSpec(name="default", internal=True),
        NetworkSpec(name="backend", internal=True, outside_name="backend"),
    ],
)
def test_an_internal_network_is_no_way_out_of_a_container_with_another(
    internal: NetworkSpec,
) -> None:
    others = [
        name_of(NetworkSpec(name="frontend")),
        name_of(NetworkSpec(name="shared", outside_name="web")),
        name_of(NetworkSpec(name="proxy", outside_name="traefik", external=True)),
    ]
    closed = [name_of(internal), part_name(name_of(internal), 1)]
    assert sorted([*closed, *others]) == [*sorted(others), *closed]
