"""Releases that move volumes along a chain of services, on nodes with little room."""

from dataclasses import replace

from controlplane.state.commands import Steering, SteerRollout, UndoRelease
from orb.ids import AppKey
from orb.spec import Dependency, ServiceSpec
from tests.factories import a_volume
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_move_to_named_volume import side
from tests.reconcilers.test_new_sharers import running
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_return_to_own_volume import service
from tests.reconcilers.test_stop_without_place import after

SHOP = AppKey("default", "shop")


def needing(name: str, spec: ServiceSpec) -> ServiceSpec:
    return replace(spec, depends_on=(Dependency(service=name),))


def sidecar(volume: str) -> ServiceSpec:
    """As in a manifest, it depends on the service that it joins."""
    return needing("web", side(a_volume(volume)))


def chain(web: ServiceSpec) -> Real:
    toy = running(service("api", "a"), web, sidecar("c"))
    toy.stops_slowly = True
    return toy


def undone(toy: Real) -> list[str]:
    toy.do(UndoRelease(app=SHOP))
    toy.run(60, step_ms=2_000)
    return toy.living()


AS_AT_FIRST = ["api/1@n1 r3 RUNNING", "side/1@n2 r3 RUNNING", "web/1@n2 r3 RUNNING"]


def test_a_replica_stops_for_the_one_that_has_its_room_and_waits_for_its_data() -> None:
    toy = chain(service("web", "b"))
    moved = after(toy, service("api", "c"), service("web", "a"), sidecar("d"))
    assert moved == ["api/1@n2 r2 RUNNING", "side/1@n1 r2 RUNNING", "web/1@n1 r2 RUNNING"]
    assert undone(toy) == AS_AT_FIRST


def test_it_stays_if_that_one_waits_for_something_else_too() -> None:
    toy = chain(service("web", "b"))
    moved = after(toy, service("api", "c"), service("web", "a"), sidecar("d"))
    api, job = needing("job", service("api", "a")), on("n9", service("job"))
    found = after(toy, api, job, service("web", "b"), sidecar("d"))
    assert [one for one in found if not one.startswith("job")] == moved


def test_no_room_is_kept_for_an_old_version_whose_data_another_service_has_got() -> None:
    toy = chain(needing("api", service("web", "b")))
    after(toy, service("api", "c", cpus=1), service("web", "a"), sidecar("d"))
    assert undone(toy) == AS_AT_FIRST


def test_an_exchange_counts_the_room_of_a_service_that_must_be_beside_one_of_its_own() -> None:
    toy = running(service("api", "a"), service("job", cpus=1), service("web", "b"), sidecar("c"))
    before = toy.living()
    new = service("api", "c", cpus=1), service("job", "d"), service("web", "a"), sidecar("d")
    assert after(toy, *new) == before


def test_a_crash_does_not_give_away_the_data_of_a_replica_whose_update_waits() -> None:
    toy = running(service("api", cpus=1), service("web", "x", cpus=1))
    before = toy.living()
    web, job = needing("job", service("web", cpus=1)), on("n9", service("job"))
    after(toy, service("api", "x", cpus=1), web, job)
    toy.behaviour = breaks(newest(toy, "web/1").id)
    toy.run(30)
    assert [one for one in toy.living() if not one.startswith("job")] == before


def test_a_pause_lets_replicas_go_on_that_have_stopped_and_lost_their_room() -> None:
    toy = chain(service("web", "b"))
    after(toy, service("api", "c"), service("web", "a"), sidecar("d"))
    toy.do(UndoRelease(app=SHOP))
    toy.run(5)
    toy.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    toy.run(60, step_ms=2_000)
    assert toy.living() == AS_AT_FIRST


def test_an_exchange_does_not_count_on_the_room_of_a_service_that_waits_for_it() -> None:
    toy = chain(service("web", "b"))
    before = toy.living()
    web = needing("api", service("web", "a"))
    assert after(toy, service("api", "c"), web, sidecar("d")) == before


def test_no_room_is_kept_for_a_sidecar_beside_a_service_that_must_move_first() -> None:
    def large(volume: str) -> ServiceSpec:
        return needing("web", side(a_volume(volume), cpus=16))

    toy = running(service("api", "a"), service("web", "b"), large("c"))
    web = needing("api", service("web", "a"))
    found = after(toy, service("api", "c", cpus=16), web, large("d"))
    assert found == ["api/1@n2 r2 RUNNING", "side/1@n1 r2 RUNNING", "web/1@n1 r2 RUNNING"]


def test_one_crash_does_not_begin_an_impossible_exchange() -> None:
    toy = running(service("api", "a"), service("job", cpus=1), service("web", "b"), sidecar("c"))
    before = toy.living()
    after(toy, service("api", "c", cpus=1), service("job", "d"), service("web", "a"), sidecar("d"))
    toy.behaviour = breaks(newest(toy, "web/1").id)
    toy.run(90, step_ms=2_000)
    assert toy.living() == before


def test_a_service_stays_with_the_data_of_a_sidecar_whose_update_waits_in_vain() -> None:
    toy = running(service("api", cpus=1), service("web", "b"), needing("api", sidecar("c")))
    before = toy.living()
    new = replace(side(), depends_on=(Dependency(service="api"), Dependency(service="web")))
    found = after(toy, on("n9", service("api", cpus=1)), on("n3", service("web")), new)
    assert [one for one in found if "NEW" not in one] == before
