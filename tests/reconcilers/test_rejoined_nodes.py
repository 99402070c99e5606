"""Replicas find their data on a node that was removed and has joined again."""

from dataclasses import replace

import pytest

from controlplane.api.idle_data import with_former_data
from controlplane.state import removed_nodes, snapshots
from controlplane.state.commands import RegisterNode, RemoveNode
from orb.lifecycle import Availability
from tests.reconcilers.rejoin_histories import SHOP, Fleet
from tests.reconcilers.test_database_folders import db, prepared
from tests.reconcilers.test_left_folders import DONE, down
from tests.reconcilers.test_renamed_nodes import rename, silence
from tests.reconcilers.test_several_folders import release
from tests.reconcilers.test_taken_room import sized
from tests.reconcilers.volume_histories import Disks, Version


def forget(toy, node):
    """Remove the node, and return the facts with which it can join again."""
    facts = toy.state.nodes[node].facts
    silence(toy, node)
    toy.do(RemoveNode(node=node))
    toy.state = snapshots.restored(snapshots.chunks(toy.state))
    return facts


def with_data_on_n2(volumes):
    disks = Disks()
    disks.release(20, db=Version(volumes, avoids="n1"))
    assert disks.cluster.where("db/1") == ["n2"]
    return disks, disks.cluster


def pause(disks, how, volumes):
    services = {"down": {}, "zero": {"db": Version(volumes, 0)}, "without": {"db": Version("")}}
    disks.release(800, **services[how])


@pytest.mark.parametrize("added", ["", "y"])
@pytest.mark.parametrize("how", ["down", "zero", "without"])
@pytest.mark.parametrize(("volumes", "when"), [("x", "before"), ("x", "after"), ("@", "before")])
def test_a_service_returns_to_its_volume(volumes, when, how, added) -> None:
    disks, toy = with_data_on_n2(volumes)
    if when == "before":
        pause(disks, how, volumes)
    facts = forget(toy, "n2")
    pause(disks, how, volumes)
    toy.do(RegisterNode(facts=facts))
    disks.release(40, db=Version(volumes + added))
    assert (toy.where("db/1"), disks.empty_starts) == (["n2"], [])


@pytest.mark.parametrize("how", ["down", "zero"])
def test_a_database_returns_to_its_bound_folder(how) -> None:
    toy, written = prepared()
    release(toy, db())
    (own,) = toy.where("db/1")
    down(toy) if how == "down" else release(toy, db(0))
    toy.do(RegisterNode(facts=forget(toy, own)))
    written.update(toy.state.nodes)  # older copies
    assert release(toy, db(), sized("load", 30, on=own)) is DONE
    assert toy.where("db/1") == [own]


@pytest.mark.parametrize("volumes", ["x", "xy", "@", "#x"])
@pytest.mark.parametrize("then", ["runs", "down", "removed"])
def test_data_that_was_written_elsewhere_meanwhile_is_newer(volumes, then) -> None:
    disks, toy = with_data_on_n2(volumes)
    disks.release(20)
    away = [forget(toy, "n2")]
    disks.release(20, db=Version(volumes, avoids="n1"))
    assert toy.where("db/1") == ["n3"]
    if then != "runs":
        disks.release(20)
    if then == "removed":
        away.append(forget(toy, "n3"))
    for facts in away:
        toy.do(RegisterNode(facts=facts))
    assert (toy.state.nodes["n2"].left, toy.state.nodes["n2"].used) == ((), ())
    disks.release(40, db=Version(volumes, tag=":2"))
    assert (toy.where("db/1"), toy.release()[1]) == (["n3"], DONE)


def test_a_bound_folder_that_is_in_use_elsewhere_is_newer() -> None:
    toy, _ = prepared()
    release(toy, db())
    (old,) = toy.where("db/1")
    down(toy)
    facts = forget(toy, old)
    release(toy, db())
    toy.do(RegisterNode(facts=facts))
    assert toy.state.nodes[old].left == ()


@pytest.mark.parametrize("volumes", ["x", "@"])
def test_an_empty_machine_with_that_name_attracts_nothing(volumes) -> None:
    disks, toy = with_data_on_n2(volumes)
    disks.release(20)
    toy.do(RegisterNode(facts=replace(forget(toy, "n2"), volumes=())))
    toy.set_availability("n2", Availability.CORDONED)
    disks.release(40, db=Version(volumes))
    assert toy.where("db/1") == ["n1"]


@pytest.mark.parametrize("volumes", ["x", "@"])
def test_the_records_wait_for_a_disk_that_is_mounted_late(volumes) -> None:
    disks, toy = with_data_on_n2(volumes)
    disks.release(20)
    facts = forget(toy, "n2")
    toy.do(RegisterNode(facts=replace(facts, volumes=())))
    toy.do(RegisterNode(facts=facts))
    disks.release(40, db=Version(f"{volumes}y"))
    assert (toy.where("db/1"), disks.empty_starts, toy.state.removed_nodes) == (["n2"], [], {})


@pytest.mark.parametrize("other", [{"machine": "0-1"}, {"volumes": ("default.shop.x",)}])
def test_volumes_that_an_empty_machine_creates_do_not_bring_them_back(other) -> None:
    disks, toy = with_data_on_n2("xy")
    disks.release(20)
    facts = replace(forget(toy, "n2"), **other)
    toy.do(RegisterNode(facts=replace(facts, volumes=())))
    toy.do(RegisterNode(facts=facts))
    assert toy.state.nodes["n2"].left == ()


@pytest.mark.parametrize(
    ("steps", "apps"),
    [
        ("apply db:b:1, forget, wait", [SHOP]),
        ("apply db:@:1, forget, wait", [SHOP]),
        ("apply db:x:1, forget, down, apply db:x:1", [SHOP]),
        ("apply db:bx:1, forget, wait", []),
    ],
)
def test_a_drain_names_the_data_that_a_service_has_left_meanwhile(steps, apps) -> None:
    fleet = Fleet().play(steps.split(", "))
    name, state = fleet.away[0].name, fleet.toy.state
    fleet.play(["join", "wait"]).toy.set_availability(name, Availability.DRAINING)
    assert with_former_data(state, state.nodes[name]) == apps


def test_a_volume_that_was_deleted_meanwhile_has_no_record() -> None:
    disks, toy = with_data_on_n2("xy")
    disks.release(20)
    toy.do(RegisterNode(facts=replace(forget(toy, "n2"), volumes=("default.shop.y",))))
    node = toy.state.nodes["n2"]
    assert [*node.left, *(use.key for use in node.used)] == ["default.shop.y/1"] * 2


def test_a_node_that_is_renamed_to_that_name_gets_no_records() -> None:
    disks, toy = with_data_on_n2("x")
    disks.release(20)
    forget(toy, "n2")
    rename(toy, "n3", "n2")
    assert (toy.state.removed_nodes, toy.state.nodes["n2"].used) == ({}, ())


def test_only_the_last_nodes_with_data_are_kept(monkeypatch) -> None:
    monkeypatch.setattr("controlplane.state.removed_nodes.REMOVED_MAX", 2)
    disks = Disks()
    disks.release(20, db=Version("x", 3))
    for node in ("n1", "n2", "n3", "n4"):
        forget(disks.cluster, node)
    assert [*disks.cluster.state.removed_nodes] == ["n2", "n3"]


@pytest.mark.parametrize("volumes", ["", "y"])
@pytest.mark.parametrize("seconds", [1, 4_000])
def test_a_release_without_the_lost_volume_does_not_start_the_old_version(volumes, seconds) -> None:
    disks, toy = with_data_on_n2("x")
    forget(toy, "n2")
    toy.run(seconds, step_ms=50 * seconds)
    disks.release(40, db=Version(volumes))
    assert (toy.living(), disks.empty_starts) == (["db/1@n1 r2 RUNNING"], [])
    assert toy.release()[1] is DONE


def test_a_late_disk_keeps_the_records_that_the_node_has_gained() -> None:
    disks, toy = with_data_on_n2("x")
    disks.release(20)
    facts = forget(toy, "n2")
    toy.do(RegisterNode(facts=replace(facts, volumes=())))
    disks.release(20, api=Version("y", avoids="n1"))
    toy.do(RegisterNode(facts=replace(facts, volumes=(*facts.volumes, "default.shop.y"))))
    used = [use.key for use in toy.state.nodes["n2"].used]
    assert used == ["default.shop.x/1", "default.shop.y/1"]


def test_an_old_version_does_not_wait_for_a_node_that_is_back_without_its_data() -> None:
    _, toy = with_data_on_n2("x")
    (task,) = toy.state.tasks_at("n2")
    facts = forget(toy, "n2")
    assert removed_nodes.awaited_by(toy.state, task) == "n2"
    toy.do(RegisterNode(facts=replace(facts, volumes=())))
    assert removed_nodes.awaited_by(toy.state, task) is None


@pytest.mark.parametrize(
    ("changes", "node"),
    [({}, "n2"), ({"machine": "0-1"}, "n2"), ({"machine": "0-1", "address": "10.9.9.9"}, "n1")],
    ids=["old agent", "upgraded agent", "another machine"],
)
@pytest.mark.parametrize("how", ["down", "zero"])
def test_a_bound_folder_is_found_after_a_longer_removal(how, changes, node) -> None:
    toy, _ = prepared()
    toy.set_availability("n1", Availability.CORDONED)
    release(toy, db())
    toy.set_availability("n1", Availability.ACTIVE)
    down(toy) if how == "down" else release(toy, db(0))
    facts = forget(toy, "n2")
    toy.run(20, step_ms=2_000)
    toy.do(RegisterNode(facts=replace(facts, **changes)))
    assert (release(toy, db()), toy.where("db/1")) == (DONE, [node])
