"""A new image finds the data of its `VOLUME`, whatever versions came in between."""

import pytest

from orb.lifecycle import ReleaseStatus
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
