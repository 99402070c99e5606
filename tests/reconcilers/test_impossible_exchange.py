"""An exchange of data does not begin while a new task would find no node."""

from dataclasses import replace

import pytest

from controlplane.state.commands import UndoRelease
from orb.ids import AppKey
from orb.lifecycle import TaskState
from orb.spec import ServiceSpec
from orb.work import Report
from tests.factories import some_resources
from tests.reconcilers.settling import Toy, failed, scaled
from tests.reconcilers.test_exchange import on_no_node, ready, with_volume
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.volume_histories import Version


def test_a_replica_that_returns_after_a_scale_down_does_not_start_it() -> None:
    toy = Toy(nodes=2)
    for replicas in (2, 1):
        toy.apply_app(scaled(with_volume("a", "x"), replicas), with_volume("b", "y"))
        toy.run(30)
    toy.apply_app(scaled(with_volume("a", "y"), 2), on_no_node(with_volume("b", "x")))
    toy.run(60, 5_000)
    assert ready(toy) == [("a/1", 1), ("a/2", 1), ("b/1", 1)]


def test_one_crashed_replica_of_several_does_not_start_it() -> None:
    toy = Toy(nodes=2)
    toy.apply_app(scaled(with_volume("a", "x"), 2), with_volume("b", "y"))
    toy.run(30)
    toy.apply_app(scaled(with_volume("a", "y"), 2), on_no_node(with_volume("b", "x")))
    toy.run(30, 5_000)
    (crashing,) = (task.id for task in toy.state.tasks.values() if task.replica.name == "a/2")
    toy.behaviour = lambda task: failed(task) if task.id == crashing else None
    toy.run(60, 1_000)
    assert ready(toy) == [("a/1", 1), ("a/2", 1), ("b/1", 1)]


def test_nor_does_an_added_replica_that_is_not_ready_at_the_next_release() -> None:
    toy = Toy(nodes=2)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.replica.name == "a/2" else None
    )
    toy.apply_app(with_volume("a", "x"), with_volume("b", "y"))
    toy.run(30)
    for image in ("app:v2", "app:v3"):
        toy.apply_app(
            scaled(with_volume("a", "y", image=image), 2), on_no_node(with_volume("b", "x"))
        )
        toy.run(60, 5_000)
    assert ready(toy) == [("a/1", 1), ("b/1", 1)]


def test_a_rollback_is_not_held_up_by_the_room_of_a_crashed_replica_of_several() -> None:
    def sized(name: str, volume: str, cpus: int) -> ServiceSpec:
        spec = scaled(with_volume(name, volume), 2 if name == "b" else 1)
        return replace(spec, task=replace(spec.task, reservations=some_resources(cpus=cpus)))

    toy = Toy(nodes=1)
    toy.apply_app(sized("a", "x", 40), sized("b", "y", 1))
    toy.run(30)
    toy.behaviour = lambda task: (
        failed(task) if (task.replica.name, task.revision) == ("b/2", 2) else None
    )
    toy.apply_app(sized("a", "y", 1), sized("b", "x", 30))
    toy.run(240, 2_000)
    assert ready(toy) == [("a/1", 3), ("b/1", 3), ("b/2", 3)]


@pytest.mark.parametrize("down", ["a", "b"])
def test_one_crash_of_a_single_replica_does_not_start_it(down: str) -> None:
    toy = Real(nodes=2)
    toy.apply_app(with_volume("a", "x"), with_volume("b", "y"))
    toy.run(30)
    toy.apply_app(with_volume("a", "y"), on_no_node(with_volume("b", "x")))
    toy.run(30, 5_000)
    (crashing,) = (task.id for task in toy.state.tasks.values() if task.replica.service == down)
    toy.behaviour = lambda task: failed(task) if task.id == crashing else None
    toy.run(60, 1_000)
    assert ready(toy) == [("a/1", 1), ("b/1", 1)]


@pytest.mark.parametrize("is_undo", [False, True])
def test_a_service_does_not_stop_for_the_data_of_one_whose_node_is_down(*, is_undo: bool) -> None:
    cluster = Real(nodes=2)
    first, exchanged = ([with_volume("a", v), with_volume("b", w)] for v, w in ("xy", "yx"))
    apart = [Version("x", avoids="n2").spec("a"), Version("y", avoids="n1").spec("b")]
    for services in (apart, exchanged, first):
        cluster.apply_app(*services)
        cluster.run(60, 2_000)
    assert ready(cluster) == [("a/1", 3), ("b/1", 3)]
    cluster.silent.append("n2")
    cluster.run(60, 5_000)
    if is_undo:
        cluster.do(UndoRelease(app=AppKey("default", "shop")))
    else:
        cluster.apply_app(*exchanged)
    cluster.run(60, 2_000)
    assert ready(cluster) == [("a/1", 3)]


def test_the_former_manifest_repairs_a_service_whose_failed_version_claims_the_room() -> None:
    def sized(name: str, volume: str, cpus: int) -> ServiceSpec:
        spec = with_volume(name, volume)
        return replace(spec, task=replace(spec.task, reservations=some_resources(cpus=cpus)))

    toy = Toy(nodes=1)
    for services in (("x", 40), ("y", 2)), (("y", 2), ("x", 40)):
        toy.apply_app(*(sized(name, *one) for name, one in zip("ab", services, strict=True)))
        toy.run(60, 2_000)
    toy.behaviour = lambda t: failed(t) if (t.replica.service, t.revision) == ("b", 2) else None
    toy.run(60, 2_000)
    toy.apply_app(sized("a", "x", 40), sized("b", "y", 2))
    toy.run(30)
    assert ready(toy) == [("a/1", 3), ("b/1", 3)]


def test_an_undo_goes_on_for_the_other_replicas_while_a_node_is_down() -> None:
    cluster = Real(nodes=2)
    for v, w in ("xy", "yx"):
        cluster.apply_app(scaled(with_volume("a", v), 2), scaled(with_volume("b", w), 2))
        cluster.run(60, 2_000)
    cluster.silent.append("n1")
    cluster.run(60, 5_000)
    cluster.do(UndoRelease(app=AppKey("default", "shop")))
    cluster.run(60, 2_000)
    assert [(name[0], revision) for name, revision in ready(cluster)] == [("a", 3), ("b", 3)]
