"""A load that begins after measurements of exactly zero."""

import pytest

from orb.autoscale import Autoscale, Lag
from tests.metrics.test_workloads import WEB, World


@pytest.mark.parametrize("before", [0, 1])
def test_a_burst_in_an_empty_queue_adds_replicas_after_one_measurement(before: int) -> None:
    world = World(Autoscale(most=20, lag=Lag(target=10, command=("count",))), replicas=1)
    for amount in (*[before] * 8, 1_000):
        world.serve(10, each=0)
        world.workloads.waiting(WEB, amount, None, world.now)

    assert [command.new for command in world.decided()] == [20]
