"""Tasks that can run anywhere leave the room that a release needs on the nodes with its data."""

from dataclasses import replace

import pytest

from orb.spec import ServiceSpec
from tests.factories import a_service_spec, a_task_spec, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_moving_volumes import needing
from tests.reconcilers.test_new_sharers import running
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_return_to_own_volume import service
from tests.reconcilers.test_shared_folders import DATA, STOP_FIRST
from tests.reconcilers.test_stop_without_place import after

SMALL = on("n1", service("small", cpus=4))
"""It makes n1 the fullest node, which the scheduler prefers."""


def test_an_update_leaves_room_for_a_replica_that_moves_to_its_data() -> None:
    toy = running(on("n1", service("db", "x")), on("n2", service("web", cpus=1)))
    after(toy, on("n3", service("db")), on("n2", service("web", cpus=1)), SMALL)
    found = after(toy, needing("web", service("db", "x")), service("web", cpus=30), SMALL)
    assert found == ["db/1@n1 r3 RUNNING", "small/1@n1 r2 RUNNING", "web/1@n2 r3 RUNNING"]


def test_an_update_leaves_room_for_a_renamed_database() -> None:
    toy = running(on("n1", service("db", "x", cpus=1)), on("n2", service("web", cpus=1)), SMALL)
    found = after(toy, needing("web", service("store", "x")), service("web", cpus=30), SMALL)
    assert found == ["small/1@n1 r1 RUNNING", "store/1@n1 r2 RUNNING", "web/1@n2 r2 RUNNING"]


def test_it_takes_that_room_if_there_is_no_other() -> None:
    toy = running(on("n1", service("db", "x")), on("n2", service("web", cpus=1)))
    after(toy, on("n3", service("db")), on("n2", service("web", cpus=1)))
    found = after(toy, needing("web", service("db", "x")), on("n1", service("web")))
    assert found == ["db/1@n3 r2 RUNNING", "web/1@n1 r3 RUNNING"]


@pytest.mark.parametrize("crashes", [False, True])
def test_a_replica_keeps_its_bound_folder_while_a_database_is_renamed(*, crashes: bool) -> None:
    def web(image: str) -> ServiceSpec:
        task = a_task_spec(image=image, mounts=(DATA,), needs=some_resources(cpus=20))
        return a_service_spec(replicas=1, task=task, update=STOP_FIRST)

    toy = running(service("db", "x", cpus=30), web("web:1"))
    toy.stops_slowly, old = True, {*toy.state.tasks}
    store = service("store", "x", cpus=30)
    if crashes:
        toy.behaviour = lambda t: failed(t) if t.id in old and t.replica.service == "web" else None
        after(toy, store, web("web:1"))
    else:
        after(toy, needing("web", store), web("web:2"))
    assert (toy.where("store/1"), toy.where("web/1")) == (["n1"], ["n1"])


def test_replicas_stay_spread_while_a_database_is_renamed() -> None:
    def web(cpus: int) -> ServiceSpec:
        return replace(service("web", cpus=cpus), replicas=2, update=STOP_FIRST)

    toy = Real(nodes=2)
    after(toy, service("db", "x", cpus=30), web(20))
    found = after(toy, needing("web", service("store", "x", cpus=30)), web(21))
    assert found == ["store/1@n1 r2 RUNNING", "web/1@n1 r2 RUNNING", "web/2@n2 r2 RUNNING"]
