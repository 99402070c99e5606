"""Replicas return to the anonymous volumes that they had under servers whose data is lost."""

from pathlib import Path

import pytest

from controlplane.state.commands import DeleteApp
from controlplane.state.found_volumes import node_of
from controlplane.state.tables import Task
from orb.ids import AppKey
from orb.lifecycle import Availability, TaskState
from orb.work import Report
from tests.factories import a_replica_key, a_service_spec, a_task_spec, a_volume
from tests.reconcilers.restoring import Restored, anonymous
from tests.reconcilers.settling import runs_well
from tests.reconcilers.unnamed_volumes import service

DB = service("volume:1")


@pytest.fixture
def cluster(tmp_path: Path) -> Restored:
    return Restored(tmp_path)


def no_room_on_n4(task: Task) -> Report | None:
    report = Report(task=task.id, state=TaskState.FAILED, path_missing=True)
    return report if task.node == "n4" else None


@pytest.mark.parametrize("is_known", [True, False])
def test_it_waits_for_a_full_disk(cluster: Restored, *, is_known: bool) -> None:
    cluster.has("n4", anonymous(), is_full=is_known)
    cluster.behaviour = no_room_on_n4
    cluster.deploy(db=DB)
    assert cluster.where("db/1") == ["-"]
    assert "`node.hostname != n4`" in cluster.why()

    cluster.has("n4", anonymous())
    cluster.behaviour = runs_well
    cluster.run(60, step_ms=5_000)
    assert cluster.where("db/1") == ["n4"]


def test_a_constraint_lets_it_start_empty(cluster: Restored) -> None:
    cluster.has("n4", anonymous(), is_full=True)
    cluster.deploy(db=DB)
    cluster.deploy(db={**DB, "deploy": {"placement": {"constraints": ["node.hostname != n4"]}}})
    assert cluster.where("db/1") == ["n1"]


@pytest.mark.parametrize("owner", ["db/1", "side/1"])
def test_it_waits_for_a_cordoned_node_with_its_sidecar(cluster: Restored, owner: str) -> None:
    cluster.has("n4", anonymous(owner))
    cluster.set_availability("n4", Availability.CORDONED)
    cluster.deploy(db=DB, side={**DB, "network_mode": "service:db"})
    assert "uncordon n4" in cluster.why()

    cluster.set_availability("n4", Availability.ACTIVE)
    cluster.wait()
    assert cluster.where("db/1") == cluster.where("side/1") == ["n4"]


def test_data_comes_before_spreading(cluster: Restored) -> None:
    cluster.has("n4", anonymous("db/1"), anonymous("db/2"))
    cluster.deploy(db=service("volume:1", 3))
    assert [cluster.where(f"db/{one}") for one in (1, 2, 3)] == [["n4"], ["n4"], ["n1"]]


def test_a_person_chooses_between_two_copies(cluster: Restored) -> None:
    cluster.has("n4", anonymous())
    cluster.has("n5", anonymous())
    cluster.deploy(db=DB)
    assert "are on n4 and n5" in cluster.why()

    cluster.set_availability("n4", Availability.CORDONED)
    cluster.wait()
    assert cluster.where("db/1") == ["n5"]


@pytest.mark.parametrize("node", ["n3", "n4"])
@pytest.mark.parametrize("is_restored", [True, False])
def test_a_repeated_forget_leads_to_its_newer_volume(
    cluster: Restored, node: str, *, is_restored: bool
) -> None:
    cluster.deploy(db=DB)
    cluster.has("n1", anonymous())
    if is_restored:
        cluster.recover()
    cluster.has(node, anonymous())
    cluster.forget("n1")
    assert cluster.where("db/1") == [node if is_restored else "n2"]


@pytest.mark.parametrize("is_restored", [True, False])
def test_the_volume_of_a_failed_start_ties_nothing(cluster: Restored, *, is_restored: bool) -> None:
    if is_restored:
        cluster.recover()
    cluster.pulling = True
    cluster.deploy(db=DB)
    cluster.has("n1", anonymous())
    cluster.do(DeleteApp(app=AppKey("default", "shop")))
    cluster.set_availability("n1", Availability.CORDONED)
    cluster.wait()
    cluster.deploy(db=DB)
    assert cluster.where("db/1") == ["n2"]


def test_a_replica_that_has_run_without_the_volume_is_free(cluster: Restored) -> None:
    cluster.has("n4", anonymous())
    cluster.deploy(db=service())
    cluster.silent.append("n4")
    cluster.wait()
    assert cluster.where("db/1") == ["n1"]


def test_a_volume_that_another_mount_replaces_ties_nothing(cluster: Restored) -> None:
    cluster.has("n4", anonymous())
    cluster.set_availability("n4", Availability.CORDONED)
    cluster.deploy(db={**DB, "tmpfs": ["/d"]})
    assert cluster.where("db/1") == ["n1"]


def test_anonymous_volumes_tell_whose_the_named_ones_are(cluster: Restored) -> None:
    cluster.has("n4", "data", anonymous("db/3"))
    cluster.has("n5", "data", anonymous("db/2"))
    cluster.has("n6", "data")
    cluster.apply_app(a_service_spec("db", replicas=3, task=a_task_spec(mounts=(a_volume(),))))
    cluster.wait()
    assert [cluster.where(f"db/{one}") for one in (1, 2, 3)] == [["n6"], ["n5"], ["n4"]]


def test_two_marks_on_one_node_swap_no_named_volumes(cluster: Restored) -> None:
    cluster.has("n5", "data", anonymous("db/1"), anonymous("db/2"))
    cluster.has("n4", "data", anonymous("db/1"))
    cluster.apply_app(a_service_spec("db", replicas=2, task=a_task_spec(mounts=(a_volume(),))))
    cluster.wait()
    assert [cluster.where(f"db/{one}") for one in (1, 2)] == [["n4"], ["n5"]]


@pytest.mark.parametrize(("image", "node"), [("plain:1", "n2"), ("volume:1", "-")])
def test_a_sibling_shows_whether_it_has_volumes(cluster: Restored, image: str, node: str) -> None:
    cluster.has("n1")
    cluster.has("n4", anonymous("db/2"))
    cluster.set_availability("n4", Availability.CORDONED)
    cluster.deploy(db=service(image))
    cluster.deploy(db=service(image, 2))
    assert cluster.where("db/2") == [node]


def test_a_name_that_would_break_a_record_gets_no_mark(cluster: Restored) -> None:
    cluster.has("n4", f"a/1 {anonymous()}")
    assert cluster.state.used_on == {}


@pytest.mark.parametrize(("holders", "marked"), [(0, "n4"), (1, None), (2, None)])
def test_a_clone_gets_no_mark(cluster: Restored, holders: int, marked: str | None) -> None:
    for node in ("n1", "n2"):
        cluster.has(node, anonymous())
    for node in ("n1", "n2")[holders:]:
        cluster.has(node)
    cluster.has("n4", anonymous())
    assert node_of(cluster.state, a_replica_key("db/1")) == marked
