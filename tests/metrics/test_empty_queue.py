"""A load that begins after measurements of exactly zero."""

from dataclasses import replace

import pytest

from controlplane.state.choices import Choice
from orb.autoscale import Autoscale, Lag
from tests.metrics.test_workloads import WEB, World


@pytest.mark.parametrize("before", [0, 1])
def test_a_burst_in_an_empty_queue_adds_replicas_after_one_measurement(before: int) -> None:
    world = World(Autoscale(most=20, lag=Lag(target=10, command=("count",))), replicas=1)
    for amount in (*[before] * 8, 1_000):
        world.serve(10, each=0)
        world.workloads.waiting(WEB, amount, None, world.now)

    assert [command.new for command in world.decided()] == [20]


def hold(world: World, amount: int, seconds: int) -> int:
    """The number of replicas after so much work has waited for that time."""
    for _ in range(0, seconds, 10):
        world.serve(10, each=0)
        world.workloads.waiting(WEB, amount, None, world.now)
        for command in world.decided():
            world.want(command.new)
    return world.state.services[WEB].spec.replicas


@pytest.mark.parametrize("backlog", [5_000, 100_000, 10_000_000])
def test_a_huge_backlog_that_is_gone_keeps_no_replicas(backlog: int) -> None:
    world = World(Autoscale(most=20, lag=Lag(target=100, command=("count",))), replicas=1)
    assert hold(world, backlog, 300) == 20
    assert hold(world, 0, 1_200) <= 3


@pytest.mark.parametrize("backlog", [5_000, 100_000, 10_000_000])
def test_a_huge_backlog_that_is_gone_does_not_hide_the_next_one(backlog: int) -> None:
    world = World(Autoscale(most=20, lag=Lag(target=100, command=("count",))), replicas=20)
    hold(world, backlog, 300)
    assert hold(world, 0, 600) == 1
    assert hold(world, 3_000, 10) == 20


@pytest.mark.parametrize(("amount", "chosen"), [(0, 1), (5_000, 20)])
def test_only_waiting_work_undoes_a_lower_number_of_a_person(amount: int, chosen: int) -> None:
    world = World(Autoscale(most=20, lag=Lag(target=100, command=("count",))), replicas=1)
    hold(world, 5_000, 30)
    assert hold(world, 0, 60) == 20
    world.want(1)
    choice = Choice(at=world.now, old=20, author="ann")
    world.state.services[WEB] = replace(world.state.services[WEB], choice=choice)

    world.serve(2, each=0)

    assert world.decided() == []
    assert hold(world, amount, 10) == chosen
