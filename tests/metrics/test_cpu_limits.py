"""Replicas that their CPU limit holds back are overloaded, whatever the target."""

from dataclasses import replace

import pytest

from orb.autoscale import Autoscale
from orb.container import Kernel
from orb.resources import Resources
from tests.metrics.test_workloads import WEB, World


def limited(share: float, used: int, limit: int = 0, kernel: Kernel | None = None) -> World:
    """Two replicas that each reserve 100 thousandths of a core."""
    world = World(Autoscale(most=20, cpu=share))
    service = world.state.services[WEB]
    container = replace(service.spec.task.container, kernel=kernel or Kernel())
    task = replace(service.spec.task, limits=Resources(milli_cpus=limit), container=container)
    world.state.services[WEB] = replace(service, spec=replace(service.spec, task=task))
    world.usage = {1: used, 2: used}
    return world


def chosen(world: World) -> list[tuple[int, float]]:
    world.serve(180, each=0)
    return [(one.new, one.target) for one in world.decided()]


@pytest.mark.parametrize(("share", "target"), [(0.75, 75), (0.85, 85), (0.9, 85), (1, 85)])
def test_replicas_at_their_limit_get_help(share: float, target: int) -> None:
    assert chosen(limited(share, used=99, limit=100)) == [(3, target)]


@pytest.mark.parametrize(
    "kernel", [Kernel(cpu_quota_us=6_000), Kernel(cpu_quota_us=3_000, cpu_period_us=50_000)]
)
def test_a_quota_is_a_limit(kernel: Kernel) -> None:
    assert chosen(limited(0.75, used=60, kernel=kernel)) == [(3, 51)]


def test_the_target_stays_with_a_high_limit_or_none() -> None:
    assert chosen(limited(1, used=99, limit=200)) == []
    assert chosen(limited(1, used=99, kernel=Kernel(cpu_quota_us=-1))) == []


def test_missing_replicas_stay_while_the_others_are_at_their_limit() -> None:
    world = limited(1, used=99, limit=100)
    world.want(6)
    assert chosen(world) == []
