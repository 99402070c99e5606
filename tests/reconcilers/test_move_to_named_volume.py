"""A running service or its sidecar gets a named volume of another app, whose node has a place."""

from dataclasses import replace

import pytest

from controlplane.state.commands import DeleteApp
from orb.ids import AppKey
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import Mount, ServiceSpec, UpdateConfig, UpdateOrder, VolumeSpec
from tests.factories import a_service_spec, joining, some_resources
from tests.reconcilers.test_data_of_other_apps import PGDATA, apply_all
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_named_beside_shared import having
from tests.reconcilers.test_named_on_unfit_node import BLOG, data_left_on_n2, whole_node, with_port
from tests.reconcilers.test_removed_data_user import on

MEDIA = replace(
    PGDATA, target="/media", source="media", volume=VolumeSpec(name="media", outside_name="media")
)
STOP_FIRST = UpdateConfig(order=UpdateOrder.STOP_FIRST)
WEB, NEW_WEB = having("web"), a_service_spec("web", replicas=1, image="app:v2")
ON_N1 = ["side/1@n1 r1 RUNNING", "web/1@n1 r1 RUNNING"]


def side(*mounts: Mount, cpus: int = 1) -> ServiceSpec:
    spec = joining(replicas=1, needs=some_resources(cpus=cpus))
    container = replace(spec.task.container, mounts=mounts)
    return replace(spec, task=replace(spec.task, container=container))


def blog_with(*services: ServiceSpec, media_on: str = "n3") -> Real:
    toy = data_left_on_n2()
    apply_all(toy, "gallery", on(media_on, having("old", MEDIA)))
    toy.run(10)
    toy.do(DeleteApp(app=AppKey("default", "gallery")))
    toy.run(10)
    apply_all(toy, "blog", *services)
    toy.run(20)
    toy.stops_slowly = True
    return toy


@pytest.mark.parametrize("limit", ["room", "port"])
def test_a_new_task_leaves_it_the_place_while_it_stops(limit: str) -> None:
    toy = blog_with(with_port(WEB))
    apply_all(toy, "blog", with_port(having("web", PGDATA)))
    toy.run(1)
    filler = whole_node(toy, "filler") if limit == "room" else with_port(having("filler"))
    apply_all(toy, "wiki", on("n2", filler))
    toy.run(20)
    assert toy.living() == ["filler/1@None r1 NEW", "web/1@n2 r2 RUNNING"]


def test_the_room_of_its_sidecar_is_reserved_too() -> None:
    toy = blog_with(WEB, side(cpus=40))
    apply_all(toy, "blog", having("web", PGDATA), side(cpus=40))
    toy.run(1)
    filler = a_service_spec("filler", replicas=1, needs=some_resources(cpus=40))
    apply_all(toy, "wiki", on("n2", filler))
    toy.run(20)
    assert toy.living() == ["filler/1@None r1 NEW", "side/1@n2 r1 RUNNING", "web/1@n2 r2 RUNNING"]


@pytest.mark.parametrize("limit", ["room", "port"])
def test_only_one_of_two_services_stops_for_the_same_place(limit: str) -> None:
    def service(name: str, *mounts: Mount) -> ServiceSpec:
        big = a_service_spec(name, replicas=1, mounts=mounts, needs=some_resources(cpus=40))
        return big if limit == "room" else with_port(having(name, *mounts))

    toy = blog_with(on("n3", service("api")), on("n1", service("web")), media_on="n2")
    apply_all(toy, "blog", service("api", MEDIA), service("web", PGDATA))
    toy.run(20)
    assert toy.living() == ["api/1@n2 r2 RUNNING", "web/1@n1 r1 RUNNING"]


def test_it_stays_while_a_closed_node_would_refuse_its_sidecar() -> None:
    toy = blog_with(WEB, side())
    toy.set_availability("n2", Availability.CORDONED)
    apply_all(toy, "blog", having("web", PGDATA), side())
    toy.run(30)
    assert toy.living() == ON_N1


def test_it_stays_if_its_new_volumes_are_on_two_nodes() -> None:
    toy = blog_with(WEB)
    apply_all(toy, "blog", having("web", PGDATA, MEDIA))
    toy.run(30)
    assert toy.living() == ["web/1@n1 r1 RUNNING"]


@pytest.mark.parametrize("update", [UpdateConfig(), STOP_FIRST])
def test_an_updated_service_moves_to_the_volume_of_its_sidecar(update: UpdateConfig) -> None:
    toy = blog_with(replace(WEB, update=update), side())
    apply_all(toy, "blog", replace(NEW_WEB, update=update), side(MEDIA))
    toy.run(30)
    assert toy.living() == ["side/1@n3 r2 RUNNING", "web/1@n3 r2 RUNNING"]


def test_it_does_not_move_to_a_node_without_room_for_the_sidecar() -> None:
    toy = blog_with(WEB, side(cpus=40))
    filler = a_service_spec("filler", replicas=1, needs=some_resources(cpus=40))
    apply_all(toy, "wiki", on("n3", filler))
    toy.run(10)
    apply_all(toy, "blog", NEW_WEB, side(MEDIA, cpus=40))
    toy.run(30)
    assert (toy.where("side/1"), toy.where("web/1")) == (["n1"], ["-", "n1"])


def test_a_sidecar_keeps_its_version_if_its_service_moves_to_other_data() -> None:
    toy = blog_with(WEB, side())
    apply_all(toy, "blog", having("web", PGDATA), side(MEDIA))
    toy.run(30)
    assert toy.living() == ["side/1@n2 r1 RUNNING", "web/1@n2 r2 RUNNING"]


def test_a_sidecar_that_has_stopped_returns_with_its_old_version_if_they_get_apart() -> None:
    toy = blog_with(WEB, side(), media_on="n1")
    apply_all(toy, "blog", WEB, side(MEDIA))
    toy.run(1)
    apply_all(toy, "blog", having("web", PGDATA), side(MEDIA))
    toy.run(30)
    assert toy.living() == ["side/1@n2 r1 RUNNING", "web/1@n2 r3 RUNNING"]


def test_the_release_names_the_remedy_if_the_old_task_is_in_the_way() -> None:
    toy = blog_with(with_port(WEB), side(), media_on="n1")
    apply_all(toy, "blog", with_port(NEW_WEB), side(MEDIA))
    toy.run(700, step_ms=20_000)
    release = toy.state.releases[BLOG][2]
    assert (release.status, release.message, toy.living()) == (
        ReleaseStatus.FAILED,
        (
            "side/1 must run on n1, with its named volume, but the new web/1 has no place there "
            "beside its old task (`order: stop-first` in `update_config` stops that first): no "
            "progress within the deadline"
        ),
        ON_N1,
    )

    apply_all(toy, "blog", replace(with_port(NEW_WEB), update=STOP_FIRST), side(MEDIA))
    toy.run(30)
    assert toy.living() == ["side/1@n1 r4 RUNNING", "web/1@n1 r4 RUNNING"]
