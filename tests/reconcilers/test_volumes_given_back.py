"""A replica gets a former volume back after versions whose volumes are on another node."""

from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Placement, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.test_joiners import Real


def a_database(volumes: str, replicas: int = 1, image: str = "db") -> ServiceSpec:
    """It has a volume for each letter."""
    mounts = tuple(a_volume(each, f"/{each}") for each in volumes)
    return a_service_spec("db", replicas=replicas, image=image, mounts=mounts)


def a_cluster(replicas: int = 1) -> Real:
    """The database has y on the first nodes; another service has x, each one node further."""
    cluster = Real(nodes=3)
    cluster.behaviour = lambda task: Report(
        task=task.id,
        state=TaskState.RUNNING,
        ready=cluster.state.spec_of(task).container.image != "broken",
    )
    placement = Placement(constraints=("node.name != n1",))
    other = a_service_spec(replicas=replicas, mounts=(a_volume("x", "/x"),), placement=placement)
    for more in ((), (other,)):
        cluster.apply_app(a_database("y", replicas), *more)
        cluster.run(20)
    assert (cluster.where("db/1"), cluster.where("web/1")) == (["n1"], ["n2"])
    return cluster


def test_a_volume_is_found_again_after_a_release_that_could_not_mount_it() -> None:
    cluster = a_cluster()
    for volumes in ("x", "xy", "x", "y"):
        cluster.apply_app(a_database(volumes))
        cluster.run(20)
    assert cluster.living() == ["db/1@n1 r6 RUNNING"]


def test_a_rollback_returns_to_its_volume_after_two_failed_releases() -> None:
    cluster = a_cluster()
    cluster.apply_app(a_database("x", image="broken"))
    cluster.run(10)
    cluster.apply_app(a_database("xy"))
    cluster.run(800, step_ms=10_000)
    assert cluster.release()[:2] == (5, ReleaseStatus.DONE)
    assert cluster.where("db/1") == ["n1"]


def test_a_replica_stays_with_its_volume_if_only_others_ran_the_version_between() -> None:
    cluster = a_cluster(replicas=2)
    cluster.apply_app(a_database("xz", 2, image="broken"))
    cluster.run(10)
    assert cluster.living() == ["db/1@n2 r3 RUNNING", "db/2@n2 r1 RUNNING"]
    cluster.apply_app(a_database("yz", 2))
    cluster.run(20)
    assert cluster.where("db/2") == ["n2"]
