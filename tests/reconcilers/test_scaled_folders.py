"""A replica returns to its own copy of a bound folder after scaling down and up."""

from dataclasses import replace

import pytest

from controlplane.state import indexes
from controlplane.state.record_limits import LEFT_MAX
from orb.ids import NodeName
from orb.lifecycle import Availability
from orb.spec import Placement, ServiceSpec
from tests.factories import a_service_spec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import DONE, down, on
from tests.reconcilers.test_several_folders import release, web
from tests.reconcilers.test_shared_folders import DATA, MORE, STOP_FIRST, without_paths
from tests.reconcilers.test_taken_room import sized


def nodes_of(toy: Real, count: int) -> list[str]:
    return [node for number in range(1, count + 1) for node in toy.where(f"web/{number}")]


def with_copies(count: int, nodes: int = 3) -> tuple[Real, list[str]]:
    """Each replica has a copy on its own node."""
    toy = Real(nodes=nodes)
    without_paths(toy)
    release(toy, web(count, DATA))
    return toy, nodes_of(toy, count)


def packed(count: int) -> ServiceSpec:
    """A service of which several tasks fit on a node."""
    return a_service_spec(replicas=count, mounts=(DATA,), update=STOP_FIRST, placement=Placement())


@pytest.mark.parametrize("loaded", ["n1", "n2"])
@pytest.mark.parametrize("between", ["", "zero", "down", "no bind", "new folder"])
def test_each_replica_returns_to_its_copy(between: str, loaded: str) -> None:
    toy, before = with_copies(3)
    mounts = (DATA, MORE) if between == "new folder" else (DATA,)
    release(toy, web(1) if between == "no bind" else web(int(between != "zero"), *mounts))
    if between == "down":
        down(toy)
    load = sized("load", 30, on=loaded)
    release(toy, web(int(between != "zero"), *mounts), load)
    assert (release(toy, web(3, *mounts), load), nodes_of(toy, 3)) == (DONE, before)


@pytest.mark.parametrize("loaded", ["n1", "n2", "n3"])
def test_so_do_those_of_a_service_that_was_added_later(loaded: str) -> None:
    toy, load = Real(nodes=3), sized("load", 30, on=loaded)
    without_paths(toy)
    release(toy, sized("first", 1))
    release(toy, web(3, DATA))
    before = nodes_of(toy, 3)
    release(toy, web(1, DATA), load)
    assert (release(toy, web(3, DATA), load), nodes_of(toy, 3)) == (DONE, before)


def test_a_replica_whose_node_is_drained_goes_to_another_copy() -> None:
    toy, before = with_copies(3)
    release(toy, web(1, DATA))
    toy.set_availability(NodeName(before[1]), Availability.DRAINING)
    assert (release(toy, web(2, DATA)), nodes_of(toy, 2)) == (DONE, [before[0], before[2]])


def test_it_does_not_join_another_replica_that_has_gone_on_with_its_copy() -> None:
    toy, (first, second) = with_copies(2, nodes=2)
    for spec in (packed(1), on(second, packed(1)), packed(1), packed(2)):
        release(toy, spec)
    assert nodes_of(toy, 2) == [second, first]


def test_its_record_pushes_out_no_other() -> None:
    toy, (_, second) = with_copies(2)
    name, left = NodeName(second), tuple(f"default.shop.data/{n}" for n in range(LEFT_MAX))
    indexes.put_node(toy.state, replace(toy.state.nodes[name], left=left))
    release(toy, web(1, DATA))
    assert toy.state.nodes[name].left == left
