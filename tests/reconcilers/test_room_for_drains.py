"""A drain stops a replica first only if the other replicas that move leave it a node."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RegisterNode, SetLabels
from orb.ids import NodeName
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import (
    Dependency,
    Placement,
    Port,
    Priority,
    PublishMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from tests.factories import (
    a_service_spec,
    a_task_spec,
    a_volume,
    an_app_spec,
    joining,
    some_facts,
    some_resources,
)
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_several_folders import release

API = a_service_spec(
    name="api",
    replicas=1,
    update=UpdateConfig(order=UpdateOrder.STOP_FIRST),
    task=a_task_spec(needs=some_resources(cpus=30)),
)
WEB = replace(API, name="web")


def drained(*services: ServiceSpec, nodes: int = 1, cpus: int = 40) -> Real:
    """The services ran on *nodes*, which are drained towards `spare`; their tasks still stop."""
    cluster = Real(nodes=nodes)
    release(cluster, *services)
    names = list(cluster.state.nodes)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=cpus, memory_gib=64)))
    cluster.stops_slowly = True
    for name in names:
        cluster.set_availability(name, Availability.DRAINING)
    cluster.run(2, step_ms=1_000)
    return cluster


def serving(cluster: Real) -> list[tuple[str, str | None]]:
    tasks = cluster.state.tasks.values()
    return sorted((task.replica.name, task.node) for task in tasks if task.wanted and task.ready)


def at_the_end(cluster: Real) -> list[tuple[str, str | None]]:
    cluster.run(30, step_ms=1_000)
    return serving(cluster)


def test_of_two_replicas_with_room_for_one_the_other_serves_on() -> None:
    cluster = drained(API, WEB)
    assert serving(cluster) == [("web/1", "n1")]
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "n1")]


def test_only_a_limited_number_with_few_nodes_stop_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("controlplane.reconcilers.drain_plan.SCARCE_MAX", 1)
    cluster = drained(API, WEB, cpus=64)
    assert serving(cluster) == [("web/1", "n1")]
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "spare")]


def test_with_room_for_both_they_stop_together() -> None:
    cluster = drained(API, WEB, cpus=64)
    assert serving(cluster) == []
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "spare")]


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("admin", [("admin/1", "spare"), ("api/1", "n1")]),
        ("web", [("api/1", "spare"), ("web/1", "n1")]),
    ],
)
def test_a_replica_that_starts_first_does_not_take_the_room(
    name: str, expected: list[tuple[str, str]]
) -> None:
    cluster = drained(API, replace(API, name=name, update=UpdateConfig()))
    assert at_the_end(cluster) == expected


def test_two_replicas_do_not_count_on_one_port() -> None:
    task = a_task_spec(ports=(Port(target=80, published=80, mode=PublishMode.HOST),))
    cluster = drained(replace(API, task=task), replace(WEB, task=task), nodes=2)
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "n2")]


def needing(spec: ServiceSpec, cpus: int, *constraints: str) -> ServiceSpec:
    placement = Placement(constraints=constraints)
    return replace(spec, task=a_task_spec(needs=some_resources(cpus=cpus), placement=placement))


SIDE = joining("side", "api", replicas=1, needs=some_resources(cpus=15))
LABELLED = "node.labels.retired!=yes"


@pytest.mark.parametrize("update", [API.update, UpdateConfig()])
@pytest.mark.parametrize("name", ["admin", "web"])
def test_no_other_replica_takes_the_only_node_of_one_that_has_stopped(
    name: str, update: UpdateConfig
) -> None:
    cluster = Real(nodes=1)
    other = replace(API, name=name, update=update)
    release(cluster, needing(API, 30, "node.hostname!=wide"), other)
    for node, cpus in (("spare", 40), ("wide", 48)):
        cluster.do(RegisterNode(facts=some_facts(node, cpus=cpus, memory_gib=64)))
    cluster.set_availability("n1", Availability.DRAINING)
    expected = {
        "admin": [("admin/1", "spare"), ("api/1", "n1")],
        "web": [("api/1", "spare"), ("web/1", "wide")],
    }
    assert at_the_end(cluster) == expected[name]


def test_sidecars_count_as_part_of_a_move() -> None:
    cluster = drained(needing(API, 15), SIDE, needing(WEB, 15))
    assert serving(cluster) == [("side/1", "n1"), ("web/1", "n1")]
    assert at_the_end(cluster) == [("api/1", "spare"), ("side/1", "spare"), ("web/1", "n1")]


def relabelled(*services: ServiceSpec) -> Real:
    """Like `drained`, but a new label moves the replicas."""
    cluster = Real(nodes=1)
    release(cluster, *services)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    cluster.stops_slowly = True
    cluster.do(SetLabels(node=NodeName("n1"), labels={"retired": "yes"}))
    cluster.run(2, step_ms=1_000)
    return cluster


def test_a_replica_that_starts_first_does_not_take_the_room_after_a_new_label() -> None:
    web = replace(WEB, update=UpdateConfig())
    cluster = relabelled(needing(API, 30, LABELLED), needing(web, 30, LABELLED))
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "n1")]


@pytest.mark.parametrize("is_drained", [True, False])
def test_a_new_app_does_not_take_the_room_of_a_replica_and_its_sidecar(*, is_drained: bool) -> None:
    cluster = (drained if is_drained else relabelled)(needing(API, 15, LABELLED), SIDE)
    blog = replace(an_app_spec(needing(WEB, 15, LABELLED)), name="blog")
    cluster.do(ApplyApp(environment="default", spec=blog))
    assert at_the_end(cluster) == [("api/1", "spare"), ("side/1", "spare")]


def test_a_release_does_not_stop_a_replica_whose_room_a_drain_has_given_away() -> None:
    cluster = drained(API, WEB)
    cluster.apply_app(API, needing(WEB, 29))
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "n1")]


def test_a_release_on_a_drained_node_does_not_count_on_the_same_room_twice() -> None:
    cluster = drained(API, WEB, cpus=24)
    cluster.apply_app(needing(API, 20), needing(WEB, 20))
    assert at_the_end(cluster) == [("api/1", "spare"), ("web/1", "n1")]


def test_a_drain_does_not_count_on_the_room_of_a_replica_that_stops_for_its_update() -> None:
    cluster = Real(nodes=1)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    web = needing(WEB, 30, "node.hostname==spare")
    release(cluster, web)
    release(cluster, API, web)
    cluster.stops_slowly = True
    cluster.apply_app(API, needing(web, 29, "node.hostname==spare"))
    cluster.run(1, step_ms=1_000)
    cluster.set_availability("n1", Availability.DRAINING)
    assert at_the_end(cluster) == [("api/1", "n1"), ("web/1", "spare")]


def test_a_release_does_not_stop_a_sidecar_whose_service_cannot_leave() -> None:
    api, side = replace(API, update=UpdateConfig()), replace(SIDE, update=API.update)
    cluster = drained(api, side, cpus=24)
    cluster.apply_app(api, joining("side", "api", replicas=1, update=API.update))
    assert at_the_end(cluster) == [("api/1", "n1"), ("side/1", "n1")]


def test_a_sidecar_is_updated_on_a_drained_node_that_has_the_data() -> None:
    api = replace(API, task=a_task_spec(mounts=(a_volume(),)))
    cluster = drained(api, replace(SIDE, update=API.update))
    side = joining("side", "api", replicas=1, update=API.update)
    assert release(cluster, api, side) is ReleaseStatus.DONE
    assert cluster.living() == ["api/1@n1 r1 RUNNING", "side/1@n1 r2 RUNNING"]


def stopping_for_long(*services: ServiceSpec, cpus: tuple[int, ...]) -> Real:
    """The services ran on `n1`, which is drained towards further nodes and ends no task."""
    cluster = Real(nodes=1)
    release(cluster, *services)
    for number, size in enumerate(cpus, 2):
        cluster.do(RegisterNode(facts=some_facts(f"n{number}", cpus=size, memory_gib=64)))
    cluster.deaf = ["n1"]
    cluster.set_availability("n1", Availability.DRAINING)
    return cluster


def test_a_replica_that_starts_first_does_not_wait_for_others_to_end() -> None:
    web = replace(needing(WEB, 1), update=UpdateConfig())
    cluster = stopping_for_long(API, replace(API, name="jobs"), web, cpus=(40, 40))
    assert [name for name, node in at_the_end(cluster) if node != "n1"] == ["web/1"]
    cluster.deaf = []
    moved = [name for name, node in at_the_end(cluster) if node != "n1"]
    assert moved == ["api/1", "jobs/1", "web/1"]


def test_a_higher_priority_does_not_move_into_the_room_of_a_replica_that_stops() -> None:
    web = replace(WEB, update=UpdateConfig(), priority=Priority.HIGH)
    cluster = stopping_for_long(API, web, cpus=(40,))
    assert at_the_end(cluster) == [("web/1", "n1")]


def test_a_drain_goes_on_beside_a_stopping_task_whose_service_waits_to_start_again() -> None:
    cluster = Real(nodes=1)
    release(cluster, API, WEB)
    cluster.deaf = ["n1"]
    cluster.apply_app(replace(API, replicas=0), WEB)
    cluster.run(2)
    api = replace(needing(API, 1), depends_on=(Dependency(service="huge"),))
    cluster.apply_app(api, needing(replace(API, name="huge"), 100), WEB)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(2)
    cluster.deaf = []
    assert at_the_end(cluster) == [("web/1", "spare")]


def test_the_room_is_still_kept_if_a_release_follows_the_new_label() -> None:
    web = replace(needing(WEB, 15, LABELLED), update=UpdateConfig())
    cluster = relabelled(needing(API, 15, LABELLED), SIDE, web)
    cluster.apply_app(needing(API, 14, LABELLED), SIDE, web)
    assert at_the_end(cluster) == [("api/1", "spare"), ("side/1", "spare"), ("web/1", "n1")]


def test_a_sidecar_without_constraints_counts_while_it_follows_after_a_new_label() -> None:
    cluster = relabelled(needing(API, 10, LABELLED), SIDE, needing(WEB, 20, LABELLED))
    assert at_the_end(cluster) == [("api/1", "spare"), ("side/1", "spare"), ("web/1", "n1")]


def test_a_sidecar_counts_while_both_tasks_of_its_service_run_after_a_new_label() -> None:
    api = needing(replace(API, update=UpdateConfig()), 10, LABELLED)
    cluster = relabelled(api, SIDE, needing(WEB, 20, LABELLED))
    assert at_the_end(cluster) == [("api/1", "spare"), ("side/1", "spare"), ("web/1", "n1")]


def test_a_sidecar_counts_for_as_long_as_it_stops() -> None:
    api, side = needing(replace(API, update=UpdateConfig()), 10), replace(SIDE, update=API.update)
    cluster = stopping_for_long(api, side, needing(WEB, 20), cpus=(40,))
    cluster.run(30, step_ms=1_000)
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("side/1", "n2"), ("web/1", "n1")]


def test_no_room_is_kept_for_a_replica_that_is_scaled_away_while_it_stops() -> None:
    cluster = stopping_for_long(API, cpus=(40,))
    cluster.run(2, step_ms=1_000)
    cluster.apply_app(replace(API, replicas=0), WEB)
    assert at_the_end(cluster) == [("web/1", "n2")]


def test_a_replica_that_is_down_may_use_the_kept_room() -> None:
    cluster = Real(nodes=1)
    cluster.do(RegisterNode(facts=some_facts("lost", cpus=40, memory_gib=64)))
    release(cluster, needing(API, 30, "node.hostname!=lost"), needing(WEB, 30, "node.hostname!=n1"))
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    cluster.deaf = ["n1"]
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(2, step_ms=1_000)
    cluster.silent = ["lost"]
    assert at_the_end(cluster) == [("web/1", "spare")]
