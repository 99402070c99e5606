"""A drain names the data that stays on the node without a replica."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.nodes import nodes
from orb.lifecycle import Availability, NodeStatus
from orb.spec import Mount, ServiceSpec
from tests.api.looks import a_look
from tests.api.test_data_at_zero import NAMED, after, db
from tests.reconcilers.settling import failed
from tests.reconcilers.test_database_folders import FILES
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import down, on
from tests.reconcilers.test_one_time import ONCE

DOWN = NodeStatus.DOWN
FORMER = ("shop (earlier releases)",)
OFF = db(FILES, replicas=0)
STORE = replace(db(FILES), name="store")


def named_by_drains(toy: Real) -> dict[str, tuple[str, ...]]:
    for name in toy.state.nodes:
        toy.set_availability(name, Availability.DRAINING)
    return {one.name: one.idle_data for one in nodes(a_look(toy.state), Filter()) if one.idle_data}


@pytest.mark.parametrize("mount", [NAMED, FILES])
@pytest.mark.parametrize(("before", "now"), [(1, 0), (5, 0), (5, 2), (2, 2)])
def test_that_of_replicas_which_scaling_has_removed(mount: Mount, before: int, now: int) -> None:
    toy = after(db(mount, replicas=before), nodes=6)
    had = [toy.where(f"db/{number}")[0] for number in range(now + 1, before + 1)]
    toy.apply_app(db(mount, replicas=now))
    toy.run(600, step_ms=10_000)
    assert named_by_drains(toy) == dict.fromkeys(had, ("shop.db",))


def test_that_of_a_database_which_is_not_restarted() -> None:
    toy = after(replace(db(NAMED), restart=ONCE))
    toy.behaviour = failed
    toy.run(60, step_ms=2_000)
    assert named_by_drains(toy) == {"n1": ("shop.db",)}


def test_not_a_service_without_data() -> None:
    assert named_by_drains(after(db(), db(replicas=0))) == {}


@pytest.mark.parametrize("mount", [NAMED, FILES])
def test_that_of_a_deleted_app_until_it_returns(mount: Mount) -> None:
    toy = after(db(mount))
    down(toy)
    assert named_by_drains(toy) == {"n1": ("shop (deleted)",)}
    toy.set_availability("n1", Availability.ACTIVE)
    toy.apply_app(db(mount))
    toy.run(60, step_ms=2_000)
    assert named_by_drains(toy) == {}


@pytest.mark.parametrize("mount", [NAMED, FILES])
@pytest.mark.parametrize("now", [0, 1, 3])
def test_that_of_an_app_which_returns_with_fewer_replicas(mount: Mount, now: int) -> None:
    toy = after(db(mount, replicas=3), nodes=3)
    had = [toy.where(f"db/{number}")[0] for number in range(now + 1, 4)]
    down(toy)
    toy.apply_app(db(mount, replicas=now))
    toy.run(60, step_ms=2_000)
    assert named_by_drains(toy) == dict.fromkeys(had, ("shop.db",))


@pytest.mark.parametrize("mount", [NAMED, FILES])
def test_that_of_a_removed_service(mount: Mount) -> None:
    toy = after(db(mount), replace(db(), name="web"))
    assert named_by_drains(toy) == {"n1": ("shop (earlier releases)",)}


def test_not_that_which_a_renamed_service_uses() -> None:
    assert named_by_drains(after(db(NAMED), replace(db(NAMED), name="store"))) == {}


def test_a_silent_node_names_it_without_a_drain() -> None:
    state = after(db(NAMED), db(NAMED, replicas=0)).state
    before = [one.idle_data for one in nodes(a_look(state), Filter())]
    state.nodes.update({name: replace(one, status=DOWN) for name, one in state.nodes.items()})
    now = [one.idle_data for one in nodes(a_look(state), Filter())]
    assert (before, now) == ([()], [("shop.db",)])


@pytest.mark.parametrize(
    "later",
    [
        [db()],
        [db(NAMED)],
        [db(replace(FILES, source="/srv/pg17"))],
        [OFF, db(replicas=0)],
        [OFF, replace(STORE, replicas=0), on("n2", STORE)],
    ],
)
def test_the_folder_that_a_release_takes_from_a_database(later: list[ServiceSpec]) -> None:
    assert named_by_drains(after(db(FILES), *later, nodes=2)) == {"n1": FORMER}


@pytest.mark.parametrize("before", [[], [OFF]])
def test_that_of_a_renamed_database_by_its_new_name(before: list[ServiceSpec]) -> None:
    toy = after(db(FILES), *before, replace(STORE, replicas=0), nodes=2)
    assert named_by_drains(toy) == {"n1": ("shop.store",)}


@pytest.mark.parametrize("first", [3, 1])
def test_also_that_of_replicas_which_were_removed_before(first: int) -> None:
    toy = after(db(FILES, replicas=3), db(FILES, replicas=first), db(), nodes=3)
    assert named_by_drains(toy) == dict.fromkeys(("n1", "n2", "n3"), FORMER)


def test_also_if_the_app_returns_without_it() -> None:
    toy = after(db(FILES))
    down(toy)
    toy.apply_app(db())
    assert named_by_drains(toy) == {"n1": FORMER}


@pytest.mark.parametrize(
    "later", [[STORE], [db(), db(FILES)], [OFF, replace(STORE, replicas=0), STORE]]
)
def test_not_a_folder_that_is_in_use_again(later: list[ServiceSpec]) -> None:
    assert named_by_drains(after(db(FILES), *later)) == {}


def test_not_one_whose_database_has_never_stopped() -> None:
    toy = after(db(FILES))
    toy.apply_app(db())
    toy.apply_app(db(FILES))
    assert named_by_drains(toy) == {}


@pytest.mark.parametrize("between", [replace(STORE, replicas=0), replace(db(), name="web")])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_the_folder_of_a_database_that_its_app_came_back_without(
    between: ServiceSpec, *, is_deleted: bool
) -> None:
    toy = after(db(FILES))
    down(toy)
    toy.apply_app(between)
    toy.run(60, step_ms=2_000)
    down(toy) if is_deleted else toy.apply_app(OFF)
    assert named_by_drains(toy) == {"n1": ("shop (deleted)",) if is_deleted else FORMER}


def test_that_of_a_removed_replica_whose_service_was_added_again() -> None:
    toy = after(db(FILES, replicas=2), db(FILES), nodes=2)
    for spec in (replace(db(), name="web"), on("n1", db(FILES))):
        toy.run(900, step_ms=30_000)
        toy.apply_app(spec)
    toy.run(60, step_ms=2_000)
    assert named_by_drains(toy) == {"n2": FORMER}
