"""A new image finds the data of its `VOLUME`, whatever versions came in between."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import under_way
from controlplane.scheduler.place import schedule
from orb.ids import NodeName
from orb.lifecycle import Availability, ReleaseStatus
from tests.api.looks import a_look
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.image_histories import wrong_in
from tests.reconcilers.volume_histories import Disks, Version
from tests.soak import blocks

WORLDS_PER_BLOCK = 20
NEW = Version("#", tag=":4")
BROKEN = (Version("", is_broken=True), Version("@", is_broken=True, avoids="n1"))
AWAY = NEW._replace(avoids="n1")


@pytest.mark.parametrize("block", blocks(100, tested=1))
def test_every_image_starts_with_the_data_that_counts(block: int) -> None:
    seeds = range(block * WORLDS_PER_BLOCK, (block + 1) * WORLDS_PER_BLOCK)
    assert {seed: wrong for seed in seeds if (wrong := wrong_in(seed))} == {}


def after(first: Version, *unfinished: Version) -> Disks:
    disks = Disks()
    disks.release(20, db=first)
    for version in unfinished:
        disks.release(3, db=version)
    return disks


@pytest.mark.parametrize(
    "between",
    [
        (Version("x", 0), *BROKEN),
        (Version(""), Version("", 0)),
        BROKEN,
    ],
    ids=["released at 0 replicas", "scaled to 0", "two broken ones"],
)
def test_the_data_of_the_last_version_that_served_is_not_left(between: tuple[Version, ...]) -> None:
    disks = after(Version("#"), *between)
    disks.release(40, db=AWAY)
    assert (disks.empty_starts, disks.cluster.release()[1]) == ([], ReleaseStatus.ROLLING)
    disks.release(40, db=Version("#"))
    assert (disks.empty_starts, disks.cluster.where("db/1")) == ([], ["n1"])


def test_a_waiting_task_does_not_start_elsewhere_once_it_is_outdated() -> None:
    disks = after(Version("#"), Version("#", 0, tag=":2"), Version("#x", avoids="n1", tag=":2"))
    disks.release(40, db=NEW)
    assert (disks.empty_starts, disks.cluster.living()) == ([], ["db/1@n1 r4 RUNNING"])


@pytest.mark.parametrize("good", ["x", ""])
def test_a_new_image_follows_the_data_of_a_version_that_was_rolled_back(good: str) -> None:
    disks = after(Version(good))
    disks.release(800, db=Version("#", is_broken=True, avoids="n1"))
    disks.release(40, db=NEW)
    assert (disks.empty_starts, disks.cluster.living()) == ([], ["db/1@n2 r4 RUNNING"])


def test_that_data_does_not_hold_up_the_good_version() -> None:
    disks = after(Version("x"))
    disks.release(800, db=Version("#", is_broken=True, avoids="n1"))
    disks.release(40, db=Version("x", tag=":2"))
    assert disks.cluster.living() == ["db/1@n1 r4 RUNNING"]


def test_a_service_may_move_once_a_version_without_the_volume_has_served() -> None:
    disks = after(Version("#"))
    disks.release(40, db=Version(""))
    disks.release(40, db=Version("", avoids="n1", tag=":2"))
    assert disks.cluster.living() == ["db/1@n2 r3 RUNNING"]


def test_an_image_that_has_run_without_the_volume_is_not_tied_to_it() -> None:
    disks = after(Version("#"), *BROKEN)
    disks.release(40, db=Version("@x"))
    assert (disks.empty_starts, disks.cluster.living()) == ([], ["db/1@n2 r4 RUNNING"])


@pytest.mark.parametrize("away", ["down", "drained"])
def test_no_replica_waits_for_data_that_a_good_version_has_left(away: str) -> None:
    disks = after(Version("#", 2))
    disks.release(60, db=Version("", 2))
    disks.release(60, db=Version("", 2, avoids="n2", tag=":2"))
    if away == "down":
        disks.cluster.silent = ["n2"]
    else:
        disks.cluster.set_availability("n2", Availability.DRAINING)
    disks.cluster.run(30, 2_000)
    disks.release(100, db=Version("#", 2, tag=":3"))
    assert disks.cluster.release() == (4, ReleaseStatus.DONE, "")
    assert disks.cluster.state.tasks_at(NodeName("n2")) == []


@pytest.mark.parametrize("volumes", ["", "@", "#", "@#"])
@pytest.mark.parametrize(("folder", "node"), [("/image", "n2"), ("/data", "n1")])
def test_the_remedy_for_anonymous_data_on_two_nodes_works(
    volumes: str, folder: str, node: str
) -> None:
    disks, version = after(Version("#"), *BROKEN), Version(volumes, tag=":4")
    disks.release(40, db=version)
    cluster = disks.cluster
    why = (
        "shop: release 4 is rolling: db 0 of 1 updated (db/1 must run on n2, but the data of its "
        "anonymous volume at /image is on n1, so the old one stays: use a new named volume at "
        "/image or at /data, which is then empty, and copy the data into it)"
    )
    assert list(under_way(replace(a_look(cluster.state), now=cluster.now), Filter())) == [why]
    task = version.spec("db").task
    others = (one for one in task.container.mounts if one.target != folder)
    mounts = (*others, a_volume("new", folder))
    cluster.apply_app(a_service_spec("db", replicas=1, image=task.container.image, mounts=mounts))
    cluster.run(40, 2_000)
    assert (cluster.release(), cluster.where("db/1")) == ((5, ReleaseStatus.DONE, ""), [node])


def test_the_scheduler_names_the_same_remedy() -> None:
    disks = after(Version("#"), *BROKEN)
    disks.release(10, db=NEW._replace(replicas=0))
    disks.release(10, db=NEW)
    cluster = disks.cluster
    why = (
        "its anonymous volume at /image would be empty on n2: that data is on n1. Use a new named "
        "volume at /image or at /data, which is then empty, and copy the data into it"
    )
    assert list(schedule(cluster.state, cluster.now).pending.values()) == [why]


def test_another_key_is_no_remedy_then_for_a_service_with_a_named_volume() -> None:
    disks = after(Version("#"), *BROKEN)
    disks.release(10, db=Version("@x", 0, tag=":4"))
    disks.release(10, db=Version("@x", tag=":4"))
    cluster = disks.cluster
    why = (
        "its anonymous volume at /image would be empty on n2: that data is on n1. Use a new named "
        "volume at /image, which is then empty, and copy the data into it"
    )
    assert list(schedule(cluster.state, cluster.now).pending.values()) == [why]


@pytest.mark.parametrize("count", [9, 12])
def test_many_unfinished_versions_do_not_hide_the_data_of_the_good_one(count):
    unfinished = (Version("#", is_broken=True, tag=f":b{number}") for number in range(count))
    disks = after(Version("#"), *unfinished, *BROKEN)
    disks.release(40, db=NEW)
    assert disks.empty_starts == []


@pytest.mark.parametrize("count", [2, 12])
def test_nor_do_many_versions_without_replicas(count):
    off = (Version("#", 0, tag=f":o{number}") for number in range(count))
    unfinished = (Version("#", is_broken=True, tag=f":b{number}") for number in range(count))
    disks = after(Version("#"), *off, *unfinished, *BROKEN)
    disks.release(40, db=Version("#"))
    assert disks.empty_starts == []
