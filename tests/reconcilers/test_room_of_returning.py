"""A replica that is down gets its room back, although a release wants more than there is."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RegisterNode, SetLabels
from orb.ids import NodeName
from orb.lifecycle import Availability
from orb.spec import Mode, Placement, ServiceSpec, UpdateConfig, UpdateOrder
from tests.factories import a_service_spec, an_app_spec, joining, some_facts, some_resources
from tests.reconcilers.test_joiners import Real, breaks
from tests.reconcilers.test_room_of_data import with_own_data
from tests.reconcilers.test_room_of_newcomers import crash, with_data

STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def plain(name: str, cpus: int, mode: Mode = Mode.REPLICATED) -> ServiceSpec:
    return a_service_spec(name, replicas=1, needs=some_resources(cpus=cpus), mode=mode)


def only(constraint: str, spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, task=replace(spec.task, placement=Placement(constraints=(constraint,))))


def after_releases(*releases: list[ServiceSpec], nodes: int = 1, slow: bool = False) -> Real:
    """Nodes of 64 CPUs."""
    cluster = Real(nodes=nodes, stops_slowly=slow)
    for services in releases:
        cluster.apply_app(*services)
        cluster.run(10)
    return cluster


def restart_node(cluster: Real) -> None:
    """`n1` is away until its tasks are lost."""
    cluster.silent = ["n1"]
    cluster.run(30, 1_000)
    assert [t for t in cluster.state.tasks.values() if t.node == "n1" and not t.ended] == []
    cluster.silent = []
    cluster.run(20, 1_000)


# 1


def test_one_that_stops_first_comes_before_a_new_service_that_has_only_that_node() -> None:
    def proxy(cpus: int) -> ServiceSpec:
        return replace(plain("proxy", cpus), update=STOP_FIRST)

    cluster = after_releases(
        [with_data("db", 20), proxy(5)], [with_data("db", 30), proxy(30), with_data("backup", 20)]
    )
    assert cluster.living() == [
        "backup/1@None r2 NEW",
        "db/1@n1 r2 RUNNING",
        "proxy/1@n1 r2 RUNNING",
    ]


# 2


def test_a_database_that_crashed_gets_no_version_that_fits_nowhere() -> None:
    def side(cpus: int) -> ServiceSpec:
        return joining("side", "db", replicas=1, needs=some_resources(cpus=cpus))

    old, new = [with_own_data("db", 5), side(30)], [with_own_data("db", 70), side(31)]
    cluster = after_releases(old, new, slow=True)
    crash(cluster, "db/1")
    assert cluster.living() == ["db/1@n1 r1 RUNNING", "side/1@n1 r2 RUNNING"]


@pytest.mark.parametrize("cpus", [40, 70])
def test_nor_does_one_whose_node_is_away(cpus: int) -> None:
    releases = ([with_own_data("a", each), with_own_data("b", 30)] for each in (20, cpus))
    cluster = after_releases(*releases, nodes=2)
    restart_node(cluster)
    assert cluster.living() == ["a/1@n1 r1 RUNNING", "b/1@n1 r1 RUNNING"]


# 3


def test_a_new_member_of_a_unit_leaves_the_room_to_others_that_return_with_the_node() -> None:
    old = [with_data("a", 10), with_own_data("b", 30)]
    cluster = after_releases(old, [*old, with_data("backup", 45)], nodes=2)
    restart_node(cluster)
    assert cluster.living() == ["a/1@n1 r1 RUNNING", "b/1@n1 r1 RUNNING", "backup/1@None r2 NEW"]


@pytest.mark.parametrize("count", [1, 2, 3])
def test_so_it_does_while_a_database_of_another_node_stays_down(count: int) -> None:
    cluster = Real(nodes=3)
    blog = an_app_spec(only("node.name==n2", with_data("archive", 1)), name="blog")
    cluster.do(ApplyApp(environment="default", spec=blog))
    old = [with_data("a", 10), *(with_own_data(f"b{n}", 30 // count) for n in range(count))]
    old = [only("node.name==n1", each) for each in old]
    for services in (old, [*old, with_data("backup", 45)]):
        cluster.apply_app(*services)
        cluster.run(10)
    for silent in (["n2"], ["n1", "n2"], ["n2"]):
        cluster.silent = silent
        cluster.run(30, 1_000)
    assert [cluster.where(f"{each.name}/1") for each in old] == [["n1"]] * len(old)


# 4


def test_a_global_service_that_crashed_keeps_its_room_while_its_update_waits() -> None:
    def logs(cpus: int) -> ServiceSpec:
        return replace(plain("logs", cpus, Mode.GLOBAL), update=STOP_FIRST)

    cluster = after_releases([logs(30)], [logs(70), plain("web", 40)])
    crash(cluster, "logs/1")
    assert cluster.living() == ["logs/1@n1 r1 RUNNING", "web/1@None r2 NEW"]


def test_it_keeps_no_room_on_a_node_that_no_longer_suits_it() -> None:
    logs = only("node.labels.logs==yes", replace(with_own_data("logs", 40), mode=Mode.GLOBAL))
    cluster = Real(nodes=1)
    cluster.do(SetLabels(node=NodeName("n1"), labels={"logs": "yes"}))
    cluster.apply_app(logs)
    cluster.run(10)
    cluster.behaviour = breaks(next(iter(cluster.state.tasks)))
    cluster.settle()
    cluster.do(SetLabels(node=NodeName("n1"), remove=("logs",)))
    cluster.apply_app(logs, plain("web", 40))
    cluster.run(20)
    assert cluster.where("web/1") == ["n1"]


# 5


def test_a_stand_in_that_found_no_node_does_not_lose_the_one_that_returns() -> None:
    old = [plain("api", 45), with_own_data("db", 45)]
    cluster = after_releases(old[:1], old, [*old, plain("web", 40)], nodes=2)
    restart_node(cluster)
    assert cluster.living() == ["api/1@n1 r1 RUNNING", "db/1@n2 r2 RUNNING", "web/1@None r3 NEW"]


def test_one_that_stops_first_stays_if_no_node_has_room_for_it_and_its_sidecar() -> None:
    side = joining("side", "api", replicas=1, needs=some_resources(cpus=30))
    releases = ([replace(plain("api", cpus), update=STOP_FIRST), side] for cpus in (1, 45))
    cluster = after_releases(*releases, nodes=2)
    assert cluster.living() == ["api/1@n1 r1 RUNNING", "side/1@n1 r1 RUNNING"]


def test_a_drain_stops_neither_of_them_then() -> None:
    side = joining("side", "api", replicas=1, needs=some_resources(cpus=30))
    both = [replace(plain("api", 20), update=STOP_FIRST), side]
    cluster = after_releases(both, [*both, plain("web", 30)], nodes=2)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(20)
    assert cluster.living() == [
        "api/1@n1 r1 RUNNING",
        "side/1@None r1 NEW",
        "side/1@n1 r1 RUNNING",
        "web/1@n2 r2 RUNNING",
    ]


@pytest.mark.parametrize(
    ("others", "waiting"),
    [
        ([with_own_data("db", 1), plain("web", 40)], ["web/1@None r2 NEW"]),
        ([with_own_data("db", 40)], []),
    ],
    ids=["a new service waits", "a database wants to grow"],
)
def test_one_that_crashed_returns_while_its_new_version_waits_for_room(
    others: list[ServiceSpec], waiting: list[str]
) -> None:
    old = [plain("api", 30), with_own_data("db", 1)]
    cluster = after_releases(old, [plain("api", 70), *others])
    first = next(task for task in cluster.state.tasks.values() if task.replica.service == "api")

    cluster.behaviour = breaks(first.id)
    cluster.run(20)

    assert cluster.state.tasks[first.id].ended
    running = ["api/1@n1 r1 RUNNING", "db/1@n1 r1 RUNNING"]
    assert cluster.living() == ["api/1@None r2 NEW", *running, *waiting]


@pytest.mark.parametrize("other", ["backup", "worker"], ids=["before it", "after it"])
def test_a_database_returns_although_one_that_shares_its_volume_finds_no_room(other: str) -> None:
    cluster = Real(nodes=2)
    cluster.apply_app(with_data("db", 10), with_data(other, 30))
    cluster.run(10)
    cluster.silent = ["n1"]
    cluster.run(30, 1_000)
    cluster.do(RegisterNode(facts=some_facts("n1", cpus=20, memory_gib=64)))
    cluster.silent = []
    cluster.run(20, 1_000)
    assert (cluster.where("db/1"), cluster.where(f"{other}/1")) == (["n1"], ["-"])
