"""A release that needs more does not keep a replica down, and is not done while it would."""

from dataclasses import replace

import pytest

from controlplane.state.commands import SetLabels
from orb.ids import NodeName
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Mode, Placement, ServiceSpec, UpdateConfig, UpdateOrder
from tests.factories import a_service_spec, a_volume, some_resources
from tests.reconcilers.test_joiners import Real, breaks, newest

STEP_MS = 2_000
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)


def sized(name: str, cpus: int, on: str = "", **changes: object) -> ServiceSpec:
    """One replica; a node has 64 CPUs."""
    placement = Placement(constraints=(f"node.name=={on}",) if on else ())
    spec = a_service_spec(name, replicas=1, needs=some_resources(cpus=cpus), placement=placement)
    return replace(spec, **changes)  # type: ignore[arg-type]


def running(*services: ServiceSpec, nodes: int) -> Real:
    cluster = Real(nodes=nodes)
    cluster.apply_app(*services)
    cluster.run(10, STEP_MS)
    return cluster


def causes(cluster: Real) -> list[str]:
    """Why the releases have failed."""
    (releases,) = cluster.state.releases.values()
    return [release.message for release in releases.values() if release.message]


def test_a_replica_that_crashes_returns_as_it_was_if_the_proven_version_needs_more() -> None:
    cluster = running(sized("web", 10, replicas=2, update=STOP_FIRST), nodes=1)
    cluster.apply_app(sized("web", 40, replicas=2, update=STOP_FIRST))
    cluster.run(20, STEP_MS)

    cluster.behaviour = breaks(newest(cluster, "web/2").id)
    cluster.run(10, STEP_MS)

    assert cluster.living() == ["web/1@n1 r2 RUNNING", "web/2@n1 r1 RUNNING"]


def test_it_is_then_updated_if_that_version_fits() -> None:
    slowly = replace(STOP_FIRST, delay_ms=30_000)
    cluster = running(sized("web", 10, replicas=2, update=slowly), nodes=1)
    cluster.apply_app(sized("web", 30, replicas=2, update=slowly))
    cluster.run(10, STEP_MS)

    cluster.behaviour = breaks(newest(cluster, "web/2").id)
    cluster.run(90, STEP_MS)

    assert cluster.living() == ["web/1@n1 r2 RUNNING", "web/2@n1 r2 RUNNING"]
    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def lost_during_a_release(web: ServiceSpec, cpus_on_n2: int) -> Real:
    """Web was on n1, which is lost while a release adds 30 CPUs to a service on n2."""
    cluster = running(web, nodes=2)
    cluster.apply_app(web, sized("db", cpus_on_n2, on="n2", update=STOP_FIRST))
    cluster.run(40, STEP_MS)
    assert cluster.where("web/1") == ["n1"]
    cluster.apply_app(web, sized("db", cpus_on_n2 + 30, on="n2", update=STOP_FIRST))
    cluster.run(4, STEP_MS)
    cluster.silent = ["n1"]
    cluster.run(90, STEP_MS)
    return cluster


def test_a_release_that_has_taken_the_room_for_a_lost_replica_is_rolled_back() -> None:
    cluster = lost_during_a_release(sized("web", 40), cpus_on_n2=10)
    assert cluster.release() == (3, ReleaseStatus.ROLLING, "")

    cluster.run(700, 10 * STEP_MS)

    assert (cluster.where("web/1"), cluster.where("db/1")) == (["n2"], ["n2"])
    why = "no node takes web/1, because db needs more of n2 than before this release"
    assert causes(cluster) == [f"{why}: no progress within the deadline"]


def test_it_is_done_once_the_replica_runs_again() -> None:
    cluster = lost_during_a_release(sized("web", 40), cpus_on_n2=10)

    cluster.silent = []
    cluster.run(30, STEP_MS)

    assert (cluster.where("web/1"), cluster.release()) == (["n1"], (3, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize(
    "web",
    [
        sized("web", 60),
        sized("web", 40, on="n1"),
        a_service_spec(replicas=1, needs=some_resources(cpus=40), mounts=(a_volume("data"),)),
    ],
    ids=["too large", "constraint", "data"],
)
def test_a_release_does_not_wait_for_a_replica_that_would_have_no_node_anyway(
    web: ServiceSpec,
) -> None:
    cluster = lost_during_a_release(web, cpus_on_n2=10)
    assert (cluster.where("web/1"), cluster.release()) == (["-"], (3, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize("is_drained", [False, True])
@pytest.mark.parametrize(
    ("cpus", "status", "revision"), [(20, ReleaseStatus.DONE, 2), (40, ReleaseStatus.ROLLING, 1)]
)
def test_a_release_waits_for_a_node_on_which_a_global_service_will_not_fit(
    cpus: int, status: ReleaseStatus, revision: int, *, is_drained: bool
) -> None:
    web, slowly = sized("web", 30, on="n1"), replace(STOP_FIRST, delay_ms=20_000)
    cluster = running(web, sized("log", 5, mode=Mode.GLOBAL, update=slowly), nodes=2)
    cluster.set_availability("n1", Availability.CORDONED)  # n2 is updated first
    cluster.apply_app(web, sized("log", cpus, mode=Mode.GLOBAL, update=slowly))
    cluster.run(2, STEP_MS)

    cluster.set_availability("n1", Availability.DRAINING if is_drained else Availability.ACTIVE)
    cluster.silent = [] if is_drained else ["n1"]
    cluster.run(120, STEP_MS)
    assert cluster.release() == (2, status, "")

    cluster.silent = []
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.run(20, STEP_MS)
    assert cluster.living() == [
        f"log/1@n1 r{revision} RUNNING",
        "log/2@n2 r2 RUNNING",
        "web/1@n1 r1 RUNNING",
    ]


def test_a_replica_that_may_not_return_to_a_node_keeps_nobody_from_growing_there() -> None:
    cluster = Real(nodes=1)
    cluster.do(SetLabels(node=NodeName("n1"), labels={"disk": "ssd"}))
    picky = Placement(constraints=("node.labels.disk==ssd",))
    web = a_service_spec(replicas=1, needs=some_resources(cpus=30), placement=picky)
    cluster.apply_app(web, sized("db", 10, update=STOP_FIRST))
    cluster.run(10, STEP_MS)
    cluster.do(SetLabels(node=NodeName("n1"), remove=("disk",)))
    cluster.behaviour = breaks(newest(cluster, "web/1").id)
    cluster.run(30, STEP_MS)

    cluster.apply_app(web, sized("db", 50, update=STOP_FIRST))
    cluster.run(20, STEP_MS)

    assert cluster.living() == ["db/1@n1 r2 RUNNING", "web/1@None r1 NEW"]


def test_a_replica_that_an_unfinished_release_has_updated_does_not_return_as_it_was() -> None:
    def db(image: str, cpus: int, delay_ms: int = 0) -> ServiceSpec:
        needs, update = some_resources(cpus=cpus), replace(STOP_FIRST, delay_ms=delay_ms)
        mounts = (a_volume("data"),)
        return a_service_spec(
            "db", replicas=3, image=image, needs=needs, mounts=mounts, update=update
        )

    cluster = running(db("db:15", 10), nodes=3)
    cluster.apply_app(db("db:16", 20))
    cluster.run(20, STEP_MS)
    cluster.apply_app(db("db:16.1", 20, delay_ms=60_000))
    cluster.run(10, STEP_MS)

    cluster.behaviour = breaks(newest(cluster, "db/3").id)
    cluster.run(10, STEP_MS)

    assert cluster.living() == ["db/1@n1 r3 RUNNING", "db/2@n2 r2 RUNNING", "db/3@n3 r3 RUNNING"]


def test_a_release_is_not_blamed_for_the_room_that_an_earlier_one_needs() -> None:
    def app(web: int, db: int) -> tuple[ServiceSpec, ServiceSpec]:
        two = sized("web", web, replicas=2, update=STOP_FIRST)
        return two, sized("db", db, on="n2", update=STOP_FIRST)

    cluster = running(*app(20, 40), nodes=2)
    cluster.silent = ["n1"]
    cluster.run(60, STEP_MS)
    cluster.apply_app(*app(22, 40))
    cluster.run(100, STEP_MS)

    cluster.apply_app(*app(22, 21))  # there is room for web/2 only as it was in release 1
    cluster.run(60, STEP_MS)

    assert cluster.living() == ["db/1@n2 r3 RUNNING", "web/1@n2 r2 RUNNING", "web/2@None r2 NEW"]
    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_nor_does_it_wait_for_a_node_that_was_lost_during_an_earlier_one() -> None:
    web, slowly = sized("web", 30, on="n1"), replace(STOP_FIRST, delay_ms=20_000)
    old, new = (sized("log", cpus, mode=Mode.GLOBAL, update=slowly) for cpus in (5, 20))
    cluster = running(web, old, nodes=2)
    cluster.set_availability("n1", Availability.CORDONED)  # n2 is updated first
    cluster.apply_app(web, new)
    cluster.silent = ["n1"]
    cluster.run(120, STEP_MS)
    assert cluster.release() == (2, ReleaseStatus.DONE, "")

    cluster.apply_app(web, new, sized("metrics", 20, mode=Mode.GLOBAL))
    cluster.run(120, STEP_MS)

    assert cluster.release() == (3, ReleaseStatus.DONE, "")
