"""A pending task of an older revision does not hold up the one that shares its data."""

import pytest

from orb.lifecycle import ReleaseStatus
from tests.reconcilers.volume_histories import Disks, Version


@pytest.mark.parametrize("replicas", [2, 3])
def test_a_release_repairs_a_constraint_that_kept_replicas_from_their_data(replicas: int) -> None:
    disks, db = Disks(), Version("x")
    disks.release(20, db=db)
    disks.release(20, db=db, api=Version("x", replicas, avoids="n1"))
    disks.release(60, db=db, api=Version("x", replicas))
    running = [f"api/{number}@n1 r3 RUNNING" for number in range(1, replicas + 1)]
    assert disks.cluster.living() == [*running, "db/1@n1 r1 RUNNING"]
    assert disks.cluster.release() == (3, ReleaseStatus.DONE, "")
