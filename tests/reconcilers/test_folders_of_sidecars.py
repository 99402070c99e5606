"""A sidecar with a bound folder that one node has, beside a service that could run anywhere."""

from dataclasses import replace

import pytest

from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Placement, RestartPolicy, ServiceSpec, UpdateConfig
from tests.factories import a_service_spec, joining
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import WEB, Real, newest
from tests.reconcilers.test_left_folders import down
from tests.reconcilers.test_shared_folders import DATA, STOP_FIRST, without_paths
from tests.reconcilers.test_sibling_folders import a_database, with_empty_folders
from tests.reconcilers.test_taken_room import sized

TOGETHER = ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def a_sidecar(policy: RestartPolicy | None = None) -> ServiceSpec:
    side = joining("side", "web", replicas=1)
    task = replace(side.task, container=replace(side.task.container, mounts=(DATA,)))
    return replace(side, task=task, restart=policy or RestartPolicy())


def a_cluster(*services: ServiceSpec) -> Real:
    cluster = Real(nodes=3)
    without_paths(cluster)
    cluster.apply_app(*services)
    cluster.run(60, step_ms=2000)
    assert cluster.living() == TOGETHER
    return cluster


@pytest.mark.parametrize("update", [UpdateConfig(), STOP_FIRST])
@pytest.mark.parametrize("policy", [RestartPolicy(), RestartPolicy(attempts_max=1)])
def test_both_return_after_a_reboot(policy: RestartPolicy, update: UpdateConfig) -> None:
    cluster = a_cluster(replace(WEB, update=update), a_sidecar(policy))
    cluster.silent.append("n1")
    cluster.run(200, step_ms=2000)
    assert cluster.living() == ["web/1@n2 r1 RUNNING"]
    cluster.silent.clear()
    cluster.run(80, step_ms=2000)
    cluster.log.clear()
    cluster.run(200, step_ms=2000)
    assert (cluster.living(), cluster.log) == (TOGETHER, [])


def test_both_return_after_a_drain() -> None:
    cluster = a_cluster(WEB, a_sidecar())
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(100, step_ms=2000)
    cluster.silent.append("n1")
    cluster.run(100, step_ms=2000)
    cluster.silent.clear()
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(80, step_ms=2000)
    assert cluster.living() == TOGETHER


def test_an_update_of_the_service_stays_with_the_folder() -> None:
    cluster = a_cluster(WEB, a_sidecar())
    cluster.apply_app(a_service_spec("web", replicas=1, image="web:new"), a_sidecar())
    cluster.run(100, step_ms=2000)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r2 RUNNING"]
    assert cluster.release()[1] is ReleaseStatus.DONE


def test_a_service_that_must_not_run_there_is_left_alone() -> None:
    cluster = a_cluster(WEB, a_sidecar())
    cluster.silent.append("n1")
    cluster.run(60, step_ms=2000)
    task = replace(WEB.task, placement=Placement(constraints=("node.hostname!=n1",)))
    cluster.apply_app(replace(WEB, task=task), a_sidecar())
    cluster.run(60, step_ms=2000)
    before = [task.id for task in cluster.state.tasks.values() if task.replica.service == "web"]
    cluster.silent.clear()
    cluster.run(100, step_ms=2000)
    after = [task.id for task in cluster.state.tasks.values() if task.replica.service == "web"]
    assert after == before


@pytest.mark.parametrize("how", [Availability.CORDONED, Availability.DRAINING])
def test_a_service_that_stops_first_returns_after_a_release_elsewhere(how: Availability) -> None:
    cluster = a_cluster(replace(WEB, update=STOP_FIRST), a_sidecar())
    cluster.set_availability("n1", how)
    cluster.run(40, step_ms=2000)
    cluster.apply_app(a_service_spec(replicas=1, image="web:new", update=STOP_FIRST), a_sidecar())
    cluster.run(100, step_ms=2000)
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(160, step_ms=2000)
    assert cluster.living() == ["side/1@n1 r1 RUNNING", "web/1@n1 r2 RUNNING"]


def test_it_stops_only_once_for_a_node_where_its_new_version_fails() -> None:
    cluster = a_cluster(replace(WEB, update=STOP_FIRST), a_sidecar())
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(40, step_ms=2000)
    cluster.apply_app(a_service_spec(replicas=1, image="web:new", update=STOP_FIRST), a_sidecar())
    cluster.run(100, step_ms=2000)
    looks = cluster.behaviour
    cluster.behaviour = lambda task: failed(task) if task.node == "n1" else looks(task)
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(300, step_ms=2000)
    before = newest(cluster, "web/1")
    cluster.run(900, step_ms=10_000)
    assert (newest(cluster, "web/1"), before.ready) == (before, True)


def test_a_service_leaves_an_empty_folder_for_its_own_beside_its_database() -> None:
    web = a_service_spec(replicas=1, mounts=(DATA,), update=STOP_FIRST)
    cluster, writers = with_empty_folders(3, web, a_database(1))
    before = cluster.living()
    cluster.silent.append("n1")
    cluster.run(200, step_ms=2000)
    cluster.silent.clear()
    cluster.run(160, step_ms=2000)
    assert (cluster.living(), writers) == (before, {"n1": {1}})


@pytest.mark.parametrize("update", [UpdateConfig(), STOP_FIRST])
def test_a_release_stays_with_the_database_although_another_node_is_fuller(
    update: UpdateConfig,
) -> None:
    """No other node has lacked its folder yet."""
    cluster, _ = with_empty_folders(3, replace(WEB, update=update), a_database(1))
    load = sized("load", 40, on="n2")
    cluster.apply_app(replace(WEB, update=update), a_database(1), load)
    cluster.run(20, step_ms=2000)
    web = a_service_spec(replicas=1, image="web:new", update=update)
    cluster.apply_app(web, a_database(1), load)
    cluster.run(100, step_ms=2000)
    tasks = cluster.state.tasks.values()
    assert {task.node for task in tasks if task.replica.service != "load"} == {"n1"}


def test_a_service_does_not_leave_its_only_copy_for_its_database() -> None:
    cluster, _ = with_empty_folders(3, replace(WEB, update=STOP_FIRST), a_database(1))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(40, step_ms=2000)
    cluster.apply_app(a_service_spec(replicas=1, mounts=(DATA,), update=STOP_FIRST), a_database(1))
    cluster.run(100, step_ms=2000)
    before = newest(cluster, "web/1")
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(160, step_ms=2000)
    assert (newest(cluster, "web/1"), before.ready) == (before, True)


def test_after_down_a_service_returns_to_its_database_once_that_node_is_open() -> None:
    cluster, writers = with_empty_folders(3, WEB, a_database(1))
    before = cluster.living()
    down(cluster)
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.apply_app(WEB, a_database(1))
    cluster.run(60, step_ms=2000)
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(160, step_ms=2000)
    assert (cluster.living(), writers) == (before, {"n1": {1}})


def test_scaling_up_returns_to_the_database_although_another_node_is_fuller() -> None:
    cluster, writers = with_empty_folders(3, replace(WEB, replicas=2), a_database(2))
    load = sized("load", 40, on="n3")
    for count in (1, 2):
        cluster.apply_app(replace(WEB, replicas=count), a_database(count), load)
        cluster.run(60, step_ms=2000)
    assert (cluster.where("db/2"), writers) == (["n2"], {"n1": {1}, "n2": {2}})
