"""A version returns to its named volumes after one with an anonymous volume on another node."""

from dataclasses import replace

import pytest

from controlplane.state import indexes
from orb.lifecycle import ReleaseStatus
from tests.reconcilers.volume_histories import Disks, Version

ELSEWHERE = Version("@", avoids="n1")


def after(*versions: Version) -> Disks:
    disks = Disks()
    for version in versions:
        disks.release(800 if version.is_broken else 40, db=version)
    assert disks.empty_starts == []
    return disks


def serves_on(disks: Disks) -> list[str]:
    assert disks.cluster.release()[1] is ReleaseStatus.DONE
    return disks.cluster.where("db/1")


@pytest.mark.parametrize("volumes", ["@", "#", "@y"])
def test_a_rollback_finds_its_volume(volumes: str) -> None:
    broken = ELSEWHERE._replace(volumes=volumes, is_broken=True)
    assert serves_on(after(Version("x"), broken)) == ["n1"]


def test_a_corrected_version_finds_its_data_after_a_rollback() -> None:
    broken = ELSEWHERE._replace(is_broken=True)
    assert serves_on(after(Version("x"), broken, Version("@"))) == ["n2"]


@pytest.mark.parametrize("seconds", [4, 40], ids=["rolling", "done"])
@pytest.mark.parametrize("volumes", ["#", "#x", "#y"])
@pytest.mark.parametrize(
    "between", [Version("x", avoids="n1"), Version("x", is_broken=True), Version("x", replicas=0)]
)
def test_a_new_image_keeps_the_data_that_has_served(
    seconds: int, volumes: str, between: Version
) -> None:
    disks = after(Version("x"))
    disks.release(seconds, db=ELSEWHERE._replace(volumes="#"))
    disks.release(20, db=between)
    new = Version(volumes).spec("db")
    container = replace(new.task.container, image="db-with-volume:2")
    disks.cluster.apply_app(replace(new, task=replace(new.task, container=container)))
    disks.cluster.run(40, step_ms=2_000)
    assert disks.empty_starts == []


@pytest.mark.parametrize("volumes", ["@", "#"])
def test_a_version_that_needs_both_does_not_start(volumes: str) -> None:
    disks = after(Version("x"), ELSEWHERE._replace(volumes=volumes), Version(f"{volumes}x"))
    assert disks.cluster.living() == ["db/1@n2 r2 RUNNING"]


def test_a_home_that_the_first_release_gave_for_nfs_yields_to_the_first_local_data() -> None:
    disks = after(Version(""))
    state = disks.cluster.state
    (replica,) = state.replicas.values()
    indexes.put_replica(state, replace(replica, home="n1"))
    disks.release(40, db=ELSEWHERE)
    assert [state.replicas[replica.key].home] == serves_on(disks) == ["n2"]
