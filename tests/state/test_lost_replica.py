"""A replica whose node was removed, after its app was deleted and applied again."""

from dataclasses import replace

import pytest

from controlplane.state.commands import RemoveNode
from controlplane.state.tables import State
from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from tests.factories import a_node, a_replica, a_service, a_state_with, a_volume
from tests.state.test_homes import a_database, again, do

SPEC = a_database(a_volume())


def without_first_node(replicas: int) -> State:
    """Each replica had its data on the node with its number, and n1 is removed."""
    numbers = range(1, replicas + 1)
    nodes = [a_node(f"n{number}") for number in numbers[1:]]
    state = a_state_with(
        a_node("n1", status=NodeStatus.DOWN),
        *(replace(one, facts=replace(one.facts, volumes=("default.shop.data",))) for one in nodes),
        a_service("db", spec=replace(SPEC, replicas=replicas)),
        *(a_replica(f"db/{number}", home=f"n{number}") for number in numbers),
    )
    do(state, RemoveNode(node=NodeName("n1")))
    return state


@pytest.mark.parametrize(
    ("before", "after", "home"),
    [(2, 2, None), (2, 3, None), (3, 2, "n3"), (2, 1, "n2")],
    ids=["as many", "more", "one copy is left over", "the only copy is left over"],
)
def test_it_does_not_get_the_volume_of_another_replica_that_returns(
    before: int, after: int, home: str | None
) -> None:
    """Both would write to one volume, although other nodes are free."""
    assert again(without_first_node(before), replace(SPEC, replicas=after)) == home


def test_former_rules_give_it_the_only_node_with_the_volume() -> None:
    state = without_first_node(2)
    state.rules = 2
    assert again(state, replace(SPEC, replicas=2)) == "n2"
