"""What a queue has said about the useful number of replicas ends with the `lag` that asked it."""

from dataclasses import replace

from orb.autoscale import Autoscale, Lag
from orb.ids import Millis
from tests.metrics.test_workloads import BY_LAG, BY_REQUESTS, WEB, World


def released(autoscale: Autoscale) -> World:
    """A service whose queue had use for two replicas, and that now has five by other rules."""
    world = World(BY_LAG, replicas=5)
    world.workloads.waiting(WEB, 10, 2, world.now)
    service = world.state.services[WEB]
    world.state.services[WEB] = replace(service, spec=replace(service.spec, autoscale=autoscale))
    world.serve(2, each=100)
    return world


def test_the_limit_of_a_removed_lag_no_longer_counts() -> None:
    world = released(replace(BY_REQUESTS, least=5))
    world.serve(60, each=400)
    assert [(one.new, one.useful) for one in world.decided()] == [(15, None)]


def test_a_late_answer_for_a_removed_lag_does_not_count() -> None:
    world = released(replace(BY_REQUESTS, least=5))
    world.workloads.waiting(WEB, 10, 2, Millis(world.now + 1))
    world.serve(2, each=100)
    assert world.decided() == []


def test_the_limit_of_another_queue_does_not_count_while_the_new_one_is_silent() -> None:
    world = released(replace(BY_LAG, lag=Lag(target=10, command=("other",))))
    world.workloads.waiting(WEB, None, None, world.now)
    assert world.decided() == []
