"""Tasks that can run anywhere leave the room that a release needs on the nodes with its data."""

from tests.reconcilers.test_moving_volumes import needing
from tests.reconcilers.test_new_sharers import running
from tests.reconcilers.test_removed_data_user import on
from tests.reconcilers.test_return_to_own_volume import service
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
