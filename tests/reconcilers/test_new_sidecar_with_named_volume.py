"""A new app has a sidecar with a named volume of another app, and starts it after its service."""

from dataclasses import replace

import pytest

from controlplane.state.commands import DeleteApp
from orb.lifecycle import Availability
from orb.spec import Dependency, ServiceSpec, VolumeSpec
from tests.factories import a_service_spec, a_volume, some_resources
from tests.reconcilers.test_data_of_other_apps import PGDATA, apply_all
from tests.reconcilers.test_move_to_named_volume import side
from tests.reconcilers.test_named_beside_shared import SHOP, having, shop_with
from tests.reconcilers.test_named_on_unfit_node import BLOG
from tests.reconcilers.test_removed_data_user import on


def after(other: str, spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, depends_on=(Dependency(service=other),))


@pytest.mark.parametrize("is_deleted", [False, True])
def test_the_service_starts_on_the_node_with_that_volume(*, is_deleted: bool) -> None:
    toy = shop_with(PGDATA)
    if is_deleted:
        toy.do(DeleteApp(app=SHOP))
        toy.run(10)
    apply_all(toy, "blog", having("web"), after("web", side(PGDATA)))
    toy.run(30)
    assert toy.living()[-2:] == ["side/1@n2 r1 RUNNING", "web/1@n2 r1 RUNNING"]


def test_it_leaves_no_room_there_to_a_service_that_waits_for_the_sidecar() -> None:
    toy, volume = shop_with(PGDATA), replace(a_volume("own"), volume=VolumeSpec(name="own"))
    api = a_service_spec("api", replicas=1, needs=some_resources(cpus=30), mounts=(volume,))
    apply_all(toy, "blog", on("n2", api))
    toy.run(20)
    for app in (BLOG, SHOP):
        toy.do(DeleteApp(app=app))
    toy.run(10)
    apply_all(toy, "blog", after("side", api), having("web"), after("web", side(PGDATA, cpus=40)))
    toy.run(30)
    assert toy.where("side/1") == ["n2"]


def test_it_leaves_room_on_other_nodes_if_that_one_refuses_it() -> None:
    toy, volume = shop_with(PGDATA), replace(a_volume("own"), volume=VolumeSpec(name="own"))
    api = a_service_spec("api", replicas=1, needs=some_resources(cpus=40), mounts=(volume,))
    apply_all(toy, "blog", on("n1", api))
    toy.run(20)
    toy.do(DeleteApp(app=BLOG))
    toy.run(10)
    toy.set_availability("n2", Availability.CORDONED)
    web = a_service_spec("web", replicas=1, needs=some_resources(cpus=40))
    apply_all(toy, "blog", after("web", api), web, after("web", side(PGDATA)))
    toy.run(30)
    assert [toy.where("api/1"), toy.where("web/1")] == [["n1"], ["n3"]]
