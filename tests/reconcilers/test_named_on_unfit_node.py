"""A running service gets a named volume of another app, whose node answers but cannot start it."""

from dataclasses import replace

import pytest

from controlplane.state.commands import DeleteApp, RegisterNode, UndoRelease
from orb.ids import AppKey, NodeName, ReplicaKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import (
    Mount,
    Placement,
    Port,
    Priority,
    PublishMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from tests.factories import a_service_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_data_of_other_apps import PGDATA, apply_all
from tests.reconcilers.test_external_after_delete import DUMPS
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_named_beside_shared import SHOP, having, shop_with
from tests.reconcilers.test_removed_data_user import on

N2 = NodeName("n2")
BLOG = AppKey("default", "blog")


def data_left_on_n2() -> Real:
    toy = shop_with(PGDATA)
    toy.do(DeleteApp(app=SHOP))
    toy.run(20)
    return toy


def whole_node(toy: Real, name: str, *mounts: Mount) -> ServiceSpec:
    return a_service_spec(name, replicas=1, mounts=mounts, needs=toy.state.nodes[N2].facts.capacity)


@pytest.mark.parametrize("fault", [{"trouble": "the engine does not answer"}, {"disk_full": True}])
def test_it_keeps_running_until_that_node_is_well(fault: dict[str, object]) -> None:
    toy = data_left_on_n2()
    apply_all(toy, "blog", having("web"))
    toy.run(20)
    facts = toy.state.nodes[N2].facts
    toy.do(RegisterNode(facts=replace(facts, **fault)))
    apply_all(toy, "blog", having("web", PGDATA))
    toy.run(30)
    assert toy.living() == ["web/1@n1 r1 RUNNING"]

    toy.do(RegisterNode(facts=facts))
    toy.run(30)
    assert toy.living() == ["web/1@n2 r2 RUNNING"]


def test_it_keeps_running_until_another_app_leaves_room() -> None:
    toy = data_left_on_n2()
    apply_all(toy, "blog", on("n1", whole_node(toy, "web")))
    apply_all(toy, "wiki", on("n2", whole_node(toy, "filler")))
    toy.run(20)
    apply_all(toy, "blog", whole_node(toy, "web", PGDATA))
    toy.run(30)
    assert toy.living() == ["filler/1@n2 r1 RUNNING", "web/1@n1 r1 RUNNING"]

    toy.do(DeleteApp(app=AppKey("default", "wiki")))
    toy.run(30)
    assert toy.living() == ["web/1@n2 r2 RUNNING"]


def test_it_keeps_running_while_its_own_app_has_the_room() -> None:
    toy = data_left_on_n2()
    cache = on("n2", whole_node(toy, "cache"))
    apply_all(toy, "blog", cache, on("n1", whole_node(toy, "web")))
    toy.run(20)
    apply_all(toy, "blog", cache, whole_node(toy, "web", PGDATA))
    toy.run(30)
    assert toy.living() == ["cache/1@n2 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def with_port(service: ServiceSpec) -> ServiceSpec:
    port = Port(target=80, published=8080, mode=PublishMode.HOST)
    return replace(service, task=replace(service.task, ports=(port,)))


def test_it_keeps_running_while_its_port_is_taken_there() -> None:
    toy = data_left_on_n2()
    other = on("n2", with_port(having("other")))
    apply_all(toy, "blog", other, on("n1", with_port(having("web"))))
    toy.run(20)
    apply_all(toy, "blog", other, with_port(having("web", PGDATA)))
    toy.run(30)
    assert toy.living() == ["other/1@n2 r1 RUNNING", "web/1@n1 r1 RUNNING"]


@pytest.mark.parametrize("stops_slowly", [False, True])
def test_it_leaves_the_port_to_a_service_that_is_updated_there(*, stops_slowly: bool) -> None:
    toy = data_left_on_n2()
    apply_all(toy, "blog", on("n2", with_port(having("api"))), on("n1", with_port(having("web"))))
    toy.run(20)
    toy.stops_slowly = stops_slowly
    api, web = having("api", DUMPS), having("web", PGDATA)
    apply_all(toy, "blog", on("n2", with_port(api)), with_port(web))
    toy.run(60, step_ms=2_000)
    assert toy.living() == ["api/1@n2 r2 RUNNING", "web/1@n1 r1 RUNNING"]


def test_the_release_fails_if_the_old_task_ends_and_the_new_one_finds_no_place() -> None:
    toy = data_left_on_n2()
    apply_all(toy, "blog", with_port(having("web", replicas=3)))
    toy.run(20)
    apply_all(toy, "blog", with_port(having("web", PGDATA, replicas=3)))
    toy.run(10)
    toy.behaviour = lambda task: failed(task) if (task.revision, task.node) == (1, "n1") else None
    toy.run(700, step_ms=20_000)
    release = toy.state.releases[AppKey("default", "blog")][2]
    assert (release.status, release.message, toy.where("web/1")) == (
        ReleaseStatus.FAILED,
        (
            "no node takes web/1, because its new named volume ties it to n2: no progress within "
            "the deadline"
        ),
        ["n1"],
    )


def test_it_displaces_a_lower_priority() -> None:
    toy = data_left_on_n2()
    apply_all(toy, "blog", on("n1", whole_node(toy, "web")))
    apply_all(toy, "wiki", on("n2", replace(whole_node(toy, "filler"), priority=Priority.LOW)))
    toy.run(20)
    apply_all(toy, "blog", whole_node(toy, "web", PGDATA))
    toy.run(30)
    assert toy.living() == ["filler/1@None r1 NEW", "web/1@n2 r2 RUNNING"]


def test_it_exchanges_nodes_with_a_service_of_its_app_that_stops_first() -> None:
    toy = data_left_on_n2()
    web, stop_first = whole_node(toy, "web"), UpdateConfig(order=UpdateOrder.STOP_FIRST)
    cache = replace(whole_node(toy, "cache"), update=stop_first)
    apply_all(toy, "blog", on("n2", cache), on("n1", web))
    toy.run(20)
    apply_all(toy, "blog", on("n1", cache), whole_node(toy, "web", PGDATA))
    toy.run(60)
    assert toy.living() == ["cache/1@n1 r2 RUNNING", "web/1@n2 r2 RUNNING"]


@pytest.mark.parametrize("availability", [Availability.CORDONED, Availability.DRAINING])
def test_a_closed_node_takes_it(availability: Availability) -> None:
    toy = data_left_on_n2()
    apply_all(toy, "blog", having("web"))
    toy.run(20)
    toy.set_availability("n2", availability)
    apply_all(toy, "blog", having("web", PGDATA))
    toy.run(30)
    assert toy.living() == ["web/1@n2 r2 RUNNING"]


@pytest.mark.parametrize("ends_by", ["rollback", "undo"])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_waiting_task_of_an_ended_release_creates_no_empty_copy(
    *, ends_by: str, is_deleted: bool
) -> None:
    toy = data_left_on_n2() if is_deleted else shop_with(PGDATA)
    free = toy.state.nodes[N2].facts.capacity - toy.state.reserved[N2]
    apply_all(toy, "blog", on("n1", having("web")))
    toy.run(20)
    toy.stops_slowly = True
    apply_all(toy, "blog", having("web", PGDATA))
    toy.run(1)
    toy.set_availability("n1", Availability.CORDONED)  # or the old version would return at once
    filler = a_service_spec("filler", replicas=1, needs=free, priority=Priority.HIGH)
    apply_all(toy, "wiki", on("n2", filler))
    toy.run(20)
    assert toy.where("web/1") == ["-"]

    if ends_by == "undo":
        toy.do(UndoRelease(app=BLOG, to=1))
    toy.run(700, step_ms=20_000)
    toy.set_availability("n1", Availability.ACTIVE)
    toy.run(20)
    tasks = toy.state.tasks_in(ReplicaKey(*BLOG, "web", 1))
    assert [(task.revision, task.node) for task in tasks] == [(1, "n1"), (2, None), (3, "n1")]

    toy.do(DeleteApp(app=AppKey("default", "wiki")))
    apply_all(toy, "blog", having("web", PGDATA))
    toy.run(30)
    assert toy.where("web/1") == ["n2"]


@pytest.mark.parametrize("stops_slowly", [False, True])
@pytest.mark.parametrize("limit", ["room", "replicas", "port"])
def test_it_does_not_count_on_the_place_of_a_replica_that_returns_there(
    *, limit: str, stops_slowly: bool
) -> None:
    toy = data_left_on_n2()

    def web(*mounts: Mount) -> ServiceSpec:
        spec = whole_node(toy, "web", *mounts) if limit == "room" else having("web", *mounts)
        spec = with_port(spec) if limit == "port" else spec
        placement = Placement(max_replicas_per_node=int(limit == "replicas"))
        task, update = replace(spec.task, placement=placement), UpdateConfig(parallelism=0)
        return replace(spec, replicas=3, task=task, update=update)

    apply_all(toy, "blog", web())
    toy.run(20)
    toy.stops_slowly = stops_slowly
    apply_all(toy, "blog", web(PGDATA))
    toy.run(20)
    assert toy.living() == ["web/1@n1 r1 RUNNING", "web/2@n2 r2 RUNNING", "web/3@n3 r2 RUNNING"]


def test_it_does_not_count_on_the_room_of_another_service_that_returns_there() -> None:
    toy = data_left_on_n2()
    cache = on("n2", whole_node(toy, "cache"))
    cache = replace(cache, update=UpdateConfig(order=UpdateOrder.STOP_FIRST))
    apply_all(toy, "blog", cache, on("n1", whole_node(toy, "web")))
    toy.run(20)
    cache = replace(cache, task=on("n2", whole_node(toy, "cache", DUMPS)).task)
    apply_all(toy, "blog", cache, whole_node(toy, "web", PGDATA))
    toy.run(20)
    assert toy.living() == ["cache/1@n2 r2 RUNNING", "web/1@n1 r1 RUNNING"]
