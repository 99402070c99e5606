"""Autoscaling under a leader that has asked for a heartbeat every eight seconds."""

from dataclasses import replace

from controlplane.state.view import View
from orb.ids import Millis
from tests.metrics.test_workloads import NODES, SLEEPS, World


class SlowWorld(World):
    cut_at: Millis | None = None

    @property
    def view(self) -> View:
        last = (self.cut_at or self.now) // 8_000 * 8_000
        return replace(super().view, heard=dict.fromkeys(NODES, last), patience=8)


def a_busy_world() -> SlowWorld:
    world = SlowWorld(replace(SLEEPS, down_after_ms=Millis(20_000)), replicas=1)
    world.serve(20, each=5)
    return world


def test_a_service_whose_proxies_are_cut_off_is_not_taken_for_idle():
    world = a_busy_world()
    world.cut_at, world.silent = world.now, NODES
    for _ in range(30):
        world.serve(2, each=5)
        assert world.decided() == []


def test_slow_heartbeats_do_not_keep_an_idle_service_awake():
    world = a_busy_world()
    world.serve(30, each=0)
    assert [one.new for one in world.decided()] == [0]
