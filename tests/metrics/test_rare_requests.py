"""A proxy sends no report for a period without requests."""

from controlplane.autoscale.load import Metric
from orb.autoscale import Autoscale
from orb.ids import Millis, NodeName
from orb.routes import LATENCY_BOUNDS_MS, Traffic
from tests.metrics.test_workloads import BY_LATENCY, BY_REQUESTS, WEB, World

FAST = Traffic(service=WEB, revision=1, requests=1, latency_ms=(1, *[0] * len(LATENCY_BOUNDS_MS)))


def wait(world: World, ms: int) -> None:
    world.now = Millis(world.now + ms)
    world.watch()


def ask(world: World, nodes: int) -> None:
    """Each node answers one request every ten seconds."""
    for turn in range(300):
        world.now = Millis(world.now + 1_500)
        for number in range(turn % 5, nodes, 5):
            world.workloads.counted(NodeName(f"n{number}"), [FAST], world.now)
        wait(world, 500)


def test_requests_that_spread_over_many_nodes_count_once() -> None:
    world = World(Autoscale(most=20, requests=1.0), replicas=1)
    ask(world, nodes=30)
    assert [(round(one.amount), one.new) for one in world.decided()] == [(3, 3)]


def test_rare_fast_answers_let_replicas_go() -> None:
    world = World(BY_LATENCY, replicas=10)
    ask(world, nodes=1)
    assert [one.new for one in world.decided()] == [7]


def test_a_late_report_of_a_busy_proxy_is_no_drop_of_the_load() -> None:
    world = World(BY_REQUESTS)
    world.serve(20, each=45)
    wait(world, 4_000)
    assert world.workloads.known[WEB].loads[Metric.REQUESTS].newest == (world.now / 1000, 90)


def test_a_request_between_two_samples_ends_the_idle_time() -> None:
    world = World(BY_REQUESTS)
    world.workloads.counted(NodeName("n1"), [FAST], world.now)
    wait(world, 3_000)
    assert world.workloads.known[WEB].idle_since_s is None


def test_a_request_ends_the_idle_time_although_no_pass_runs_before_its_count_expires() -> None:
    world = World(BY_REQUESTS)
    world.workloads.counted(NodeName("n1"), [FAST], world.now)
    wait(world, 8_000)
    assert world.workloads.known[WEB].idle_since_s == world.now / 1000
