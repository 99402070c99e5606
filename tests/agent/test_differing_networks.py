"""Options of a network with a `name` that differ from the file."""

from dataclasses import replace

from agent.runtime.containers.differing_networks import difference, with_origin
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
