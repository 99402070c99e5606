"""Services that run elsewhere get volumes of their own app, whose node has little room."""

import pytest

from orb.spec import ServiceSpec
from tests.factories import a_service_spec, a_volume, some_resources
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_named_on_unfit_node import with_port
from tests.reconcilers.test_removed_data_user import on


def service(name: str, *volumes: str, cpus: int = 40) -> ServiceSpec:
    mounts = tuple(map(a_volume, volumes))
    return a_service_spec(name, replicas=1, mounts=mounts, needs=some_resources(cpus=cpus))


@pytest.mark.parametrize("stops_slowly", [False, True])
@pytest.mark.parametrize("limit", ["room", "port"])
def test_only_one_of_two_stops_for_the_same_place(*, limit: str, stops_slowly: bool) -> None:
    def big(name: str, *volumes: str) -> ServiceSpec:
        small = service(name, *volumes, cpus=1)
        return service(name, *volumes) if limit == "room" else with_port(small)

    toy = Real()
    toy.apply_app(on("n3", service("api", "x", cpus=1)), on("n3", service("web", "y", cpus=1)))
    toy.run(60)
    toy.apply_app(on("n1", big("api")), on("n2", big("web")))
    toy.run(60)
    toy.stops_slowly = stops_slowly
    toy.apply_app(big("api", "x"), big("web", "y"))
    toy.run(60)
    assert toy.living() == ["api/1@n3 r3 RUNNING", "web/1@n2 r2 RUNNING"]


def test_one_takes_the_room_of_a_service_that_hands_its_volume_over() -> None:
    toy = Real()
    toy.apply_app(service("api", cpus=0), service("job", "x"), service("web", "y"))
    toy.run(60)
    toy.apply_app(service("api", "x", cpus=0), service("job", "y"), service("web", "z"))
    toy.run(60)
    assert toy.living() == ["api/1@n1 r2 RUNNING", "job/1@n2 r2 RUNNING", "web/1@n3 r2 RUNNING"]


@pytest.mark.parametrize("cpus", [40, 24])
def test_an_exchange_counts_a_service_that_is_updated_on_the_same_node(cpus: int) -> None:
    def web(cpus: int) -> ServiceSpec:
        return on("n2", service("web", "z", cpus=cpus))

    toy = Real()
    toy.apply_app(on("n2", service("api", "x", cpus=0)), on("n1", service("job", "y")), web(39))
    toy.run(60)
    toy.apply_app(service("api", "y", cpus=0), service("job", "x"), web(cpus))
    toy.run(60)
    assert toy.where("job/1") == ["n1" if cpus == 40 else "n2"]


def test_an_exchange_does_not_lead_two_services_to_the_room_for_one() -> None:
    toy = Real()
    db = on("n3", service("db", "x", "y", cpus=0))
    toy.apply_app(service("api", "a"), db, service("job", "b"))
    toy.run(60)
    toy.apply_app(service("api", "x"), service("db", "a", cpus=0), service("job", "y"))
    toy.run(60)
    assert toy.living() == ["api/1@n1 r1 RUNNING", "db/1@n3 r1 RUNNING", "job/1@n3 r1 RUNNING"]
