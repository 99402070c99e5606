"""A service gets its volumes by `volumes_from` from one that has completed."""

from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.reconcilers.drain import why_it_is_kept
from controlplane.state.commands import ApplyApp, RestartServices
from controlplane.state.release_tasks import with_other_volumes
from controlplane.state.tables import Task
from orb.lifecycle import Availability, TaskState
from orb.spec import Dependency, Placement, RestartCondition, ServiceSpec, UpdateOrder
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_task_spec, a_volume
from tests.manifest.loading import loaded
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real, newest

APART = Placement(max_replicas_per_node=1)


def completes(task: Task) -> Report | None:
    done = Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id=f"c{task.id}")
    return done if task.replica.service == "data" else None


def data(volume: str, node: str) -> ServiceSpec:
    placement = Placement(constraints=(f"node.hostname=={node}",))
    task = a_task_spec(mounts=(a_volume(volume),), placement=placement)
    spec = a_service_spec("data", replicas=1, task=task)
    return replace(spec, restart=replace(spec.restart, condition=RestartCondition.NONE))


def db(image: str) -> ServiceSpec:
    task = a_task_spec(image=image)
    task = replace(task, container=replace(task.container, volumes_from=("data",)))
    spec = a_service_spec("db", replicas=1, task=task)
    return replace(spec, depends_on=(Dependency(service="data"),))


def with_another_volume(image: str) -> Real:
    cluster = Real(behaviour=completes)
    for services in ((data("x", "n1"), db("db:1")), (data("y", "n2"), db(image))):
        cluster.apply_app(*services)
        cluster.run(40, step_ms=1_000)
    return cluster


def test_it_waits_for_the_node_with_its_data_and_does_not_return_to_a_former_volume() -> None:
    cluster = with_another_volume("db:2")
    assert cluster.living() == ["db/1@n2 r2 RUNNING"]
    cluster.silent.append("n2")
    cluster.run(30, step_ms=1_000)
    assert cluster.where("db/1") == ["-"]
    cluster.silent.clear()
    cluster.run(30, step_ms=1_000)
    assert cluster.living() == ["db/1@n2 r2 RUNNING"]


def test_one_that_still_has_the_former_volume_may_start_with_it_again() -> None:
    cluster = with_another_volume("db:1")
    old = newest(cluster, "db/1")
    cluster.silent.append("n2")
    cluster.run(20, step_ms=1_000)
    cluster.behaviour = lambda task: failed(task) if task.id == old.id else completes(task)
    cluster.run(20, step_ms=1_000)
    assert cluster.living() == ["db/1@n1 r1 RUNNING"]
    assert newest(cluster, "db/1").beside == old.beside


def shop(folder: Path, volumes: str, node: str = "n1") -> ApplyApp:
    text = f"""
name: shop
services:
  data:
    image: db:1
    command: "true"
    volumes: [{volumes}]
    deploy: {{placement: {{constraints: ["node.hostname=={node}"]}}}}
  db:
    image: db:1
    restart: always
    volumes_from: [data]
    deploy: {{update_config: {{order: stop-first, failure_action: pause}}}}
volumes: {{x: , y: }}
"""
    return ApplyApp(environment="default", spec=loaded(folder, text).app)


def test_a_paused_release_returns_it_to_the_volumes_of_its_old_version(tmp_path: Path) -> None:
    cluster = Real(behaviour=lambda t: completes(t) or (failed(t) if t.revision == 2 else None))
    for volumes, node in (("x:/d", "n1"), ("/cache", "n2")):
        cluster.do(shop(tmp_path, volumes, node))
        cluster.run(60, step_ms=1_000)
    assert cluster.living() == ["db/1@n1 r1 RUNNING"]


@pytest.mark.parametrize(
    ("before", "after", "revision"),
    [("x:/d", "y:/d", 2), ("/d", "/e", 2), ("/d", "/d, /e", 2), ("/d, /e", "/e, /d", 1)],
)
def test_it_gets_a_new_task_with_other_volumes(
    tmp_path: Path, before: str, after: str, revision: int
) -> None:
    cluster = Real(behaviour=completes)
    for volumes in (before, after):
        cluster.do(shop(tmp_path, volumes))
        cluster.run(40, step_ms=1_000)
    joined = [cluster.state.tasks[each].revision for each in newest(cluster, "db/1").beside]
    assert (cluster.living(), joined) == ([f"db/1@n1 r{revision} RUNNING"], [revision])


def test_earlier_rules_leave_its_task(tmp_path: Path) -> None:
    before, after = (shop(tmp_path, volumes).spec for volumes in ("/d", "/e"))
    assert [with_other_volumes(before, after, rules) for rules in (2, 3)] == [(), ("db",)]


@pytest.mark.parametrize("order", [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST])
def test_a_drain_leaves_it_running_until_its_container_has_run_elsewhere(order) -> None:
    cluster, server = Real(behaviour=completes), db("db:1")
    step = replace(data("x", "n1"), task=a_task_spec())
    cluster.apply_app(step, replace(server, update=replace(server.update, order=order)))
    cluster.run(40, step_ms=1_000)
    old = newest(cluster, "db/1")
    cluster.set_availability(old.node, Availability.DRAINING)
    cluster.run(60, step_ms=1_000)
    assert cluster.living() == [f"db/1@{old.node} r1 RUNNING"]
    assert why_it_is_kept(replace(a_look(cluster.state), now=cluster.now).survey, old) == (
        "it has the volumes of data/1, which has ended there"
    )
    cluster.do(RestartServices(app=old.replica.owner.owner, services=("data",)))
    cluster.run(60, step_ms=1_000)
    new = newest(cluster, "data/1").node
    assert (cluster.living(), new != old.node) == ([f"db/1@{new} r1 RUNNING"], True)


@pytest.mark.parametrize("is_drained", [True, False])
def test_an_update_does_not_stop_it_for_a_node_without_its_container(*, is_drained: bool) -> None:
    cluster, step = Real(behaviour=completes), replace(data("x", "n1"), task=a_task_spec())
    first = replace(db("db:1").update, order=UpdateOrder.STOP_FIRST)
    cluster.apply_app(step, replace(db("db:1"), update=first))
    cluster.run(40, step_ms=1_000)
    node, new = newest(cluster, "db/1").node, replace(db("db:2"), update=first)
    if is_drained:
        cluster.set_availability(node, Availability.DRAINING)
    else:
        elsewhere = Placement(constraints=(f"node.hostname!={node}",))
        new = replace(new, task=replace(new.task, placement=elsewhere))
    cluster.apply_app(step, new)
    cluster.run(60, step_ms=1_000)
    assert cluster.living() == [f"db/1@{node} r1 RUNNING"]


def test_the_service_whose_network_it_joins_moves_only_once_it_needs_the_container_no_more():
    cluster, step = Real(behaviour=completes), replace(data("x", "n1"), task=a_task_spec())
    server, vpn = db("db:1"), a_service_spec("vpn", replicas=1)
    joins = replace(server.task.container.networking, mode="service:vpn")
    container = replace(server.task.container, networking=joins)
    vpn = replace(vpn, update=replace(vpn.update, order=UpdateOrder.STOP_FIRST))
    cluster.apply_app(step, replace(server, task=replace(server.task, container=container)), vpn)
    cluster.run(40, step_ms=1_000)
    node = newest(cluster, "db/1").node
    cluster.set_availability(node, Availability.DRAINING)
    cluster.run(60, step_ms=1_000)
    assert cluster.living() == [f"{name}/1@{node} r1 RUNNING" for name in ("db", "vpn")]
    container = replace(container, volumes_from=())
    alone = replace(server, task=replace(server.task, container=container), depends_on=())
    cluster.apply_app(alone, vpn)
    cluster.run(90, step_ms=1_000)
    new = newest(cluster, "vpn/1").node
    moved = [f"db/1@{new} r2 RUNNING", f"vpn/1@{new} r1 RUNNING"]
    assert (cluster.living(), new != node) == (moved, True)


def test_a_replica_that_has_lost_its_container_holds_up_no_update() -> None:
    cluster = Real(nodes=2, behaviour=completes)
    step = replace(data("x", "n1"), task=a_task_spec(placement=APART), replicas=2)
    first = replace(db("db:1").update, order=UpdateOrder.STOP_FIRST)
    old, new = (replace(db(image), update=first, replicas=2) for image in ("db:1", "db:2"))
    cluster.apply_app(step, old)
    cluster.run(40, step_ms=1_000)
    cluster.silent.append(newest(cluster, "db/2").node)
    cluster.run(90, step_ms=1_000)
    cluster.apply_app(step, new)
    cluster.run(120, step_ms=1_000)
    assert newest(cluster, "db/1").revision == 2
