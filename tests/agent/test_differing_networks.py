"""Options of a network with a `name` that differ from the file."""

from dataclasses import replace

from agent.runtime.containers.differing_networks import difference, with_origin
from agent.runtime.zones import LABEL_ZONE
from orb.bridge_options import GATEWAY_MODE
from orb.container import NetworkSpec


def test_the_name_of_an_option_may_have_a_space() -> None:
    spec = NetworkSpec(name="back", outside_name="back", driver_opts={"a b": "c"})
    made = with_origin("default", "shop", spec)
    network = {"Labels": made.labels, "Options": spec.driver_opts}
    without = with_origin("default", "shop", replace(spec, driver_opts={}))

    assert [difference(network, one, "ours").partition(":")[0] for one in (made, without)] == [
        "",
        "the network back differs from the file (its option a b differs)",
    ]


def test_isolated_is_missed_only_on_a_network_that_would_get_it() -> None:
    """One of the container network is created without it."""
    spec = NetworkSpec(name="back", outside_name="back", internal=True)
    found = []
    for labels in ({}, {LABEL_ZONE: "back"}):
        made = with_origin("default", "shop", replace(spec, labels=labels))
        network = {"Labels": made.labels, "Internal": not labels}
        wanted = replace(made, driver_opts={GATEWAY_MODE: "isolated"})
        found.append(difference(network, wanted, "ours").partition(":")[0])

    assert found == [
        f"the network back differs from the file (its option {GATEWAY_MODE} differs)",
        "",
    ]
