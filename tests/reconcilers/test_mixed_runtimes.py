"""In a cluster with engines, a service that needs its image stays away from nodes without one."""

from dataclasses import replace

import pytest

from controlplane.scheduler.process_nodes import lacks_engine
from controlplane.state.tables import Task
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Mode, Placement, ServiceSpec, UpdateConfig, UpdateOrder
from orb.work import Report
from tests.factories import a_service_spec, joining, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_process_volumes import runs_processes
from tests.scheduler.test_explain import why_pending
from tests.scheduler.test_process_volumes import running, with_command

STOPS_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def on(node: str) -> Placement:
    return Placement(constraints=(f"node.name == {node}",))


def mixed(*specs: ServiceSpec) -> Real:
    cluster = Real(nodes=2)
    runs_processes(cluster, "n2")
    cluster.apply_app(*specs)
    cluster.run(10)
    return cluster


def test_replicas_without_a_command_only_run_on_engines_and_stay_there() -> None:
    cluster = mixed(a_service_spec("web", replicas=2))
    cluster.run(600)
    assert cluster.living() == ["web/1@n1 r1 RUNNING", "web/2@n1 r1 RUNNING"]
    assert len(cluster.state.tasks) == 2


def test_replicas_with_a_command_run_on_both_kinds() -> None:
    cluster = mixed(with_command(a_service_spec("web", replicas=2)))
    assert {task.node for task in cluster.state.tasks.values()} == {"n1", "n2"}


@pytest.mark.parametrize("update", [UpdateConfig(), STOPS_FIRST])
def test_a_global_service_without_a_command_is_released_on_the_engines(update) -> None:
    spec = a_service_spec("logs", mode=Mode.GLOBAL, update=update)
    cluster = mixed(spec)
    newer = replace(spec.task, container=replace(spec.task.container, image="logs:2"))
    cluster.apply_app(replace(spec, task=newer))
    cluster.run(60)
    assert cluster.living() == ["logs/1@n1 r2 RUNNING"]
    assert cluster.release()[:2] == (2, ReleaseStatus.DONE)
    assert {task.node for task in cluster.state.tasks.values()} == {"n1"}


def test_a_global_sidecar_with_a_command_stays_with_the_service_that_it_joins() -> None:
    side = with_command(replace(joining(), mode=Mode.GLOBAL))
    cluster = mixed(a_service_spec(mode=Mode.GLOBAL), side)
    cluster.run(60)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]
    assert cluster.release()[:2] == (1, ReleaseStatus.DONE)


def test_a_global_service_with_a_command_runs_on_both_kinds() -> None:
    cluster = mixed(with_command(a_service_spec(mode=Mode.GLOBAL)))
    assert cluster.living() == ["web/1@n1 r1 RUNNING", "web/2@n2 r1 RUNNING"]


def test_without_any_engine_a_global_service_gets_tasks_that_can_say_why_they_fail() -> None:
    cluster = Real(nodes=1)
    runs_processes(cluster, "n1")
    cluster.apply_app(a_service_spec(mode=Mode.GLOBAL))
    cluster.run(10)
    assert [task.node for task in cluster.state.tasks.values()] == ["n1"]


def refuses_images(cluster: Real) -> None:
    def behaviour(task: Task) -> Report | None:
        node = cluster.state.nodes[task.node]
        return failed(task, "no image") if lacks_engine(node, cluster.state.spec_of(task)) else None

    cluster.behaviour = behaviour


@pytest.mark.parametrize("update", [UpdateConfig(), STOPS_FIRST])
@pytest.mark.parametrize("constraints", [(), ("node.name==n2",)])
def test_a_global_service_that_loses_its_command_is_rolled_back(update, constraints) -> None:
    spec = a_service_spec(mode=Mode.GLOBAL, update=update)
    spec = replace(spec, task=replace(spec.task, placement=Placement(constraints=constraints)))
    cluster = mixed(with_command(spec))
    before = cluster.living()
    refuses_images(cluster)
    cluster.apply_app(spec)
    cluster.run(800, 4_000)
    assert (cluster.living(), cluster.release()[:2]) == (before, (3, ReleaseStatus.DONE))


def test_a_global_service_that_no_engine_suits_fails_and_says_why() -> None:
    spec = a_service_spec(mode=Mode.GLOBAL)
    only_processes = Placement(constraints=("node.name==n2",))
    cluster = Real(nodes=2)
    runs_processes(cluster, "n2")
    refuses_images(cluster)
    cluster.apply_app(replace(spec, task=replace(spec.task, placement=only_processes)))
    cluster.run(60, 2_000)
    why = "web/1 failed 3 times, last on n2: no image"
    assert cluster.release() == (1, ReleaseStatus.FAILED, why)


def test_a_drain_keeps_a_replica_that_stops_first_on_the_last_engine() -> None:
    spec = a_service_spec("web", replicas=1)
    cluster = mixed(replace(spec, update=replace(spec.update, order=UpdateOrder.STOP_FIRST)))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(60)
    assert cluster.living() == ["web/1@n1 r1 RUNNING"]


def test_a_waiting_task_says_why_the_other_node_does_not_take_it() -> None:
    closed = replace(running("docker", "n1"), availability=Availability.DRAINING)
    assert why_pending(a_service_spec(), closed, running("process", "n2")) == (
        "1 of 2 nodes: draining; 1: runs processes, and the service has no command. "
        "To place it: uncordon n1."
    )


@pytest.mark.parametrize(
    "side", [joining(replicas=1), with_command(joining(replicas=1, placement=on("n1")))]
)
def test_a_drain_keeps_a_replica_whose_sidecar_could_not_come_along(side: ServiceSpec) -> None:
    cluster = mixed(with_command(a_service_spec(replicas=1, update=STOPS_FIRST)), side)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(60)
    running_tasks = [task for task in cluster.living() if task.endswith("RUNNING")]
    assert running_tasks == ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def test_a_release_moves_a_replica_and_its_sidecar_to_the_node_of_both_new_versions() -> None:
    cluster = Real(nodes=2)
    for node in ("n1", "n2"):
        web = a_service_spec(replicas=1, update=STOPS_FIRST, placement=on(node))
        cluster.apply_app(web, joining(replicas=1, placement=on(node)))
        cluster.run(60)
    assert cluster.living() == ["side/1@n2 r2 RUNNING", "web/1@n2 r2 RUNNING"]


def test_a_replica_does_not_stop_for_room_that_its_new_sidecar_cannot_use() -> None:
    large = some_resources(memory_mib=40 * 1024)
    others = (a_service_spec("db", replicas=1, needs=large), a_service_spec(replicas=1))
    cluster = mixed(*others)
    cluster.apply_app(*others, joining(replicas=1, needs=large))
    cluster.run(200, step_ms=2000)
    assert [task.replica.name for task in cluster.state.tasks.values() if task.ended] == []


def test_a_waiting_task_names_the_remedies_for_the_only_node_that_meets_its_constraint() -> None:
    spec = a_service_spec(placement=Placement(constraints=("node.name == n2",)))
    assert why_pending(spec, running("docker", "n1"), running("process", "n2")) == (
        "1 of 2 nodes: constraint 'node.name == n2' not met; 1: runs processes, and the service "
        "has no command. To place it: install Docker on n2, or give the service a command."
    )
