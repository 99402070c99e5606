"""A replica that has stopped for its update does not stay down if others take its room."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pytest

from controlplane.state.commands import ApplyApp, DeleteApp, RegisterNode
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, Priority, ServiceSpec
from orb.work import Report
from tests.factories import (
    a_service_spec,
    a_task_spec,
    an_app_spec,
    joining,
    some_facts,
    some_resources,
)
from tests.reconcilers.full_nodes import PORT
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_room_of_data import with_own_data
from tests.reconcilers.test_room_of_newcomers import with_data
from tests.reconcilers.test_taken_room import STEP_MS, STOP_FIRST, causes, sized


def two_that_outgrow_their_nodes(*new: ServiceSpec) -> Real:
    """Only n3 has room for one of the new versions."""
    cluster = Real(nodes=3, stops_slowly=True)
    fixed = [sized("x", 40, on="n1"), sized("y", 40, on="n2")]
    cluster.set_availability("n3", Availability.CORDONED)
    cluster.apply_app(*fixed)
    cluster.run(10, STEP_MS)
    cluster.apply_app(*fixed, *(sized(name, 20, update=STOP_FIRST) for name in "ab"))
    cluster.run(40, STEP_MS)
    cluster.set_availability("n3", Availability.ACTIVE)
    cluster.apply_app(*fixed, *(sized(name, 50, update=STOP_FIRST) for name in "ab"), *new)
    cluster.run(20)
    return cluster


ONE_HAS_RETURNED = [
    "a/1@n3 r3 RUNNING",
    "b/1@n1 r2 RUNNING",
    "x/1@n1 r1 RUNNING",
    "y/1@n2 r1 RUNNING",
]


def test_of_two_that_counted_on_the_same_room_one_returns_and_stays() -> None:
    cluster = two_that_outgrow_their_nodes()
    assert cluster.living() == ONE_HAS_RETURNED
    returned = newest(cluster, "b/1")

    cluster.run(700, 10 * STEP_MS)

    assert newest(cluster, "b/1") == returned
    why = "no node has a place for the new b/1, so the old one stays: n3 has too little room left"
    assert causes(cluster) == [f"{why}: no progress within the deadline"]


def test_it_is_updated_once_there_is_room() -> None:
    cluster = two_that_outgrow_their_nodes()
    assert cluster.living() == ONE_HAS_RETURNED

    cluster.do(RegisterNode(facts=some_facts("n4", cpus=64, memory_gib=64)))
    cluster.run(60, STEP_MS)

    assert (cluster.where("b/1"), cluster.release()) == (["n4"], (3, ReleaseStatus.DONE, ""))


def test_it_returns_again_after_a_crash() -> None:
    cluster = two_that_outgrow_their_nodes()

    cluster.behaviour = breaks(newest(cluster, "b/1").id)
    cluster.run(20)

    assert cluster.living() == ONE_HAS_RETURNED


def test_new_services_leave_it_the_room_that_it_had() -> None:
    cluster = two_that_outgrow_their_nodes(sized("p", 20, on="n1"), sized("q", 20, on="n2"))
    nodes = [cluster.where(f"{name}/1") for name in "abpq"]
    assert nodes == [["n3"], ["n2"], ["n1"], ["-"]]


def test_a_database_returns_if_a_higher_priority_takes_the_room_to_grow() -> None:
    cluster = Real(nodes=1, stops_slowly=True)
    for cpus, seconds in ((10, 10), (50, 1)):
        cluster.apply_app(with_own_data("db", cpus))
        cluster.run(seconds)

    other = an_app_spec(sized("api", 30, priority=Priority.HIGH), name="blog")
    cluster.do(ApplyApp(environment="default", spec=other))
    cluster.run(20)

    assert cluster.living() == ["api/1@n1 r1 RUNNING", "db/1@n1 r1 RUNNING"]


def test_not_if_the_new_version_has_had_its_data() -> None:
    cluster = Real(nodes=1)
    cluster.apply_app(with_own_data("db", 10))
    cluster.run(10)
    cluster.apply_app(with_own_data("db", 50))
    cluster.settle()

    cluster.behaviour = breaks(newest(cluster, "db/1").id)
    other = an_app_spec(sized("api", 30, priority=Priority.HIGH), name="blog")
    cluster.do(ApplyApp(environment="default", spec=other))
    cluster.run(20)

    assert cluster.living() == ["api/1@n1 r1 RUNNING", "db/1@None r2 NEW"]


@pytest.mark.parametrize("cpus", [1, 19])
def test_a_new_sidecar_of_a_replica_that_restarts_comes_after_it(cpus: int) -> None:
    old = [sized("a", 10), joining("c", "a", replicas=1, needs=some_resources(cpus=30))]
    cluster = Real(nodes=1, stops_slowly=True)
    cluster.apply_app(*old, sized("b", cpus, update=STOP_FIRST))
    cluster.run(10)
    side = joining("d", "a", replicas=1, needs=some_resources(cpus=10))
    cluster.apply_app(*old, sized("b", 20, update=STOP_FIRST), side)
    cluster.run(1)

    cluster.behaviour = breaks(newest(cluster, "a/1").id)
    cluster.run(20)

    assert cluster.living() == [
        "a/1@n1 r1 RUNNING",
        "b/1@n1 r2 RUNNING",
        "c/1@n1 r1 RUNNING",
        "d/1@None r2 NEW",
    ]


def test_one_that_grows_displaces_others_although_a_new_user_of_its_data_fits_nowhere() -> None:
    def db(cpus: int) -> ServiceSpec:
        return replace(with_data("db", cpus), priority=Priority.HIGH)

    cluster = Real(nodes=1)
    cluster.apply_app(db(10), sized("web", 45))
    cluster.run(10)

    cluster.apply_app(db(45), sized("web", 45), with_data("backup", 70))
    cluster.run(20)

    assert cluster.living() == ["backup/1@None r2 NEW", "db/1@n1 r2 RUNNING", "web/1@None r1 NEW"]


def test_it_returns_with_its_sidecar_if_only_the_new_version_alone_would_fit() -> None:
    side = joining("side", "web", replicas=1, needs=some_resources(cpus=20))
    cluster = Real(nodes=2, stops_slowly=True)
    cluster.apply_app(sized("web", 10, update=STOP_FIRST), side, sized("x", 30, on="n1"))
    cluster.run(10, STEP_MS)
    cluster.apply_app(sized("web", 40, update=STOP_FIRST), side, sized("x", 30, on="n1"))
    cluster.run(1)

    other = an_app_spec(sized("api", 20, on="n2", priority=Priority.HIGH), name="blog")
    cluster.do(ApplyApp(environment="default", spec=other))
    cluster.run(20, 1_000)
    returned = newest(cluster, "web/1")
    cluster.run(10, 1_000)

    assert (returned.revision, returned.ready, newest(cluster, "web/1")) == (1, True, returned)
    assert newest(cluster, "side/1").ready


def test_a_replica_that_was_scaled_away_does_not_return_as_the_old_version() -> None:
    cluster = Real(nodes=2)
    for replicas in (2, 1):
        cluster.apply_app(replace(with_own_data("db", 10), replicas=replicas))
        cluster.run(40, STEP_MS)
    other = an_app_spec(sized("api", 40, on="n2"), name="blog")
    cluster.do(ApplyApp(environment="default", spec=other))
    cluster.run(4, STEP_MS)

    cluster.apply_app(replace(with_own_data("db", 30), replicas=2))
    cluster.run(20, STEP_MS)

    assert cluster.where("db/2") == ["-"]


def test_a_sidecar_keeps_its_waiting_task_while_the_service_that_it_joins_has_no_node() -> None:
    def app(image: str, cpus: int) -> list[ServiceSpec]:
        task = a_task_spec(image=image, ports=(PORT,), needs=some_resources(cpus=10))
        web = a_service_spec("web", replicas=2, task=task, update=STOP_FIRST)
        side = joining("side", "web", replicas=1, needs=some_resources(cpus=cpus))
        log = joining("log", "web", replicas=1, needs=some_resources(cpus=5))
        return [web, replace(side, update=STOP_FIRST), log]

    cluster = Real(nodes=2, stops_slowly=True)
    cluster.apply_app(*app("app:v1", 10))
    cluster.run(10, STEP_MS)
    cluster.apply_app(*app("app:v2", 40))
    cluster.run(1)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(10, STEP_MS)
    waiting = newest(cluster, "side/1")

    cluster.run(10, STEP_MS)

    assert (waiting.node, newest(cluster, "side/1")) == (None, waiting)


def test_a_replica_that_was_added_as_the_old_version_during_the_release_returns() -> None:
    def app(cpus: int, image: str, replicas: int) -> list[ServiceSpec]:
        needed = (Dependency(service="db", condition=Condition.HEALTHY),)
        return [
            sized("web", cpus, update=STOP_FIRST, replicas=replicas, depends_on=needed),
            a_service_spec("db", replicas=1, image=image, needs=some_resources(cpus=1)),
            sized("x", 20, on="n1"),
            sized("y", 20, on="n2"),
        ]

    def db_starts_slowly(task: Task) -> Report | None:
        if (task.replica.service, task.revision) != ("db", 2):
            return None
        return Report(task=task.id, state=TaskState.RUNNING, ready=is_ready, container_id="c")

    cluster, is_ready = Real(nodes=2, stops_slowly=True), False
    cluster.behaviour = db_starts_slowly
    for version in (app(40, "db:1", 1), app(50, "db:2", 1), app(50, "db:2", 2)):
        cluster.apply_app(*version)
        cluster.run(10, STEP_MS)
    for name in ("n3", "n4"):
        cluster.do(RegisterNode(facts=some_facts(name, cpus=64, memory_gib=64)))
    is_ready = True
    for _ in range(400):
        if newest(cluster, "web/2").wanted:
            cluster.run(1, 100)
    assert "web/2@n2 r1 STOP RUNNING" in cluster.living()

    cluster.set_availability("n4", Availability.CORDONED)
    cluster.run(30, STEP_MS)

    returned = newest(cluster, "web/2")
    assert (returned.revision, returned.ready) == (1, True)


def stopped_between_releases(make: Callable[[str, int], ServiceSpec]) -> Real:
    """db has served with release 2, which never ends, and loses the room for release 3."""
    cluster = Real(nodes=1, stops_slowly=True)
    stuck = sized("stuck", 1, on="n9")
    cluster.apply_app(make("db", 10))
    cluster.run(10)
    cluster.apply_app(make("db", 12), stuck)
    cluster.run(20)
    cluster.apply_app(make("db", 50), stuck)
    cluster.run(1)
    other = an_app_spec(sized("api", 30, priority=Priority.HIGH), name="blog")
    cluster.do(ApplyApp(environment="default", spec=other))
    cluster.run(20)
    return cluster


def test_after_a_version_in_between_it_returns_to_the_last_good_one() -> None:
    cluster = stopped_between_releases(partial(sized, update=STOP_FIRST))
    returned = newest(cluster, "db/1")
    cluster.run(60, STEP_MS)
    assert (returned.revision, returned.ready, newest(cluster, "db/1")) == (1, True, returned)

    cluster.do(DeleteApp(app=AppKey("default", "blog")))
    cluster.run(30)

    assert cluster.living() == ["db/1@n1 r3 RUNNING", "stuck/1@None r2 NEW"]


def test_not_if_the_version_in_between_has_had_its_data() -> None:
    cluster = stopped_between_releases(with_own_data)
    assert cluster.living() == ["api/1@n1 r1 RUNNING", "db/1@None r3 NEW", "stuck/1@None r2 NEW"]
