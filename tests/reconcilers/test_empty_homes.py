"""A replica that waits at a node without its data returns to that once nothing ties it there."""

import pytest

from controlplane.state.commands import DeleteApp
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Dependency, ServiceSpec
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import scaled
from tests.reconcilers.test_cost_of_renames import calls
from tests.reconcilers.test_down_in_pause import SHOP
from tests.reconcilers.test_sibling_volumes import Cluster


def using(name: str, *volumes: str) -> ServiceSpec:
    mounts = tuple(a_volume(one, f"/{one}") for one in volumes)
    needs = () if name == "db" else (Dependency(service="db"),)
    return a_service_spec(name, replicas=1, mounts=mounts, depends_on=needs)


DB, WEB, BACKUP = using("db", "pg"), using("web", "files"), using("backup", "files", "pg")


def tied_by_a_backup(web: ServiceSpec = WEB) -> Cluster:
    """`pg` is on n1 and `files` on n2. The app returns with a service that needs both."""
    cluster = Cluster(nodes=2)
    cluster.scale((DB,), 1)
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.apply_app(DB, web)
    cluster.run(40, 2_000)
    cluster.set_availability("n1", Availability.ACTIVE)
    cluster.do(DeleteApp(app=SHOP))
    cluster.run(20, 10_000)
    cluster.apply_app(DB, BACKUP, web)
    cluster.run(40, 2_000)
    return cluster


@pytest.mark.parametrize(
    ("rest", "others"),
    [((), []), ((using("backup", "new", "pg"),), ["backup/1@n1 r2 RUNNING"])],
    ids=["removed", "another key"],
)
def test_a_change_of_the_service_between_is_enough(
    rest: tuple[ServiceSpec, ...], others: list[str]
) -> None:
    cluster = tied_by_a_backup()
    cluster.scale((DB, WEB, *rest), 1)
    assert cluster.living() == [*others, "db/1@n1 r1 RUNNING", "web/1@n2 r1 RUNNING"]
    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_it_stays_while_it_is_tied() -> None:
    cluster = tied_by_a_backup()
    cluster.scale((DB, BACKUP, WEB, using("other")), 1)
    assert [cluster.where(f"{name}/1") for name in ("db", "backup", "web")] == [
        ["n1"],
        ["-"],
        ["-"],
    ]


def test_surplus_replicas_that_wait_do_not_make_a_release_costly() -> None:
    cluster = tied_by_a_backup(scaled(WEB, 40))
    usual = calls(lambda: cluster.apply_app(DB, BACKUP, scaled(WEB, 41)))
    assert calls(lambda: cluster.apply_app(DB, BACKUP, scaled(WEB, 20))) < 1.5 * usual
