"""Releases of services that stop first, while most nodes are silent."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RegisterNode, RemoveNode
from orb.ids import NodeName
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import ServiceSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, a_volume, some_facts
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_spare_replicas import sidecar

STOPS_FIRST = a_service_spec(replicas=3, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
WITH_DATA = a_service_spec(replicas=3, mounts=(a_volume(),))
KINDS = [STOPS_FIRST, WITH_DATA, replace(STOPS_FIRST, replicas=1), replace(WITH_DATA, replicas=1)]


def newer(spec: ServiceSpec) -> ServiceSpec:
    container = replace(spec.task.container, image="app:v2")
    return replace(spec, task=replace(spec.task, container=container))


def running(spec: ServiceSpec) -> Toy:
    cluster = Toy()
    cluster.apply_app(spec)
    cluster.run(10)
    return cluster


def braked(spec: ServiceSpec) -> Toy:
    cluster = running(spec)
    cluster.silent = ["n1", "n2"]
    cluster.run(10)
    return cluster


@pytest.mark.parametrize("spec", KINDS)
def test_no_replica_stops_until_the_nodes_answer(spec: ServiceSpec) -> None:
    cluster = braked(spec)
    before = cluster.living()

    cluster.apply_app(newer(spec))
    cluster.run(60, 5_000)

    assert cluster.living() == before


@pytest.mark.parametrize("spec", KINDS)
def test_the_wait_does_not_use_up_the_deadline(spec: ServiceSpec) -> None:
    cluster = braked(spec)
    cluster.apply_app(newer(spec))
    cluster.run(1_500, 30_000)
    assert cluster.release() == (2, ReleaseStatus.ROLLING, "")

    cluster.silent, cluster.stops_slowly = [], True
    cluster.run(90, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_a_new_version_that_hangs_on_a_node_that_answers_is_rolled_back() -> None:
    cluster = running(WITH_DATA)
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=False) if task.revision == 2 else None
    )
    cluster.apply_app(newer(WITH_DATA))
    cluster.run(5)
    cluster.silent = ["n2", "n3"]

    cluster.run(660, 10_000)

    assert cluster.living() == [f"web/{number}@n{number} r1 RUNNING" for number in (1, 2, 3)]
    cluster.run(900, 30_000)
    cluster.silent = []
    cluster.run(30)
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def hanging(cluster: Toy, spec: ServiceSpec) -> None:
    """Release a version that never becomes ready."""
    cluster.apply_app(spec)
    cluster.run(10)
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=False) if task.revision == 2 else None
    )
    cluster.apply_app(newer(spec))
    cluster.run(5)


@pytest.mark.parametrize(
    ("nodes", "away"), [(1, ["n1"]), (2, ["n1", "n2"]), (3, ["n2", "n3"])], ids=["1", "2", "3"]
)
def test_nodes_that_come_and_go_do_not_keep_a_bad_release(nodes: int, away: list[str]) -> None:
    cluster = Toy(nodes=nodes)
    hanging(cluster, replace(WITH_DATA, replicas=1))

    for name in away * (8 // len(away)):
        cluster.silent = [name]
        cluster.run(5, 1_000)
        cluster.silent = []
        cluster.run(120, 10_000)

    assert cluster.living() == ["web/1@n1 r3 RUNNING"]


def test_nodes_that_join_do_not_delay_the_deadline() -> None:
    cluster = Toy(nodes=1)
    hanging(cluster, replace(WITH_DATA, replicas=1))
    cluster.run(540, 30_000)

    for name in ("n2", "n3"):
        cluster.do(RegisterNode(facts=some_facts(name)))
    cluster.run(90, 10_000)

    assert cluster.living() == ["web/1@n1 r3 RUNNING"]


def waiting_for_long(nodes: int, spec: ServiceSpec) -> Toy:
    """A release that has waited for longer than its deadline: only the last node answers."""
    cluster = Toy(nodes=nodes, stops_slowly=True)
    cluster.apply_app(spec)
    cluster.run(10)
    cluster.silent = [f"n{number}" for number in range(1, nodes)]
    cluster.run(10)
    cluster.apply_app(newer(spec))
    cluster.run(900, 30_000)
    return cluster


def test_the_update_goes_on_if_only_its_own_node_returns() -> None:
    cluster = waiting_for_long(5, replace(WITH_DATA, replicas=1))

    cluster.silent.remove("n1")
    cluster.run(90, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("name", ["n1", "n2"])
def test_the_update_goes_on_if_a_person_gives_up_a_node(name: str) -> None:
    cluster = waiting_for_long(3, replace(STOPS_FIRST, replicas=1))

    cluster.do(RemoveNode(node=NodeName(name)))
    cluster.run(90, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_a_long_wait_does_not_lengthen_the_deadline_afterwards() -> None:
    cluster = waiting_for_long(3, replace(WITH_DATA, replicas=2))
    cluster.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING, ready=False)
        if (task.revision, task.replica.number) == (2, 2)
        else None
    )

    cluster.silent = []
    cluster.run(700, 10_000)

    assert cluster.living() == ["web/1@n1 r3 RUNNING", "web/2@n2 r3 RUNNING"]


def test_the_last_replica_that_answers_stays_when_the_others_are_given_up() -> None:
    cluster = Real(nodes=3)
    cluster.apply_app(WITH_DATA)
    cluster.run(10)
    cluster.silent = ["n1", "n2"]
    cluster.run(10)
    cluster.apply_app(newer(WITH_DATA))
    cluster.run(30, 5_000)

    cluster.do(RegisterNode(facts=some_facts("n4")))
    cluster.run(30, 1_000)

    assert (cluster.is_braked(), cluster.living()[-1]) == (False, "web/3@n3 r1 RUNNING")


@pytest.mark.parametrize("before", [(), (sidecar("side:1"),)])
def test_a_sidecar_waits_for_the_node_of_its_service(before: tuple[ServiceSpec, ...]) -> None:
    cluster, db = Real(nodes=3), replace(WITH_DATA, name="db")
    cluster.apply_app(db, *before)
    cluster.run(10)
    cluster.silent = ["n1", "n2"]
    cluster.run(10)
    cluster.apply_app(db, sidecar("side:2"))
    cluster.run(900, 30_000)

    cluster.silent = []
    cluster.run(90, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_no_second_replica_with_data_stops_while_one_node_is_suspect() -> None:
    cluster = running(WITH_DATA)
    cluster.silent = ["n1"]
    cluster.run(4)
    before = cluster.living()

    cluster.apply_app(newer(WITH_DATA))
    cluster.run(5)

    assert (cluster.is_braked(), cluster.living()) == (False, before)


@pytest.mark.parametrize("replicas", [0, 3])
def test_a_renamed_service_waits_for_its_data_on_silent_nodes(replicas: int) -> None:
    cluster = braked(WITH_DATA)
    cluster.apply_app(replace(WITH_DATA, replicas=replicas))
    cluster.run(5)
    cluster.apply_app(replace(WITH_DATA, name="pg"))
    number = cluster.release()[0]
    cluster.run(900, 30_000)

    cluster.silent = []
    cluster.run(90, 2_000)

    assert cluster.release() == (number, ReleaseStatus.DONE, "")


@pytest.mark.parametrize("away", ["n1", "n2"], ids=["its own", "another"])
@pytest.mark.parametrize("registers", [False, True])
def test_a_node_that_comes_and_goes_under_a_lasting_brake_keeps_no_bad_release(
    away: str, *, registers: bool
) -> None:
    cluster, lost = Toy(nodes=5), ["n3", "n4", "n5"]
    hanging(cluster, replace(WITH_DATA, replicas=1))

    for _ in range(6):
        cluster.silent = [away, *lost]
        cluster.run(5, 1_000)
        cluster.silent = lost
        if registers:
            cluster.do(RegisterNode(facts=cluster.state.nodes[NodeName(away)].facts))
        cluster.run(120, 10_000)

    assert (cluster.is_braked(), cluster.living()) == (True, ["web/1@n1 r3 RUNNING"])


def test_the_update_goes_on_if_its_own_node_returns_with_a_new_agent() -> None:
    cluster = waiting_for_long(5, replace(WITH_DATA, replicas=1))

    cluster.silent.remove("n1")
    cluster.do(RegisterNode(facts=cluster.state.nodes[NodeName("n1")].facts))
    cluster.run(90, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")
