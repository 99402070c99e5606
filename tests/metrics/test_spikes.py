"""Short spikes that return often are noise, also in the quiet time between them."""

import pytest

from orb.autoscale import Autoscale
from tests.metrics.test_workloads import WEB, World


@pytest.mark.parametrize("every_s", [20, 30])
def test_regular_spikes_do_not_keep_replicas_for_their_height(every_s: int) -> None:
    world = World(Autoscale(most=20, requests=20.0), replicas=1)
    for second in range(0, 1_800, 2):
        world.serve(2, each=2 if second % every_s else 100)
        for command in world.decided():
            world.want(command.new)
    assert world.state.services[WEB].spec.replicas <= 3
