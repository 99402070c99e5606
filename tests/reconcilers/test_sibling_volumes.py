"""A new replica does not take the volume of another one that does not run."""

from dataclasses import replace

import pytest

from controlplane.reconcilers import decide
from controlplane.scheduler import schedule
from controlplane.state.commands import DeleteApp, RegisterNode, RemoveNode
from controlplane.state.homes import tracked_volumes
from controlplane.state.tables import Task
from controlplane.state.view import View
from orb.ids import NodeName
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Dependency, Mode, Placement, Port, PublishMode, RestartCondition, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume, some_facts
from tests.reconcilers.settling import failed, scaled
from tests.reconcilers.test_cost_of_renames import calls as calls_of
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_spare_replicas import sidecar

DB = a_service_spec("db", replicas=3, mounts=(a_volume(),))
BACKUP = a_service_spec("backup", replicas=3, mounts=(a_volume(),))
PORT = Port(target=80, published=80, mode=PublishMode.HOST)
WITH_PORT = replace(DB, task=replace(DB.task, ports=(PORT,)))
WITH_SIDECAR = (a_service_spec("db", replicas=3), sidecar("side:1", a_volume()))


def limited(most: int, service: ServiceSpec = DB) -> ServiceSpec:
    placement = Placement(max_replicas_per_node=most)
    return replace(service, task=replace(service.task, placement=placement))


class Cluster(Real):
    """Its nodes report their volumes."""

    def _step(self, task: Task) -> Report | None:
        assert task.node is not None
        facts = self.state.nodes[task.node].facts
        names = {*facts.volumes, *tracked_volumes(task.replica.owner, self.state.spec_of(task))}
        if names != {*facts.volumes}:
            self.do(RegisterNode(facts=replace(facts, volumes=tuple(sorted(names)))))
        return super()._step(task)

    def scale(self, services: tuple[ServiceSpec, ...], *steps: int) -> None:
        for replicas in steps:
            self.apply_app(*(scaled(one, replicas) for one in services))
            self.run(40, 2_000)

    def lose(self, node: str) -> None:
        self.silent.append(node)
        self.run(20, 2_000)
        self.do(RemoveNode(node=NodeName(node)))

    def add(self, node: str) -> None:
        self.do(RegisterNode(facts=some_facts(node, cpus=64, memory_gib=64)))
        self.run(10, 2_000)

    def places(self, count: int = 3) -> list[str]:
        return [node for number in range(1, count + 1) for node in self.where(f"db/{number}")]


def without_n2(*services: ServiceSpec, nodes: int) -> Cluster:
    cluster = Cluster(nodes=nodes)
    cluster.scale(services, 3)
    assert cluster.places() == ["n1", "n2", "n3"]
    cluster.lose("n2")
    cluster.scale(services, 1)
    return cluster


@pytest.mark.parametrize(
    "services", [(DB,), (limited(1),), (limited(2),), (DB, BACKUP), WITH_SIDECAR]
)
def test_it_takes_a_free_node(services: tuple[ServiceSpec, ...]) -> None:
    cluster = without_n2(*services, nodes=4)
    cluster.scale(services, 2, 3)
    assert cluster.places() == ["n1", "n4", "n3"]


@pytest.mark.parametrize("steps", [(2, 3), (3,)])
@pytest.mark.parametrize("services", [(DB,), (limited(1),), (DB, BACKUP), WITH_SIDECAR])
def test_it_waits_for_one(services: tuple[ServiceSpec, ...], steps: tuple[int, ...]) -> None:
    cluster = without_n2(*services, nodes=3)
    cluster.scale(services, *steps)
    assert cluster.places() == ["n1", "-", "n3"]
    cluster.add("n4")
    assert cluster.places() == ["n1", "n4", "n3"]


def test_it_says_why_and_a_higher_limit_lets_it_share() -> None:
    cluster = without_n2(DB, nodes=3)
    cluster.scale((DB,), 3)
    (why,) = schedule(cluster.state, cluster.now).pending.values()
    assert why == (
        "2 of 2 nodes: its volume there has the data of another replica. To place it: add a node "
        "that suits it, or set `max_replicas_per_node: 2` if both may write to it."
    )
    cluster.scale((limited(2),), 3, 3)
    assert cluster.places() == ["n1", "n1", "n3"]


def test_several_do_not_share_the_only_free_node() -> None:
    cluster = Cluster(nodes=5)
    cluster.scale((DB,), 4)
    for node in ("n2", "n3", "n4"):
        cluster.lose(node)
    cluster.scale((DB,), 1, 4)
    assert cluster.places(4) == ["n1", "n5", "-", "-"]


def test_nor_after_the_app_was_deleted() -> None:
    cluster = without_n2(DB, nodes=4)
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(20, 2_000)
    cluster.scale((DB,), 3)
    assert cluster.places() == ["n1", "n4", "n3"]


def test_an_added_replica_leaves_the_node_of_one_that_is_between_two_tasks() -> None:
    cluster = Cluster(nodes=3)
    cluster.scale((DB,), 2)
    cluster.behaviour = lambda task: failed(task) if task.replica.number == 2 else None
    cluster.run(10)
    assert cluster.places() == ["n1"]
    cluster.scale((DB,), 3)
    assert cluster.where("db/3") == ["n3"]


def test_replicas_that_outnumber_the_nodes_share_them_evenly() -> None:
    cluster = Cluster(nodes=3)
    cluster.scale((DB,), 2, 1, 9)
    assert sorted(cluster.places(9)) == ["n1"] * 3 + ["n2"] * 3 + ["n3"] * 3


def test_replicas_that_have_shared_their_nodes_do_not_wait() -> None:
    cluster = Cluster(nodes=2)
    cluster.scale((DB,), 3)
    cluster.lose("n2")
    cluster.scale((DB,), 1, 3)
    assert cluster.places() == ["n1"] * 3


def completes(task: Task) -> Report | None:
    is_running = task.state is TaskState.RUNNING
    return Report(task=task.id, state=TaskState.STOPPED, exit_code=0) if is_running else None


@pytest.mark.parametrize("service", [limited(1), WITH_PORT])
@pytest.mark.parametrize("mode", [Mode.REPLICATED_JOB, Mode.REPLICATED])
def test_work_that_ends_takes_turns_on_a_node(service: ServiceSpec, mode: Mode) -> None:
    once = replace(service, restart=replace(service.restart, condition=RestartCondition.NONE))
    cluster = Cluster(nodes=2, behaviour=completes)
    cluster.scale((replace(once, mode=mode),), 5)
    assert (cluster.living(), cluster.release()) == ([], (1, ReleaseStatus.DONE, ""))


def test_further_replicas_do_not_wait_with_it() -> None:
    cluster = without_n2(DB, nodes=3)
    cluster.scale((DB,), 6)
    assert sorted(cluster.places(6)) == ["n1"] * 3 + ["n3"] * 3


def test_an_unused_copy_comes_before_that_of_a_running_replica() -> None:
    cluster = Cluster(nodes=3)
    cluster.scale((replace(DB, mode=Mode.GLOBAL),), 1)
    cluster.lose("n2")
    cluster.run(4)
    cluster.scale((DB,), 2)
    assert cluster.places() == ["n1", "n3"]


@pytest.mark.parametrize("services", [(limited(1),), (WITH_PORT,), (WITH_PORT, BACKUP)])
@pytest.mark.parametrize("places", [["n2"], ["n3", "n2"]])
def test_it_goes_on_with_a_copy_of_its_global_service(
    services: tuple[ServiceSpec, ...], places: list[str]
) -> None:
    cluster = Cluster(nodes=3)
    cluster.scale((replace(services[0], mode=Mode.GLOBAL),), 1)
    cluster.lose("n1")
    cluster.run(4)
    cluster.scale(services, len(places))
    assert (cluster.places(), cluster.release()) == (places, (2, ReleaseStatus.DONE, ""))


def test_it_also_waits_for_a_sidecar_that_has_no_task_yet() -> None:
    db, side = WITH_SIDECAR
    services = (db, replace(side, depends_on=(Dependency(service="db"),)))
    cluster = without_n2(*services, nodes=3)
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(20, 2_000)
    cluster.scale(services, 3)
    assert cluster.places() == ["n1", "-", "n3"]


@pytest.mark.parametrize("services", [(limited(1),), (WITH_PORT,), (DB, BACKUP), WITH_SIDECAR])
def test_the_remedy_works_without_a_further_node(services: tuple[ServiceSpec, ...]) -> None:
    cluster = without_n2(*services, nodes=3)
    cluster.scale(services, 2)
    (why,) = {*schedule(cluster.state, cluster.now).pending.values()}
    assert why.partition("To place it: ")[2] == (
        "add a node that suits it, or set `max_replicas_per_node: 2` if both may write to it."
    )
    cluster.scale((limited(2, services[0]), *services[1:]), 2)
    assert cluster.places() == ["n1", "n3"]


@pytest.mark.parametrize(
    ("service", "remedy"), [(limited(1), "add a node that suits it."), (WITH_PORT, "add a node.")]
)
def test_with_a_replica_on_each_node_only_another_helps(service: ServiceSpec, remedy: str) -> None:
    cluster = Cluster(nodes=2)
    cluster.scale((service,), 3)
    (why,) = schedule(cluster.state, cluster.now).pending.values()
    assert why.partition("To place it: ")[2] == remedy


def test_replicas_with_a_host_port_are_placed_at_once() -> None:
    def calls(service: ServiceSpec) -> int:
        cluster = Cluster(nodes=100)
        cluster.scale((service,), 1)
        cluster.apply_app(scaled(service, 100))
        view = View(state=cluster.state, heard=cluster.heard, leading_since=cluster.leading_since)
        for _ in range(3):
            cluster.apply_all(decide(view, cluster.now))
        assert len(cluster.state.unplaced) == 99
        return calls_of(lambda: schedule(cluster.state, cluster.now))

    assert calls(WITH_PORT) < 1.2 * calls(limited(1))
