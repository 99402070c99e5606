"""Which block of addresses a node gets."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.blocks import blocks
from controlplane.state import indexes
from controlplane.state.apply import apply
from controlplane.state.commands import Applied, Entry, RemoveNode, SetNodeStatus, Single
from controlplane.state.own_commands import GiveBlocks, SetContainerNetwork
from controlplane.state.tables import Node, State
from orb.ids import NodeName
from orb.lifecycle import NodeStatus
from tests.factories import NOW, a_node, a_state_with
from tests.reconcilers.seeing import seen_by


def do(state: State, command: Single) -> None:
    answer = apply(state, Entry(command=command, now=NOW), state.index + 1)
    assert isinstance(answer, Applied)


def asking(name: str, wanted: int = 1, *has: str, routed: tuple[str, ...] = ()) -> Node:
    node = a_node(name)
    return replace(node, blocks=has, facts=replace(node.facts, blocks=wanted, routed=routed))


def given(state: State) -> dict[str, NodeName]:
    (command,) = seen_by(blocks, state)
    assert isinstance(command, GiveBlocks)
    return dict(command.blocks)


def in_network(network: str, *nodes: Node) -> State:
    state = a_state_with(*nodes)
    state.container_network = network
    return state


def test_the_first_node_that_asks_decides_where_all_blocks_come_from() -> None:
    state = a_state_with(a_node("old"), asking("n1"), asking("n2", routed=("10.0.0.0/8",)))

    assert seen_by(blocks, state) == [
        SetContainerNetwork(network="172.24.0.0/14"),
        GiveBlocks(blocks={"172.24.0.0/26": NodeName("n1"), "172.24.0.64/26": NodeName("n2")}),
    ]


def knowing(network: str, node: Node) -> Node:
    return replace(node, facts=replace(node.facts, container_network=network))


@pytest.mark.parametrize(
    ("network", "held", "block"),
    [
        ("10.88.0.0/13", "10.88.0.0/26", "10.88.0.64/26"),
        ("10.88.0.0/13", "10.88.200.0/26", "10.88.0.0/26"),
        ("10.90.0.0/16", "10.90.0.0/26", "10.90.0.64/26"),
        ("192.168.0.0/16", "192.168.0.0/26", "192.168.0.64/26"),
    ],
    ids=["a default one", "a large cluster", "inside a default one", "a chosen one"],
)
def test_servers_that_lost_their_data_return_to_the_network_that_nodes_know(
    network: str, held: str, block: str
) -> None:
    """Without a network there are no direct connections, and nobody may ask for a block again."""
    back = knowing(network, asking("n1", 1, held))
    chosen = SetContainerNetwork(network=network)

    assert seen_by(blocks, a_state_with(back)) == [chosen]
    assert seen_by(blocks, a_state_with(back, asking("new"))) == [
        chosen,
        GiveBlocks(blocks={block: NodeName("new")}),
    ]
    assert seen_by(blocks, in_network("off", back)) == []


def test_the_network_that_most_nodes_know_returns() -> None:
    known = {"n1": "10.8.0.0/16", "n2": "10.9.0.0/16", "n3": "10.9.0.0/16", "n4": ""}
    state = a_state_with(*(knowing(network, a_node(name)) for name, network in known.items()))

    assert seen_by(blocks, state) == [SetContainerNetwork(network="10.9.0.0/16")]


def test_nothing_is_given_to_who_has_enough_or_where_it_is_off() -> None:
    assert seen_by(blocks, a_state_with(a_node())) == []
    assert seen_by(blocks, in_network("10.9.0.0/16", asking("n1", 1, "10.9.0.0/26"))) == []
    assert seen_by(blocks, in_network("off", asking("n1"))) == []


def test_further_blocks_grow_and_avoid_what_nodes_have_and_reach() -> None:
    state = in_network(
        "10.9.0.0/16",
        asking("n1", 4, "10.9.0.0/26", "10.9.0.64/26", "10.9.1.0/25"),
        asking("n2", 1, routed=("10.9.2.0/24", "10.9.0.128/25")),
    )
    assert given(state) == {"10.9.3.0/24": NodeName("n1"), "10.9.1.128/26": NodeName("n2")}


def test_a_node_that_reaches_the_whole_network_already_gets_none_of_it() -> None:
    state = in_network("10.9.0.0/16", asking("n1", routed=("10.0.0.0/8",)), asking("n2"))

    assert given(state) == {"10.9.0.0/26": NodeName("n2")}


def test_the_last_addresses_are_given_in_smaller_blocks() -> None:
    full = asking("n1", 3, "10.9.0.0/25", "10.9.0.128/26", "10.9.0.192/27")
    state = in_network("10.9.0.0/24", full, asking("n2"), asking("n3"))

    assert given(state) == {"10.9.0.224/27": NodeName("n2")}


def test_nodes_that_come_and_go_leave_their_blocks_to_the_next_ones_once_they_are_removed() -> None:
    state = in_network("10.9.0.0/25", a_node("n0"))
    for number in range(1, 20):
        node = asking(f"n{number}")
        indexes.put_node(state, node)
        command = GiveBlocks(blocks=given(state))
        assert command.blocks == {f"10.9.0.{(number - 1) % 2 * 64}/26": node.name}
        do(state, command)
        lost = NodeName(f"n{number - 1}")
        do(state, SetNodeStatus(node=lost, old=NodeStatus.READY, new=NodeStatus.DOWN))
        do(state, RemoveNode(node=lost))


def test_thousands_of_nodes_get_their_blocks_at_once() -> None:
    state = in_network("10.216.0.0/13", *(asking(f"n{number}") for number in range(5_000)))

    assert len(given(state)) == 5_000
