"""A replica that has stopped for a drain keeps its room through releases and changes of leader."""

from dataclasses import replace

import pytest

from controlplane.api.rollouts import why_service_stays
from controlplane.reconcilers import decide
from controlplane.reconcilers.survey import look
from controlplane.scheduler import schedule
from controlplane.scheduler.drained import is_on_its_way
from controlplane.state.commands import ApplyApp, CreateTasks, RegisterNode, ReportTasks, StopTasks
from controlplane.state.view import View
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import (
    Placement,
    Port,
    PublishMode,
    RestartCondition,
    RestartPolicy,
    ServiceSpec,
    UpdateConfig,
)
from orb.work import Report
from tests.factories import a_task_spec, a_volume, an_app_spec, joining, some_facts, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_room_for_drains import (
    API,
    LABELLED,
    SIDE,
    WEB,
    at_the_end,
    needing,
    relabelled,
    stopping_for_long,
)
from tests.reconcilers.test_several_folders import release

SMALL = needing(API, 10)


def test_a_replica_that_has_arrived_does_not_grow_into_the_room_of_one_that_stops() -> None:
    cluster = stopping_for_long(SMALL, cpus=(40,))
    web = needing(WEB, 25, "node.hostname==n2")
    cluster.apply_app(SMALL, web)
    cluster.run(15, step_ms=1_000)
    cluster.apply_app(SMALL, needing(WEB, 35, "node.hostname==n2"))
    cluster.run(5, step_ms=1_000)
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("web/1", "n2")]


def test_it_grows_at_once_if_that_leaves_the_room() -> None:
    cluster = stopping_for_long(SMALL, cpus=(40,))
    cluster.apply_app(SMALL, needing(WEB, 25, "node.hostname==n2"))
    cluster.run(15, step_ms=1_000)
    cluster.apply_app(SMALL, needing(WEB, 30, "node.hostname==n2"))
    cluster.run(5, step_ms=1_000)
    assert "web/1@n2 r3 RUNNING" in cluster.living()


@pytest.mark.parametrize("update", [API.update, UpdateConfig()])
def test_the_room_is_kept_for_the_old_version_if_the_new_one_fits_nowhere(
    update: UpdateConfig,
) -> None:
    web = replace(WEB, update=update)
    cluster = stopping_for_long(API, web, cpus=(40,))
    cluster.run(2, step_ms=1_000)
    cluster.apply_app(needing(API, 50), web)
    cluster.run(5, step_ms=1_000)
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("web/1", "n1")]


def test_the_room_is_kept_for_the_old_version_of_a_sidecar() -> None:
    api, side = replace(needing(API, 15), update=UpdateConfig()), replace(SIDE, update=API.update)
    cluster = stopping_for_long(api, side, cpus=(40,))
    cluster.settle()
    large = joining("side", "api", replicas=1, needs=some_resources(cpus=45), update=API.update)
    cluster.apply_app(api, large, needing(WEB, 20))
    cluster.run(5, step_ms=1_000)
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("side/1", "n2")]


@pytest.mark.parametrize("has_next_task", [False, True])
def test_a_move_still_counts_after_a_time_without_a_leader(*, has_next_task: bool) -> None:
    cluster = stopping_for_long(API, WEB, cpus=(40,))
    cluster.run(2, step_ms=1_000)
    (old,) = (task for task in cluster.state.tasks.values() if not task.wanted)
    ended = Report(task=old.id, state=TaskState.STOPPED, exit_code=0)
    cluster.do(ReportTasks(node=NodeName("n1"), reports=(ended,)))
    if has_next_task:
        cluster.apply_all(decide(View(state=cluster.state, heard=cluster.heard), cluster.now))
    cluster.deaf = []
    cluster.now = cluster.leading_since = Millis(cluster.now + 20_000)
    assert at_the_end(cluster) == [("api/1", "n2"), ("web/1", "n1")]


ONCE = RestartPolicy(condition=RestartCondition.NONE)


def test_no_room_is_kept_for_a_sidecar_that_has_ended_for_good() -> None:
    api, cluster = needing(API, 15), Real(nodes=1)
    release(cluster, api, replace(SIDE, restart=ONCE))
    cluster.behaviour = breaks(newest(cluster, "side/1").id)
    cluster.run(2, step_ms=1_000)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    cluster.deaf = ["n1"]
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(2, step_ms=1_000)
    cluster.do(
        ApplyApp(environment="default", spec=replace(an_app_spec(needing(WEB, 20)), name="blog"))
    )
    assert at_the_end(cluster) == [("web/1", "spare")]


def test_no_room_is_kept_for_a_replica_that_has_ended_for_good_beside_a_task_that_stops() -> None:
    api = replace(needing(API, 20), update=UpdateConfig(), restart=ONCE)
    cluster = Real(nodes=1)
    release(cluster, api)
    key = newest(cluster, "api/1").replica
    cluster.do(CreateTasks(service=key.owner, revision=1, numbers=(1,), reason="new", copies=2))
    cluster.apply_all(schedule(cluster.state, cluster.now).commands)
    first, second = cluster.state.tasks_in(key)
    cluster.do(StopTasks(tasks=(second.id,), reason="surplus"))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.do(ReportTasks(node=NodeName("n1"), reports=(failed(first),)))
    assert not is_on_its_way(cluster.state, key)


def database(cpus: int) -> ServiceSpec:
    placement = Placement(constraints=("node.hostname==n2",))
    task = a_task_spec(needs=some_resources(cpus=cpus), mounts=(a_volume(),), placement=placement)
    return replace(API, name="db", task=task)


def growing_beside(*moving: ServiceSpec, cpus: tuple[int, ...], to: int) -> Real:
    """A database on `n2` grows from 10 CPUs, while the *moving* services take long to stop."""
    cluster = Real(nodes=1)
    release(cluster, *moving)
    for number, size in enumerate(cpus, 2):
        cluster.do(RegisterNode(facts=some_facts(f"n{number}", cpus=size, memory_gib=64)))
    release(cluster, *moving, database(10))
    cluster.deaf = ["n1"]
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(2, step_ms=1_000)
    cluster.apply_app(*moving, database(to))
    cluster.run(5, step_ms=1_000)
    return cluster


def test_a_database_grows_at_once_if_each_replica_that_stops_still_fits_beside_it() -> None:
    cluster = growing_beside(needing(API, 20), needing(WEB, 20), cpus=(40, 40), to=11)
    assert "db/1@n2 r3 RUNNING" in cluster.living()
    cluster.deaf = []
    assert [name for name, _ in at_the_end(cluster)] == ["api/1", "db/1", "web/1"]


def test_a_release_says_that_it_waits_for_a_move() -> None:
    cluster = growing_beside(needing(API, 20), cpus=(40,), to=25)
    why = "db/1 needs more, and waits for replicas that stop to leave their node"
    survey = look(View(state=cluster.state, heard=cluster.heard), cluster.now)
    service = cluster.state.services[newest(cluster, "db/1").replica.owner]
    third = cluster.state.releases[service.key.owner][3]
    assert why_service_stays(survey, service, third) == why
    cluster.run(660, step_ms=60_000)
    assert why in cluster.state.releases[service.key.owner][3].message


def test_a_sidecar_counts_while_its_service_is_updated_right_after_the_move() -> None:
    side, web = replace(SIDE, update=API.update), needing(WEB, 20, LABELLED)
    cluster = relabelled(needing(API, 15, LABELLED), side, web)
    cluster.apply_app(needing(API, 14, LABELLED), side, web)
    assert at_the_end(cluster) == [("api/1", "spare"), ("side/1", "spare"), ("web/1", "n1")]


def on_port(name: str, cpus: int, port: int) -> ServiceSpec:
    spec = needing(replace(API, name=name), cpus, "node.hostname==n2")
    ports = (Port(target=80, published=port, mode=PublishMode.HOST),)
    return replace(spec, task=replace(spec.task, ports=ports))


@pytest.mark.parametrize(("cpus", "revision"), [(10, 3), (15, 2)])
def test_services_that_exchange_ports_leave_the_room_of_a_move(cpus: int, revision: int) -> None:
    api = needing(API, 20)
    cluster = stopping_for_long(api, cpus=(40,))
    release(cluster, api, on_port("one", 10, 80), on_port("two", 10, 81))
    cluster.apply_app(api, on_port("one", cpus, 81), on_port("two", 10, 80))
    cluster.run(5, step_ms=1_000)
    assert f"one/1@n2 r{revision} RUNNING" in cluster.living()
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("one/1", "n2"), ("two/1", "n2")]
