"""No replica starts with an empty volume while another node has its data, whatever came before."""

from dataclasses import replace

import pytest

from controlplane.state import indexes, last_uses
from controlplane.state.commands import RemoveNode, ReportTasks
from orb.ids import NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import Mode
from orb.work import Report
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import newest
from tests.reconcilers.volume_histories import Disks, Version, wrong_in
from tests.soak import blocks

WORLDS_PER_BLOCK = 15
API = Version("x", avoids="n1")


@pytest.mark.parametrize("block", blocks(60, tested=1))
def test_every_task_starts_with_its_data_and_a_simple_release_finishes(block: int) -> None:
    seeds = range(block * WORLDS_PER_BLOCK, (block + 1) * WORLDS_PER_BLOCK)
    assert {seed: wrong for seed in seeds if (wrong := wrong_in(seed))} == {}


def with_x_on_n2(first: Version) -> Disks:
    disks = Disks()
    disks.release(5, db=first)
    disks.release(20, api=API._replace(replicas=first.replicas), db=first)
    assert (disks.cluster.where("db/1"), disks.cluster.where("api/1")) == (["n1"], ["n2"])
    return disks


def test_two_services_do_not_share_an_empty_volume_while_its_data_is_on_another_node() -> None:
    disks = with_x_on_n2(Version("y"))
    disks.release(3, db=Version("@x"))
    disks.release(20, api=Version("y", 2), db=Version("y"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n2"], [])


def test_a_service_returns_to_a_former_volume_that_another_begins_to_share() -> None:
    disks = with_x_on_n2(Version("y"))
    disks.release(3, db=Version("@x"))
    disks.release(20, api=Version("y"), db=Version("@y"))
    assert disks.cluster.living() == ["api/1@None r4 NEW", "db/1@n2 r3 RUNNING"]
    disks = with_x_on_n2(Version("y"))
    disks.release(3, db=Version("x"))
    disks.release(20, api=Version("y"), db=Version("y"))
    assert disks.cluster.living() == ["api/1@n1 r4 RUNNING", "db/1@n1 r4 RUNNING"]


@pytest.mark.parametrize(("kind", "folder"), [("@", "/data"), ("#", "/image")])
def test_a_former_anonymous_volume_is_not_joined_with_a_named_one_of_another_node(
    kind: str, folder: str
) -> None:
    disks = with_x_on_n2(Version("y"))
    for volumes in (f"{kind}x", "z", "y"):
        disks.release(40, db=Version(volumes))
    disks.release(800, db=Version(f"{kind}y"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["n1"], [])
    messages = [
        one.message for each in disks.cluster.state.releases.values() for one in each.values()
    ]
    assert (
        f"db/1 must run on n1, but the data of its anonymous volume at {folder} is on n2"
    ) in "".join(messages)


def test_a_restored_service_does_not_share_its_volume_with_one_on_another_node() -> None:
    disks = with_x_on_n2(Version("@y"))
    disks.release(3, db=Version("z", is_broken=True))
    disks.release(3, db=Version("y"))
    disks.release(20, api=API, db=Version("xy", 2))
    assert disks.cluster.living() == [
        "api/1@n2 r2 RUNNING",
        "db/1@n1 r4 RUNNING",
        "db/2@n2 r5 RUNNING",
    ]


def test_a_replica_that_skipped_a_version_follows_the_volume_of_another_service() -> None:
    disks = with_x_on_n2(Version("y", 2))
    disks.release(3, db=Version("z", 2, is_broken=True))
    disks.release(20, db=Version("xz", 2))
    assert (disks.cluster.where("db/2"), disks.empty_starts) == (["n3"], [])


def test_a_replica_stays_with_its_data_if_another_service_has_used_the_volume_elsewhere() -> None:
    disks, two = Disks(), Version("x", 2)
    disks.release(20, db=two)
    disks.release(20, db=Version("x"))
    disks.release(20, db=Version("x"), worker=two)
    disks.release(20, db=two, worker=two)
    assert (disks.cluster.where("db/2"), disks.cluster.where("worker/2")) == (["n2"], ["n1"])
    disks.release(40, db=two._replace(avoids="n4"))
    assert disks.cluster.living() == ["db/1@n1 r5 RUNNING", "db/2@n2 r5 RUNNING"]


def global_after_two_on_n1(volumes: str) -> Disks:
    disks = Disks()
    for availability, mode in (
        (Availability.CORDONED, Mode.REPLICATED),
        (Availability.ACTIVE, Mode.GLOBAL),
    ):
        for node in ("n2", "n3", "n4"):
            disks.cluster.set_availability(node, availability)
        disks.release(20)
        disks.release(20, db=Version(volumes, 2, mode=mode))
    assert disks.cluster.where("db/2") == ["n2"]
    return disks


@pytest.mark.parametrize("volumes", ["x", "@", "#"])
def test_a_replica_that_was_global_is_updated_where_it_ran(volumes: str) -> None:
    disks = global_after_two_on_n1(volumes)
    disks.release(40, db=Version(volumes, 2, avoids="n4"))
    assert disks.cluster.living() == ["db/1@n1 r2 RUNNING", "db/2@n2 r2 RUNNING"]


@pytest.mark.parametrize("volumes", ["x", "@", "#"])
def test_a_replica_that_was_global_restarts_where_it_ran(volumes: str) -> None:
    disks = global_after_two_on_n1(volumes)
    cluster = disks.cluster
    cluster.behaviour = lambda _: None
    disks.release(40, db=Version(volumes, 2))
    cluster.do(ReportTasks(node=NodeName("n2"), reports=(failed(newest(cluster, "db/2")),)))
    cluster.run(20)
    assert cluster.living() == ["db/1@n1 r1 RUNNING", "db/2@n2 r1 RUNNING"]


def test_a_replica_waits_for_a_removed_node_although_another_has_its_new_volume() -> None:
    disks = with_x_on_n2(Version("y"))
    disks.release(40, db=Version("y"))
    disks.cluster.silent.append("n1")
    disks.cluster.run(20)
    disks.cluster.do(RemoveNode(node=NodeName("n1")))
    disks.release(40, db=Version("xy"))
    assert (disks.cluster.where("db/1"), disks.empty_starts) == (["-"], [])


def test_a_service_whose_image_has_lost_its_volume_is_free_to_move() -> None:
    disks = Disks()
    disks.release(5, db=Version("#"))
    disks.cluster.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=True, keeps=()
    )
    disks.cluster.run(5)
    disks.cluster.set_availability("n1", Availability.DRAINING)
    disks.cluster.run(20)
    assert disks.cluster.where("db/1") == ["n2"]


def test_a_volume_that_a_person_has_deleted_keeps_no_replica_waiting() -> None:
    disks = with_x_on_n2(Version("y"))
    disks.release(40, db=Version("y"))
    state = disks.cluster.state
    n2 = state.nodes[NodeName("n2")]
    indexes.put_node(state, replace(n2, left=(), facts=replace(n2.facts, volumes=())))
    disks.release(20, db=Version("xy"))
    assert disks.cluster.living() == ["db/1@n1 r4 RUNNING"]


def test_the_records_of_a_node_go_with_it() -> None:
    disks = with_x_on_n2(Version("y"))
    disks.release(40, db=Version("y"))
    disks.cluster.silent.append("n2")
    disks.cluster.run(20)
    disks.cluster.do(RemoveNode(node=NodeName("n2")))
    assert list(disks.cluster.state.used_on) == ["default.shop.y/1"]


def test_a_node_keeps_a_limited_number_of_records() -> None:
    cluster = Disks().cluster
    count = last_uses.USES_MAX + 1
    mounts = tuple(a_volume(f"v{number}", f"/v{number}") for number in range(count))
    cluster.apply_app(a_service_spec("db", mounts=mounts))
    cluster.run(2)
    assert len(cluster.state.nodes[NodeName("n1")].used) == last_uses.USES_MAX
