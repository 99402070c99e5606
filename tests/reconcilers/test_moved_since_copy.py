"""Restored servers do not start a database on a volume that it may have left since the copy."""

from pathlib import Path

import pytest

from controlplane.scheduler.place import Scheduler
from controlplane.state.commands import RenameNode, RestartServices
from orb.ids import AppKey, Millis, NodeName
from orb.spec import ServiceSpec
from tests.factories import a_service_spec, a_task_spec, a_volume
from tests.reconcilers.restoring import Restored, anonymous
from tests.reconcilers.unnamed_volumes import service


def using(volume: str, name: str = "db", image: str = "app:v1") -> ServiceSpec:
    task = a_task_spec(image=image, mounts=(a_volume(volume),))
    return a_service_spec(name, replicas=1, task=task)


@pytest.fixture
def copied(tmp_path: Path) -> Restored:
    cluster = Restored(tmp_path)
    cluster.apply_app(using("data"))
    cluster.wait()
    cluster.has("n1", "data")
    return cluster


@pytest.fixture
def moved(copied: Restored) -> Restored:
    copied.recover()
    copied.has("n3", "data2")
    copied.lacks_task()
    copied.wait()
    assert copied.where("db/1") == ["-"]
    return copied


@pytest.mark.parametrize("name", ["db", "renamed"])
def test_it_waits_for_the_newest_manifest(moved: Restored, name: str) -> None:
    assert "n3 has the volume data2" in moved.why()
    moved.apply_app(using("data2", name))
    moved.run(90, step_ms=5_000)
    assert moved.living() == [f"{name}/1@n3 r2 RUNNING"]
    ready = [one.node for one in moved.state.events if one.kind == "task.ready"]
    assert ready == ["n1", "n3"]


def test_it_goes_on_if_the_volume_is_that_of_another_service(moved: Restored) -> None:
    moved.apply_app(using("data"), using("data2", "files"))
    moved.wait()
    assert moved.where("db/1") == ["n1"]


def test_a_restart_ends_the_wait_but_no_other_release_does(moved: Restored) -> None:
    moved.apply_app(using("data", image="app:v2"))
    moved.run(1_800, step_ms=60_000)
    assert "`orbctl rollout restart -e default shop/db`" in moved.why()

    moved.do(RestartServices(app=AppKey("default", "shop"), services=("db",)))
    moved.wait()
    assert moved.where("db/1") == ["n1"]
    moved.lacks_task()
    moved.wait()
    assert moved.where("db/1") == ["n1"]


@pytest.mark.parametrize("missing", ["recovery", "volume", "end"])
def test_it_needs_all_signs(copied: Restored, missing: str) -> None:
    if missing != "recovery":
        copied.recover()
    copied.has("n3", "data" if missing == "volume" else "data2")
    if missing != "end":
        copied.lacks_task()
    copied.wait()
    assert copied.where("db/1") == ["n1"]


def test_other_nodes_get_a_minute_to_report(moved: Restored) -> None:
    moved.has("n3")
    lost = min(moved.state.tasks.values(), key=lambda task: task.id)
    scheduler = Scheduler(why_data_waits=lambda: "a node is missing")
    assert not scheduler.schedule(moved.state, Millis(lost.since + 59_000)).commands
    assert scheduler.schedule(moved.state, Millis(lost.since + 60_000)).commands


def test_it_waits_if_it_has_had_anonymous_volumes_elsewhere(tmp_path: Path) -> None:
    cluster = Restored(tmp_path)
    cluster.deploy(db=service("volume:1"))
    cluster.recover()
    cluster.has("n3", anonymous())
    cluster.lacks_task()
    cluster.wait()
    assert "anonymous volumes on n3" in cluster.why()

    cluster.forget("n1")
    assert cluster.where("db/1") == ["n3"]


def test_the_steps_for_a_renamed_node_end_that_wait(tmp_path: Path) -> None:
    cluster = Restored(tmp_path)
    cluster.deploy(db=service("volume:1"))
    cluster.has("n1", anonymous())
    cluster.recover()
    cluster.silent.append("n1")
    cluster.has("db1", anonymous())
    cluster.wait()
    cluster.forget("db1")
    cluster.do(RenameNode(node=NodeName("n1"), name=NodeName("db1")))
    cluster.silent.clear()
    cluster.has("db1", anonymous())
    cluster.wait()
    assert cluster.where("db/1") == ["db1"]


def test_a_left_over_volume_that_the_copy_knows_is_no_sign(copied: Restored) -> None:
    copied.has("n3", "logs")
    copied.recover()
    copied.lacks_task()
    copied.wait()
    assert copied.where("db/1") == ["n1"]
