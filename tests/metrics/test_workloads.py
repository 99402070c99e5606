"""What is known of a load: from what nodes say to numbers of replicas."""

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from controlplane.metrics.workloads import Workloads
from controlplane.reconcilers.autoscale import autoscale
from controlplane.reconcilers.survey import look
from controlplane.state import indexes
from controlplane.state.choices import CALLED, IDLE, Choice, ChooseReplicas
from controlplane.state.view import View
from orb.autoscale import Autoscale, Bounds, Lag
from orb.ids import Millis, NodeName, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.metrics import TaskMetrics
from orb.routes import LATENCY_BOUNDS_MS, NO_REVISION, Traffic
from orb.spec import Port, Protocol, PublishMode
from tests.factories import NOW, a_node, a_service, a_service_key, a_state_with, a_task, some_facts

if TYPE_CHECKING:
    from collections.abc import Iterable

WEB = a_service_key()
NODES = (NodeName("n1"), NodeName("n2"))
BY_REQUESTS = Autoscale(least=1, most=20, requests=50.0)
BY_LATENCY = Autoscale(least=1, most=20, latency_ms=Millis(200))
BY_CPU = Autoscale(least=1, most=20, cpu=0.5)


class World:
    """Two nodes with proxies, and a service of some replicas that have served for long."""

    def __init__(
        self, wanted: Autoscale, replicas: int = 2, ports: tuple[Port, ...] = (Port(target=80),)
    ) -> None:
        self.now = Millis(NOW + 100_000)
        self.workloads = Workloads()
        service = a_service(replicas=replicas)
        task = replace(service.spec.task, ports=ports)
        spec = replace(service.spec, autoscale=wanted, task=task)
        tasks = [a_task(number, f"web/{number}", node="n1") for number in range(1, replicas + 1)]
        facts = [replace(some_facts(name), proxy="haproxy", can_hold=True) for name in NODES]
        nodes = [replace(a_node(each.name), facts=each) for each in facts]
        choice = Choice(at=Millis(NOW - 1_000_000), old=1)
        self.state = a_state_with(replace(service, spec=spec, choice=choice), *tasks, *nodes)
        releases = self.state.releases[WEB.owner]
        releases[1] = replace(releases[1], status=ReleaseStatus.DONE)
        self.usage: dict[int, int] = {}
        self.silent: Iterable[str] = ()
        self.waiting: dict[ServiceKey, Millis] = {}
        self.watch()

    def want(self, replicas: int) -> None:
        """Ask for so many, though no more are there."""
        service = self.state.services[WEB]
        self.state.services[WEB] = replace(service, spec=replace(service.spec, replicas=replicas))

    def answer(self, seconds: int, requests: int, within_ms: int, under_way: int = 0) -> None:
        """One node answers so many requests in two seconds, each within that time."""
        for _ in range(0, seconds, 2):
            self.now = Millis(self.now + 2_000)
            counts = [0] * (len(LATENCY_BOUNDS_MS) + 1)
            counts[LATENCY_BOUNDS_MS.index(within_ms)] = requests
            seen = Traffic(
                service=WEB,
                revision=1,
                requests=requests,
                latency_ms=tuple(counts),
                sessions=under_way * (self.now - NOW) // 2_000,
            )
            self.workloads.counted(NODES[0], [seen], self.now)
            self.watch()

    @property
    def view(self) -> View:
        heard = {name: self.now for name in NODES if name not in self.silent}
        usage = {
            task: TaskMetrics(task=task, at=self.now, cpu_millis=cpu)
            for task, cpu in self.usage.items()
        }
        return View(
            state=self.state,
            heard=heard,
            usage=usage,
            workloads=self.workloads.known,
            waiting=self.waiting,
        )

    def watch(self) -> None:
        self.workloads.sample(self.view, self.now)

    def serve(self, seconds: int, each: int, under_way: int = 0) -> None:
        """Each node answers so many requests a second."""
        for _ in range(0, seconds, 2):
            self.now = Millis(self.now + 2_000)
            for node in NODES:
                if node not in self.silent:
                    seen = Traffic(service=WEB, revision=1, requests=2 * each, sessions=under_way)
                    self.workloads.counted(node, [seen], self.now)
            self.watch()

    def decided(self) -> list[ChooseReplicas]:
        return list(autoscale(look(self.view, self.now)))


def test_requests_of_all_nodes_together_decide() -> None:
    world = World(BY_REQUESTS)
    world.serve(20, each=45)
    assert world.decided() == []

    world.serve(2, each=206)

    assert world.decided() == [
        ChooseReplicas(service=WEB, old=2, new=8, metric="requests", amount=412, target=50)
    ]


def test_refused_requests_add_no_replicas() -> None:
    world = World(BY_REQUESTS)
    world.serve(20, each=45)
    refused = Traffic(service=WEB, revision=NO_REVISION, requests=900, errors=900)

    world.now = Millis(world.now + 2_000)
    world.workloads.counted(NODES[0], [refused], world.now)
    world.watch()

    assert world.decided() == []


@pytest.mark.parametrize("wanted", [BY_REQUESTS, BY_LATENCY], ids=["requests", "latency"])
def test_a_service_whose_calls_are_all_cancelled_keeps_its_replicas(wanted: Autoscale) -> None:
    world = World(wanted, replicas=4)
    none = (0,) * (len(LATENCY_BOUNDS_MS) + 1)
    stalled = Traffic(service=WEB, revision=1, latency_ms=none, cancelled=400)

    for _ in range(200):
        world.now = Millis(world.now + 2_000)
        world.workloads.counted(NODES[0], [stalled], world.now)
        world.watch()

    assert world.decided() == []


def test_requests_that_wait_for_an_answer_count_as_they_come() -> None:
    world = World(BY_REQUESTS)
    world.serve(20, each=45, under_way=5)

    world.serve(2, each=45, under_way=327)  # 161 more each second

    assert [command.new for command in world.decided()] == [8]


def test_a_silent_node_keeps_the_replicas_that_fewer_requests_would_not_need() -> None:
    world = World(BY_REQUESTS, replicas=10)
    world.silent = ("n2",)
    world.serve(300, each=20)
    assert world.decided() == []

    world.silent = ()
    world.serve(100, each=20)
    assert world.decided() == []
    world.serve(30, each=20)
    assert [command.new for command in world.decided()] == [1]


def test_cpu_is_that_of_replicas_that_have_served_for_a_while() -> None:
    world = World(BY_CPU)  # a replica reserves 100 thousandths of a core
    started = replace(a_task(3, "web/3", node="n1"), ready_since=Millis(world.now + 15_000))
    world.state = a_state_with(*world.state.services.values(), *world.state.tasks.values(), started)
    world.usage = {1: 45, 2: 50, 3: 900}

    world.serve(30, each=0)

    assert world.decided() == []


def test_missing_numbers_of_one_replica_are_taken_to_be_as_the_others_and_let_none_go() -> None:
    world = World(BY_CPU, replicas=10)
    world.usage = dict.fromkeys(range(1, 10), 5)
    world.serve(300, each=0)
    assert world.decided() == []

    world.usage = dict.fromkeys(range(1, 10), 100)
    world.serve(10, each=0)
    assert [(each.new, each.amount) for each in world.decided()] == [(19, 1000)]


def test_no_replica_goes_while_a_release_is_under_way() -> None:
    world = World(BY_REQUESTS, replicas=10)
    releases = world.state.releases[WEB.owner]
    releases[1] = replace(releases[1], status=ReleaseStatus.ROLLING)
    world.serve(300, each=20)
    assert world.decided() == []

    world.serve(2, each=400)
    assert [command.new for command in world.decided()] == [15]


def test_no_replica_goes_while_a_release_is_paused() -> None:
    world = World(BY_REQUESTS, replicas=10)
    releases = world.state.releases[WEB.owner]
    releases[1] = replace(releases[1], status=ReleaseStatus.PAUSED)

    world.serve(300, each=20)

    assert world.decided() == []


def test_no_replica_goes_while_those_that_serve_are_overrun_and_others_wait_for_a_node() -> None:
    world = World(BY_CPU)  # a replica reserves 100 thousandths of a core
    world.want(10)
    world.usage = {1: 100, 2: 100}
    world.serve(300, each=0)
    assert world.decided() == []

    world.usage = {1: 20, 2: 20}
    world.serve(150, each=0)
    assert [each.new for each in world.decided()] == [1]


def test_no_replica_goes_while_none_serves_and_requests_are_sent_away() -> None:
    world = World(BY_REQUESTS, replicas=10)
    world.serve(130, each=240)
    for task in list(world.state.tasks.values()):
        world.state.tasks[task.id] = replace(task, ready=False)

    world.serve(300, each=0)

    assert world.decided() == []


def test_a_clock_that_is_set_back_does_not_stop_autoscaling() -> None:
    world = World(BY_REQUESTS)
    world.serve(60, each=20)
    world.now = Millis(world.now - 3_600_000)

    world.serve(20, each=200)

    assert [command.new for command in world.decided()] == [8]


def test_many_services_are_looked_at_in_turns_and_each_as_often() -> None:
    world = World(BY_REQUESTS)
    one = world.state.services[WEB]
    keys = [a_service_key(f"s{number}") for number in range(600)]
    services = [replace(one, key=key) for key in keys]
    world.state = a_state_with(*services, *world.state.nodes.values())
    seen: list[ServiceKey] = []
    passes = []
    for _ in range(24):
        world.now = Millis(world.now + 250)
        world.watch()
        seen += world.workloads.known
        passes.append(len(world.workloads.known))

    assert max(passes) == 100
    assert {seen.count(key) for key in keys} == {3}


def test_a_schedule_sets_other_bounds() -> None:
    by_day = Bounds(cron="0 22 * * *", least=4)  # it is 22:15
    world = World(replace(BY_REQUESTS, schedule=(by_day,)))
    world.serve(2, each=1)

    assert world.decided() == [ChooseReplicas(service=WEB, old=2, new=4)]


def test_a_schedule_applies_again_when_it_returns_within_a_minute() -> None:
    world = World(replace(BY_REQUESTS, schedule=(Bounds(cron="0 22 * * *", least=4),)))
    service = world.state.services[WEB]
    world.state.services[WEB] = replace(service, spec=replace(service.spec, autoscale=BY_REQUESTS))
    world.serve(2, each=1)
    assert world.decided() == []

    world.state.services[WEB] = service
    world.serve(2, each=1)
    assert world.decided() == [ChooseReplicas(service=WEB, old=2, new=4)]


def test_slow_answers_decide_and_say_how_slow_they_were() -> None:
    world = World(BY_LATENCY)
    world.answer(8, requests=300, within_ms=500)

    assert world.decided() == [
        ChooseReplicas(service=WEB, old=2, new=4, metric="latency", amount=500, target=200)
    ]


@pytest.mark.parametrize(("reports", "replicas"), [(4, []), (8, [4])], ids=["a cut", "a backlog"])
def test_retried_requests_add_replicas_only_if_they_go_on(reports, replicas) -> None:
    world, buckets = World(BY_LATENCY), (*LATENCY_BOUNDS_MS, None)
    quick, retried = (tuple(150 * (one == ms) for one in buckets) for ms in (50, 500))
    seen = Traffic(service=WEB, revision=1, requests=300, latency_ms=quick, retried_ms=retried)
    for _ in range(reports):
        world.now = Millis(world.now + 2_000)
        world.workloads.counted(NODES[0], [seen], world.now)
        world.watch()

    assert [one.new for one in world.decided()] == replicas


def test_quick_retries_do_not_make_a_cut_look_like_a_backlog() -> None:
    world, buckets = World(BY_LATENCY), (*LATENCY_BOUNDS_MS, None)
    quick, slow = (tuple(150 * (one == ms) for one in buckets) for ms in (50, 500))
    for retried in [quick] * 6 + [slow] * 4:
        seen = Traffic(service=WEB, revision=1, requests=300, latency_ms=quick, retried_ms=retried)
        world.now = Millis(world.now + 2_000)
        world.workloads.counted(NODES[0], [seen], world.now)
        world.watch()

    assert world.decided() == []


def test_no_replica_goes_while_answers_are_too_slow_or_do_not_come() -> None:
    few = World(BY_LATENCY)
    few.want(10)
    few.answer(300, requests=300, within_ms=500)
    assert few.decided() == []

    hangs = World(BY_LATENCY, replicas=10)
    hangs.answer(300, requests=0, within_ms=500, under_way=400)
    assert hangs.decided() == []


@pytest.mark.parametrize("replicas", [2, 3])
def test_fast_answers_let_replicas_go_down_to_the_last_but_one(replicas: int) -> None:
    world = World(BY_LATENCY, replicas)
    world.answer(130, requests=20, within_ms=10)
    assert [command.new for command in world.decided()] == [replicas - 1]


def test_fast_answers_do_not_bring_back_replicas_that_a_person_has_removed() -> None:
    world = World(BY_LATENCY, replicas=10)
    world.answer(60, requests=300, within_ms=10)
    world.want(2)
    world.answer(2, requests=300, within_ms=10)
    assert world.decided() == []


BY_LAG = Autoscale(least=3, most=100, lag=Lag(target=10, command=("count",)))


def test_more_replicas_than_are_of_use_never_run_whatever_min_says() -> None:
    world = World(BY_LAG, replicas=5)
    for _ in range(10):
        world.now = Millis(world.now + 10_000)
        world.workloads.waiting(WEB, 1_000, 5, world.now)
        world.watch()
    assert world.decided() == []

    world.workloads.waiting(WEB, None, None, world.now)
    assert world.decided() == []

    world.workloads.waiting(WEB, 1_000, 2, Millis(world.now + 10_000))
    assert world.decided() == [
        ChooseReplicas(service=WEB, old=5, new=2, metric="lag", amount=1_000, target=10, useful=2)
    ]


def test_replicas_go_although_down_after_is_shorter_than_the_time_between_measurements() -> None:
    world = World(replace(BY_LAG, down_after_ms=Millis(0)), replicas=5)
    world.workloads.waiting(WEB, 0, None, world.now)
    world.serve(2, each=0)
    assert [command.new for command in world.decided()] == [3]

    world.serve(10, each=0)  # the next measurement is late
    assert world.decided() == []


def test_until_all_servers_know_better_min_counts_more_than_what_is_of_use() -> None:
    world = World(BY_LAG, replicas=5)
    world.state.rules = 2
    world.workloads.waiting(WEB, 1_000, 2, world.now)
    decided = ChooseReplicas(service=WEB, old=5, new=3, metric="lag", amount=1_000, target=10)
    assert world.decided() == [decided]


def test_a_new_leader_adds_no_consumer_of_kafka_before_it_knows_the_partitions() -> None:
    by_kafka = Lag(target=10, kafka="kafka", topic="orders", group="enrich")
    world = World(Autoscale(least=3, most=100, lag=by_kafka, cpu=0.5), replicas=2)
    world.usage = {1: 900, 2: 900}
    world.serve(60, each=0)
    world.workloads.waiting(WEB, None, None, world.now)
    assert world.decided() == []

    world.workloads.waiting(WEB, 1_000, 4, world.now)
    assert [(command.new, command.useful) for command in world.decided()] == [(4, 4)]


def test_the_most_that_is_of_use_counts_also_while_the_amount_is_not_known() -> None:
    world = World(BY_LAG, replicas=5)

    world.workloads.waiting(WEB, None, 4, world.now)

    assert [command.new for command in world.decided()] == [4]


SLEEPS = replace(BY_REQUESTS, least=0)


def test_a_service_that_nobody_asks_for_goes_and_comes_back_for_who_waits() -> None:
    world = World(SLEEPS, replicas=1)
    world.serve(130, each=0, under_way=1)
    assert world.decided() == []

    world.serve(130, each=0)
    assert world.decided() == [ChooseReplicas(service=WEB, old=1, new=0, metric=IDLE)]

    service = world.state.services[WEB]
    asleep = replace(service, spec=replace(service.spec, replicas=0))
    world.state.services[WEB] = asleep
    assert world.decided() == []
    world.waiting = {WEB: world.now}
    assert world.decided() == [ChooseReplicas(service=WEB, old=0, new=1, metric=CALLED)]


def test_a_replica_that_people_wait_for_is_not_idle_however_long_it_takes() -> None:
    world = World(SLEEPS, replicas=1)
    world.waiting = {WEB: world.now}
    world.serve(300, each=0)
    assert world.decided() == []


def test_a_request_that_gave_up_waiting_for_a_slow_start_counts_as_use() -> None:
    world = World(SLEEPS, replicas=1)
    world.serve(100, each=0)
    world.waiting = {WEB: world.now}
    world.serve(4, each=0)
    world.waiting = {}

    world.serve(110, each=0)
    assert world.decided() == []
    world.serve(20, each=0)
    assert world.decided() == [ChooseReplicas(service=WEB, old=1, new=0, metric=IDLE)]


@pytest.mark.parametrize(
    "ports",
    [
        (),
        (Port(target=80), Port(target=53, protocol=Protocol.UDP)),
        (Port(target=80, published=80, mode=PublishMode.HOST),),
    ],
)
def test_the_last_replica_stays_if_no_request_could_start_it_again(ports: tuple[Port, ...]) -> None:
    world = World(SLEEPS, replicas=1, ports=ports)
    world.serve(300, each=0)
    assert world.decided() == []


def test_the_last_replica_stays_while_another_service_joins_its_container() -> None:
    world = World(SLEEPS, replicas=1)
    side = a_service("side")
    container = side.spec.task.container
    joined = replace(container, networking=replace(container.networking, mode="service:web"))
    task = replace(side.spec.task, container=joined)
    indexes.put_service(world.state, replace(side, spec=replace(side.spec, task=task)))
    indexes.tie(world.state, WEB.owner)

    world.serve(300, each=0)

    assert world.decided() == []


def test_the_last_replica_stays_while_an_older_agent_could_not_call_it_back() -> None:
    world = World(SLEEPS, replicas=1)
    older = world.state.nodes[NODES[0]]
    world.state.nodes[NODES[0]] = replace(older, facts=replace(older.facts, can_hold=False))

    world.serve(300, each=0)

    assert world.decided() == []


def test_more_requests_get_replicas_before_their_cpu_is_measured() -> None:
    world = World(BY_CPU)  # a replica reserves 100 thousandths of a core
    world.usage = {1: 45, 2: 45}
    world.serve(30, each=50)
    assert world.decided() == []

    world.serve(4, each=200)

    assert [(each.new, each.metric) for each in world.decided()] == [(7, "cpu")]
