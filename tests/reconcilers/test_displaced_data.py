"""A higher priority spares the data of its own app, and displaces that of others last."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RegisterNode
from orb.lifecycle import ReleaseStatus
from orb.spec import Mode, Priority, ServiceSpec
from tests.factories import an_app_spec, joining, some_facts, some_resources
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_room_of_data import with_own_data
from tests.reconcilers.test_room_of_returning import only, restart_node
from tests.reconcilers.test_taken_room import STEP_MS, STOP_FIRST, causes, running, sized

DB = with_own_data("db", 30)
API = sized("api", 40, priority=Priority.HIGH)
API_WAITS = ["api/1@None r2 NEW", "db/1@n1 r1 RUNNING"]


def apply_blog(cluster: Real, *services: ServiceSpec) -> None:
    cluster.do(ApplyApp(environment="default", spec=an_app_spec(*services, name="blog")))
    cluster.run(10, STEP_MS)


def test_a_new_service_does_not_displace_the_database_of_its_app() -> None:
    cluster = running(DB, nodes=1)
    first = newest(cluster, "db/1")
    cluster.apply_app(DB, API)
    cluster.run(10, STEP_MS)
    assert cluster.living() == API_WAITS

    cluster.run(700, 10 * STEP_MS)

    assert newest(cluster, "db/1") == first
    assert causes(cluster) == ["no node takes api/1: no progress within the deadline"]


def test_it_displaces_others_instead() -> None:
    db, web = only("node.name==n1", DB), sized("web", 15, replicas=3, on="n2")
    cluster = running(db, web, nodes=2)
    cluster.apply_app(db, web, API)
    cluster.run(10, STEP_MS)
    assert (cluster.where("api/1"), cluster.where("db/1")) == (["n2"], ["n1"])


def test_nor_does_it_displace_the_container_that_the_database_joins() -> None:
    db = joining("db", "vpn", replicas=1)
    container = replace(db.task.container, mounts=DB.task.container.mounts)
    old = [sized("vpn", 30), replace(db, task=replace(db.task, container=container))]
    cluster = running(*old, nodes=1)
    cluster.apply_app(*old, API)
    cluster.run(10, STEP_MS)
    assert cluster.living() == [*API_WAITS, "vpn/1@n1 r1 RUNNING"]


@pytest.mark.parametrize("fault", ["crash", "reboot"])
def test_nor_does_it_take_the_room_while_the_database_is_down(fault: str) -> None:
    cluster = running(DB, sized("other", 60, on="n2", priority=Priority.HIGH), nodes=2)
    cluster.apply_app(DB, sized("other", 60, on="n2", priority=Priority.HIGH), API)
    cluster.run(4, STEP_MS)
    if fault == "crash":
        cluster.behaviour = breaks(newest(cluster, "db/1").id)
        cluster.run(10)
    else:
        restart_node(cluster)
    assert cluster.living() == [*API_WAITS, "other/1@n2 r1 RUNNING"]


def test_nor_does_a_new_sidecar_keep_that_room_for_itself() -> None:
    web = sized("web", 1, priority=Priority.HIGH)
    cluster = running(DB, web, nodes=1)
    cluster.apply_app(DB, web, joining("side", "web", replicas=1, needs=some_resources(cpus=40)))
    cluster.run(4, STEP_MS)

    cluster.behaviour = breaks(newest(cluster, "db/1").id)
    cluster.run(10)

    assert cluster.living() == ["db/1@n1 r1 RUNNING", "side/1@None r2 NEW", "web/1@n1 r1 RUNNING"]


def test_a_service_does_not_stop_to_grow_into_that_room() -> None:
    old, new = (sized("api", n, priority=Priority.HIGH, update=STOP_FIRST) for n in (10, 40))
    cluster = running(DB, old, nodes=1)
    first = newest(cluster, "api/1")
    cluster.apply_app(DB, new)
    cluster.run(10, STEP_MS)
    assert (newest(cluster, "api/1"), cluster.where("db/1")) == (first, ["n1"])


def test_a_release_is_not_done_while_it_has_room_that_the_database_lacks() -> None:
    small = sized("api", 1, priority=Priority.HIGH)
    cluster = running(DB, small, nodes=1)
    apply_blog(cluster, sized("batch", 50, priority=Priority.SYSTEM))
    cluster.apply_app(DB, sized("api", 10, priority=Priority.HIGH))
    cluster.run(4, STEP_MS)

    apply_blog(cluster, sized("batch", 30, priority=Priority.SYSTEM, update=STOP_FIRST))
    cluster.run(60, STEP_MS)

    assert (cluster.where("db/1"), cluster.release()) == (["-"], (2, ReleaseStatus.ROLLING, ""))


def test_data_with_the_priority_low_is_displaced() -> None:
    cache = replace(DB, priority=Priority.LOW)
    cluster = running(cache, nodes=1)
    cluster.apply_app(cache, API)
    cluster.run(10, STEP_MS)
    assert cluster.living() == ["api/1@n1 r2 RUNNING", "db/1@None r1 NEW"]


def test_of_two_databases_on_a_smaller_node_the_higher_priority_returns() -> None:
    cluster = running(DB, replace(with_own_data("main", 30), priority=Priority.HIGH), nodes=1)
    cluster.silent = ["n1"]
    cluster.run(30, STEP_MS)
    cluster.do(RegisterNode(facts=some_facts("n1", cpus=40, memory_gib=64)))
    cluster.silent = []
    for name in ("db/1", "main/1"):
        cluster.behaviour = breaks(newest(cluster, name).id)
        cluster.settle()
    cluster.run(20, STEP_MS)
    assert (cluster.where("main/1"), cluster.where("db/1")) == (["n1"], ["-"])


def test_another_app_displaces_a_database_although_its_own_app_waits_for_the_same() -> None:
    cluster = running(DB, nodes=1)
    cluster.apply_app(DB, API)
    cluster.run(4, STEP_MS)
    apply_blog(cluster, replace(API, name="urgent"))
    assert cluster.living() == ["api/1@None r2 NEW", "db/1@None r1 NEW", "urgent/1@n1 r1 RUNNING"]


def test_it_prefers_a_replica_that_can_move() -> None:
    db = with_own_data("db", 25)
    cluster = running(db, sized("web", 30), nodes=1)
    cluster.do(RegisterNode(facts=some_facts("n2", cpus=64, memory_gib=64)))

    apply_blog(cluster, sized("api", 30, on="n1", priority=Priority.HIGH))

    assert cluster.living() == ["api/1@n1 r1 RUNNING", "db/1@n1 r1 RUNNING", "web/1@n2 r1 RUNNING"]


@pytest.mark.parametrize("is_sidecar", [False, True])
def test_a_displaced_replica_does_not_take_the_room_of_one_that_restarts(
    *, is_sidecar: bool
) -> None:
    needs = some_resources(cpus=30)
    logs = sized("logs", 30, mode=Mode.GLOBAL)
    others = [sized("web", 1), joining("logs", "web", replicas=1, needs=needs)]
    cluster = running(DB, *(others if is_sidecar else [logs]), nodes=1)
    apply_blog(cluster, sized("api", 10, priority=Priority.HIGH))
    assert cluster.where("logs/1") == ["-"]

    cluster.behaviour = breaks(newest(cluster, "db/1").id)
    cluster.run(10)

    assert (cluster.where("db/1"), cluster.where("logs/1")) == (["n1"], ["-"])


def test_nor_does_a_displaced_database_take_that_of_one_that_is_updated() -> None:
    cluster = running(DB, nodes=1)
    api = sized("api", 30, priority=Priority.HIGH, replicas=2)
    apply_blog(cluster, api)
    apply_blog(cluster, replace(api, replicas=1), sized("web", 30, priority=Priority.HIGH))
    apply_blog(cluster, replace(api, replicas=1), sized("web", 30))
    assert (cluster.where("db/1"), cluster.where("web/1")) == (["-"], ["n1"])

    apply_blog(cluster, replace(api, replicas=1), sized("web", 31, update=STOP_FIRST))

    assert (cluster.where("db/1"), cluster.where("web/1")) == (["-"], ["n1"])
