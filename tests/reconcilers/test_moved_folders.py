"""A replica that a release has taken to the copy of another one keeps it only if that is done."""

import pytest

from orb.ids import NodeName
from orb.lifecycle import Availability, ReleaseStatus
from orb.spec import ServiceSpec
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_left_folders import DONE, down, on
from tests.reconcilers.test_scaled_folders import nodes_of, packed, with_copies
from tests.reconcilers.test_several_folders import release, web
from tests.reconcilers.test_shared_folders import DATA, without_paths
from tests.reconcilers.test_taken_room import sized

TOO_LARGE = sized("large", 500)


def begin(toy: Real, spec: ServiceSpec) -> None:
    """Start a release that is never done."""
    toy.apply_app(spec, TOO_LARGE)
    toy.run(40, step_ms=2_000)
    assert toy.release()[1] is ReleaseStatus.ROLLING


def roll_back(toy: Real) -> ReleaseStatus:
    toy.run(800, step_ms=100_000)
    toy.run(120, step_ms=2_000)
    return toy.release()[1]


@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize("is_packed", [False, True])
def test_a_rollback_gives_each_replica_its_copy_again(count: int, *, is_packed: bool) -> None:
    toy, before = with_copies(count)
    if is_packed:
        release(toy, packed(count))
    begin(toy, on(before[1], packed(1) if is_packed else web(1, DATA)))
    assert nodes_of(toy, count) == [before[1]]
    assert (roll_back(toy), nodes_of(toy, count)) == (DONE, before)


@pytest.mark.parametrize("is_deleted", [False, True])
def test_so_does_the_former_manifest(*, is_deleted: bool) -> None:
    toy, before = with_copies(2)
    begin(toy, on(before[1], web(1, DATA)))
    if is_deleted:
        down(toy)
    assert (release(toy, web(2, DATA)), nodes_of(toy, 2)) == (DONE, before)


def test_it_keeps_the_copy_of_a_completed_release() -> None:
    toy, (_, second) = with_copies(2)
    release(toy, on(second, web(1, DATA)))
    assert (release(toy, web(1, DATA)), nodes_of(toy, 1)) == (DONE, [second])


def test_it_keeps_a_copy_that_a_person_has_made_for_it() -> None:
    toy = Real(nodes=3)
    having = without_paths(toy)
    release(toy, web(2, DATA))
    (third,) = {*toy.state.nodes} - {*nodes_of(toy, 2)}
    having.add((third, DATA.source))
    begin(toy, on(third, web(1, DATA)))
    assert (roll_back(toy), nodes_of(toy, 1)) == (DONE, [third])


def test_it_keeps_the_copy_to_which_a_drain_has_taken_it() -> None:
    toy, (first, second) = with_copies(2)
    release(toy, web(1, DATA))
    begin(toy, web(1, DATA, image="web:2"))
    for availability in (Availability.DRAINING, Availability.ACTIVE):
        toy.set_availability(NodeName(first), availability)
        toy.run(60, step_ms=2_000)
    assert (roll_back(toy), nodes_of(toy, 1)) == (DONE, [second])


@pytest.mark.parametrize("is_cordoned", [False, True])
def test_it_stays_if_its_own_copy_is_out_of_reach(*, is_cordoned: bool) -> None:
    toy = Real(nodes=3)
    having = without_paths(toy)
    for count in (2, 1):
        release(toy, web(count, DATA))
    (first,) = nodes_of(toy, 1)
    (second,) = {str(node) for node, _ in having} - {first}
    begin(toy, on(second, web(1, DATA)))
    if is_cordoned:
        toy.set_availability(NodeName(first), Availability.CORDONED)
    else:
        having.remove((first, DATA.source))
    assert (roll_back(toy), nodes_of(toy, 1)) == (DONE, [second])
