"""The records that a removed node gets back lead no replica to older data."""

from dataclasses import replace

import pytest

from controlplane.state import snapshots
from tests.reconcilers.rejoin_histories import Fleet, history, service
from tests.reconcilers.test_joiners import after_late
from tests.reconcilers.test_left_folders import DONE, on
from tests.reconcilers.test_renamed_nodes import rename


@pytest.mark.parametrize("seed", [*range(1, 13), 36, 335, 1487, 1506, 3249])
def test_they_do_no_harm(seed) -> None:
    """Not for every seed: in 0, both the app and the service of a bound folder get new names."""
    fleet = Fleet().play(steps := history(seed))
    assert (fleet.wrong, fleet.waiting()) == ([], []), steps
    assert fleet.toy.living()


@pytest.mark.parametrize(
    "steps",
    [
        "apply db:n:1, forget, apply db:m:1, join, undo",
        "apply db:nx:1, forget, apply db:m:1, wait, join, undo, wait",
        "apply db:n:1, down, forget, apply db:m:1, join, apply db:n:1",
        "apply db:m:2, forget, apply db:n:2, join, apply db:m:2",
        "apply db:n:1, switch, forget, apply db:n:1, join, switch, apply db:n:1",
        "apply db:b:1, down, forget, apply pg:b:1, down, join, apply db:b:1",
        "apply db:b:1, down, forget, apply db:b:1, apply web::1, wait, down, join, apply db:b:1",
        "apply db:b:1, switch, forget, apply db:b:1, join, switch, apply db:b:1",
        "apply db:b:1, switch, forget, apply db:b:1, switch, join, apply db:b:1",
    ],
)
def test_data_that_was_written_under_another_name_is_newer(steps) -> None:
    fleet = Fleet().play(steps.split(", "))
    assert (fleet.wrong, fleet.waiting()) == ([], [])


def test_an_explicit_name_is_found_under_another_key() -> None:
    fleet = Fleet().play(["apply db:n:1", "forget", "apply db::1", "join", "apply db:m:1"])
    assert (fleet.wrong, fleet.toy.where("db/1")) == ([], ["n1"])


@pytest.mark.parametrize("between", ["down", "scale 0", "down, forget, join"])
def test_a_database_that_returns_as_global_starts_on_each_node(between) -> None:
    fleet = Fleet().play(["apply db:b:1", *between.split(", "), "apply db:b:g", "wait"])
    assert (len(fleet.toy.living()), fleet.toy.release()[1]) == (4, DONE)


@pytest.mark.parametrize("count", [1, 2])
@pytest.mark.parametrize("between", ["down", "down, forget, join"])
def test_a_database_that_was_global_for_a_while_has_its_own_files(between, count) -> None:
    fleet = Fleet().play([first := f"apply db:b:{count}", "wait"])
    before = fleet.toy.living()
    fleet.play([*between.split(", "), "apply db:b:g", "wait", first, "wait"])
    assert fleet.toy.living() == before


def test_nodes_keep_the_numbers_of_a_database_that_was_global_before() -> None:
    fleet = Fleet().play(["apply db:b:g"])
    before = fleet.toy.living()
    fleet.play(["down", "apply db:b:1:n3", "down", "apply db:b:g"])
    assert fleet.toy.living() == before


def test_a_folder_that_another_service_already_had_elsewhere_is_not_newer() -> None:
    fleet = Fleet().play([])
    toy = fleet.toy
    toy.apply_app(on("n1", service("api:b:1")))
    fleet.play(["wait"])
    toy.apply_app(on("n1", service("api:b:1")), on("n2", service("db:b:1")))
    left = fleet.play(["wait", "down"]).toy.state.nodes["n2"].left
    fleet.play(["forget"])
    toy.state = snapshots.restored(snapshots.chunks(toy.state))
    assert [*toy.state.removed_nodes] == ["n2"]
    assert fleet.play(["join"]).toy.state.nodes["n2"].left == left != ()


def test_a_further_replica_keeps_its_records_while_the_first_one_runs() -> None:
    fleet = Fleet().play(["apply db:b:2", "scale 1"])
    before = {name: node.left for name, node in fleet.toy.state.nodes.items()}
    fleet.play(["forget 2", "join"])
    assert {name: node.left for name, node in fleet.toy.state.nodes.items()} == before


SPLIT = [
    ("bx", "forget, apply db:b:1, wait, join"),
    ("bx", "down, forget, apply db:b:1, join"),
    ("bx", "down, forget, apply db:b:1, down, join"),
    ("xn", "down, forget, apply db:n:1, down, join"),
    ("xy", "down, forget, apply db:y:1, down, join"),
    ("x@", "down, forget, apply db:@:1, down, join"),
]


@pytest.mark.parametrize(("volumes", "between"), SPLIT)
@pytest.mark.parametrize("key", ["", "z"])
def test_a_further_volume_does_not_lead_back_to_older_data(volumes, between, key) -> None:
    whole = f"apply db:{volumes}:1"
    fleet = Fleet().play([whole, *between.split(", ")])
    running = fleet.toy.living()
    fleet.play([whole])
    assert ([one for one in fleet.toy.living() if "RUNNING" in one], fleet.wrong) == (running, [])
    fleet.play(["wait", whole.replace("x", key), "wait"])
    assert (fleet.toy.release()[1], fleet.waiting(), fleet.wrong) == (DONE, [], [])


@pytest.mark.parametrize(("volumes", "between"), SPLIT[:3])
def test_a_constraint_chooses_the_older_data(volumes, between) -> None:
    fleet = Fleet().play([f"apply db:{volumes}:1", *between.split(", ")])
    fleet.toy.apply_app(on("n4", service(f"db:{volumes}:1")))
    fleet.play(["wait", f"apply db:{volumes}:1", "wait"])
    assert (fleet.toy.where("db/1"), fleet.toy.release()[1]) == (["n4"], DONE)


@pytest.mark.parametrize("start", ["reinstall, apply db:fx:1", "apply db:fx:1, forget, join"])
@pytest.mark.parametrize(
    "then",
    [
        "apply db:fy:1:n2, undo",
        "apply db:fy:1:n2 api:!:1, wait",
        "apply db:f:1:n2, down, apply db:fx:1",
    ],
)
def test_a_removal_does_not_count_once_the_replica_has_used_its_volume(start, then) -> None:
    toy = Fleet().play(f"{start}, {then}, wait".split(", ")).toy
    assert (toy.where("db/1"), toy.release()[1]) == (["n1"], DONE)


def test_another_user_of_the_volume_does_not_open_the_way_to_older_data() -> None:
    steps = "apply db:bx:1, down, forget, apply db:b:1, join, apply db:b:1 api:x:1"
    assert Fleet().play([*steps.split(", "), "apply db:bx:1 api:x:1", "wait"]).wrong == []


def test_a_new_name_of_the_node_does_not_open_the_way_to_older_data() -> None:
    fleet = Fleet().play(["apply db:fx:1", "down", "forget", "apply db:f:1", "join"])
    rename(fleet.toy, "n1", "store")
    assert "store" not in fleet.play(["apply db:fx:1"]).toy.where("db/1")


def test_a_reinstalled_node_has_the_newest_data_of_a_global_service() -> None:
    steps = "reinstall, apply db:n:1:n2, switch, apply db:n:g:n3, down, apply db:n:1"
    assert Fleet().play(steps.split(", ")).toy.where("db/1") == ["n3"]


def test_older_rules_keep_no_records() -> None:
    fleet = Fleet()
    fleet.toy.state.rules = 2
    assert fleet.play(["apply db:x:1", "down"]).toy.state.nodes["n1"].left
    assert fleet.play(["forget", "join"]).toy.state.nodes["n1"].left == ()


@pytest.mark.parametrize(("machine", "is_same"), [("1-", True), ("1-2", False)])
def test_unused_folders_return_with_the_same_disk(machine, is_same) -> None:
    fleet = Fleet().play(["apply db:b:1", "apply web::1", "wait"])
    before = fleet.toy.state.nodes["n4"].unused_folders
    (old,) = fleet.play(["forget"]).away
    fleet.away = [replace(old, machine=machine, address=old.address if is_same else "10.9.9.9")]
    assert before
    assert fleet.play(["join"]).toy.state.nodes["n4"].unused_folders == (before if is_same else ())


def test_a_replica_that_has_other_folders_elsewhere_gets_no_record() -> None:
    fleet = Fleet().play(["apply db:b:1", "down", "forget", "apply db:f:1", "join"])
    assert fleet.toy.state.nodes["n4"].left == ()


def test_an_old_version_does_not_wait_for_a_removed_node_with_an_older_copy() -> None:
    fleet = Fleet().play(["apply db:x:1", "forget"])
    held_up = after_late(service("db:y:1")), service("late::1:n9")
    fleet.toy.apply_app(*held_up)
    assert fleet.play(["wait", "scale 0", "scale 1"]).toy.where("db/1") == ["n2"]
    fleet.play(["forget"]).toy.apply_app(*held_up)
    assert fleet.play(["join last"]).toy.where("db/1") == ["n2"]


def test_a_node_that_was_never_removed_is_not_outdated_for_lack_of_a_record() -> None:
    steps = "apply db:n:1:n2, switch, apply pg:n:g:n3, down, apply db:n:1"
    assert Fleet().play(steps.split(", ")).toy.where("db/1") == ["n3"]


def test_the_folders_of_other_replicas_do_not_replace_that_of_the_first() -> None:
    fleet = Fleet().play(["apply db:b:3", "scale 0", "forget", "down", "join", "apply db:b:1"])
    assert (fleet.toy.where("db/1"), fleet.wrong) == (["n4"], [])
