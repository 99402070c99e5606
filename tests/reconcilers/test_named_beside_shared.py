"""A database takes a volume with a name from another app, and shares a further volume."""

from dataclasses import replace

import pytest

from controlplane.state.commands import DeleteApp, RegisterNode
from orb.ids import AppKey, NodeName
from orb.lifecycle import Availability
from orb.spec import Dependency, Mount, ServiceSpec, VolumeSpec
from tests.factories import a_service_spec
from tests.reconcilers.test_data_of_other_apps import PGDATA, apply_all
from tests.reconcilers.test_external_after_delete import DUMPS, mounted
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_removed_data_user import on

SHOP = AppKey("default", "shop")
FILLER = "filler/1@n1 r1 RUNNING"


def having(name: str, *mounts: Mount, replicas: int = 1) -> ServiceSpec:
    return a_service_spec(name, replicas=replicas, mounts=mounts)


def shop_with(data: Mount, replicas: int = 1) -> Real:
    """Its data is not on n1, which a new service would get."""
    toy = Real()
    toy.set_availability("n1", Availability.CORDONED)
    apply_all(toy, "shop", having("old", data, replicas=replicas))
    toy.run(20)
    toy.set_availability("n1", Availability.ACTIVE)
    assert toy.where("old/1") == ["n2"]
    return toy


@pytest.mark.parametrize("other", ["backup", "web"])
@pytest.mark.parametrize("starts_later", [False, True])
@pytest.mark.parametrize("still_stops", [False, True])
def test_both_start_on_the_node_of_that_volume(
    *, other: str, starts_later: bool, still_stops: bool
) -> None:
    toy, database = shop_with(PGDATA), having("db", PGDATA, DUMPS)
    apply_all(toy, "wiki", on("n1", having("filler")))
    toy.stops_slowly = still_stops
    toy.do(DeleteApp(app=SHOP))
    toy.run(1)
    database = replace(database, depends_on=(Dependency(service=other),) if starts_later else ())
    apply_all(toy, "blog", database, having(other, DUMPS))
    toy.run(20)
    assert toy.living() == sorted(["db/1@n2 r1 RUNNING", f"{other}/1@n2 r1 RUNNING", FILLER])


def test_each_pair_of_replicas_finds_its_own_copy() -> None:
    toy = shop_with(PGDATA, replicas=2)
    toy.do(DeleteApp(app=SHOP))
    pairs = having("backup", DUMPS, replicas=2), having("db", PGDATA, DUMPS, replicas=2)
    apply_all(toy, "blog", *pairs)
    toy.run(30)
    assert toy.living() == [
        "backup/1@n2 r1 RUNNING",
        "backup/2@n3 r1 RUNNING",
        "db/1@n2 r1 RUNNING",
        "db/2@n3 r1 RUNNING",
    ]


@pytest.mark.parametrize("other", ["backup", "web"])
def test_a_running_service_without_data_moves_there(other: str) -> None:
    toy = shop_with(PGDATA)
    apply_all(toy, "blog", having(other))
    toy.do(DeleteApp(app=SHOP))
    toy.run(20)
    assert toy.where(f"{other}/1") == ["n1"]
    apply_all(toy, "blog", having("db", PGDATA, DUMPS), having(other, DUMPS))
    toy.run(30)
    assert toy.living() == sorted(["db/1@n2 r2 RUNNING", f"{other}/1@n2 r2 RUNNING"])


def test_an_external_volume_that_another_app_uses_does_not_hold_them() -> None:
    certificates = mounted(VolumeSpec(name="certificates", external=True))
    toy = shop_with(certificates)
    apply_all(toy, "blog", on("n3", having("backup", DUMPS)), having("web", certificates, DUMPS))
    toy.run(20)
    assert toy.living() == ["backup/1@n3 r1 RUNNING", "old/1@n2 r1 RUNNING", "web/1@n3 r1 RUNNING"]


def test_the_former_data_of_the_database_comes_before_that_of_another_app() -> None:
    toy = shop_with(PGDATA)
    facts = toy.state.nodes[NodeName("n2")].facts
    toy.do(RegisterNode(facts=replace(facts, volumes=("default.shop.data",))))
    apply_all(toy, "blog", on("n3", having("store", PGDATA)))
    toy.run(20)
    toy.do(DeleteApp(app=SHOP))
    toy.run(10)
    apply_all(toy, "shop", having("backup", DUMPS), having("db", PGDATA, DUMPS))
    toy.run(20)
    assert toy.living() == ["backup/1@n2 r1 RUNNING", "db/1@n2 r1 RUNNING", "store/1@n3 r1 RUNNING"]


@pytest.mark.parametrize("starts_later", [False, True, None])
def test_a_running_service_does_not_stop_for_a_node_that_is_down(
    *, starts_later: bool | None
) -> None:
    toy, database = shop_with(PGDATA), having("db", PGDATA, DUMPS)
    apply_all(toy, "blog", having("api"), having("web"))
    toy.do(DeleteApp(app=SHOP))
    toy.run(20)
    toy.silent = ["n2"]
    toy.run(20)
    database = replace(database, depends_on=(Dependency(service="web"),) if starts_later else ())
    sharers = database, having("api", DUMPS), having("web", DUMPS)
    takers = having("api", PGDATA), having("web", PGDATA)
    apply_all(toy, "blog", *(takers if starts_later is None else sharers))
    toy.run(30)
    assert (toy.where("api/1"), toy.where("web/1")) == (["n1"], ["n1"])

    toy.silent = []
    toy.run(30)
    assert (toy.where("web/1"), toy.state.unplaced) == (["n2"], {})
