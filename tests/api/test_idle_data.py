"""A drain names the data that stays on the node without a replica."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.nodes import nodes
from orb.lifecycle import Availability, NodeStatus
from orb.spec import Mount
from tests.api.looks import a_look
from tests.api.test_data_at_zero import NAMED, after, db
from tests.reconcilers.settling import failed
from tests.reconcilers.test_database_folders import FILES
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import down
from tests.reconcilers.test_one_time import ONCE

DOWN = NodeStatus.DOWN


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


def test_that_of_a_removed_service() -> None:
    toy = after(db(NAMED), replace(db(), name="web"))
    assert named_by_drains(toy) == {"n1": ("shop (earlier releases)",)}


def test_not_that_which_a_renamed_service_uses() -> None:
    assert named_by_drains(after(db(NAMED), replace(db(NAMED), name="store"))) == {}


def test_a_silent_node_names_it_without_a_drain() -> None:
    state = after(db(NAMED), db(NAMED, replicas=0)).state
    before = [one.idle_data for one in nodes(a_look(state), Filter())]
    state.nodes.update({name: replace(one, status=DOWN) for name, one in state.nodes.items()})
    now = [one.idle_data for one in nodes(a_look(state), Filter())]
    assert (before, now) == ([()], [("shop.db",)])
