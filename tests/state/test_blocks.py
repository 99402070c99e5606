"""Blocks of addresses: no address has two nodes, and a node keeps what it has."""

from controlplane.state import invariants
from controlplane.state.apply import apply
from controlplane.state.commands import Answer, Applied, Entry, Refused, Single
from controlplane.state.own_commands import GiveBlocks, SetContainerNetwork
from controlplane.state.snapshots import chunks, restored
from controlplane.state.tables import State
from orb.ids import NodeName
from tests.factories import NOW, a_node, a_state_with

N1, N2 = NodeName("n1"), NodeName("n2")


def do(state: State, command: Single) -> Answer:
    answer = apply(state, Entry(command=command, now=NOW, author="leader"), state.index + 1)
    assert invariants.check(state) == []
    return answer


def test_nodes_are_given_further_blocks_and_keep_those_they_have() -> None:
    state = a_state_with(a_node(), a_node("n2"))

    first = do(state, GiveBlocks(blocks={"10.9.0.0/26": N1, "10.9.0.64/26": N2}))
    second = do(state, GiveBlocks(blocks={"10.9.1.0/24": N1, "10.9.3.0/24": NodeName("gone")}))

    assert [first, second] == [Applied(number=2), Applied(number=1)]
    blocks = {node.name: node.blocks for node in state.nodes.values()}
    assert blocks == {N1: ("10.9.0.0/26", "10.9.1.0/24"), N2: ("10.9.0.64/26",)}
    assert state.assigned_at[N1] == state.index  # its agent is told
    assert restored(chunks(state)).nodes == state.nodes


def test_no_address_has_two_nodes() -> None:
    state = a_state_with(a_node(), a_node("n2"))
    do(state, GiveBlocks(blocks={"10.9.0.64/26": N1}))

    assert [
        do(state, GiveBlocks(blocks={"10.9.0.0/24": N2})),
        do(state, GiveBlocks(blocks={"10.9.2.0/24": N2, "10.9.2.64/26": N1})),
        do(state, GiveBlocks(blocks={"x": N1})),
        do(state, GiveBlocks(blocks={f"10.9.{number}.0/24": N2 for number in range(1, 34)})),
    ] == [
        Refused("the block 10.9.0.64/26 has a node already"),
        Refused("the block 10.9.2.64/26 has a node already"),
        Refused("'x' is no block of addresses"),
        Refused("n2 would have more than 32 blocks"),
    ]


def test_the_network_of_blocks_can_be_changed_for_new_ones() -> None:
    state = State()

    assert [
        do(state, SetContainerNetwork(network="10.9.0.0/16")),
        do(state, SetContainerNetwork(network="10.9.0.0/16")),
        do(state, SetContainerNetwork(network="off")),
        do(state, SetContainerNetwork(network="10.9.0.1/16")),
        do(state, SetContainerNetwork(network="10.9.0.0/16", block=30)),
    ] == [
        Applied(number=1),
        Applied(changed=False),
        Applied(number=1),
        Refused("'10.9.0.1/16' is no IPv4 network like 10.216.0.0/13"),
        Refused("a block of /30: /20 to /27 will do"),
    ]
    assert restored(chunks(state)).container_network == "off"


def test_another_way_for_packets_is_an_event() -> None:
    state = State()
    for way in ("", "auto", "wireguard", "vxlan", "auto", ""):
        do(state, SetContainerNetwork(network="10.9.0.0/16", way=way))

    assert [event.message for event in state.events] == [
        "`mesh` is vxlan now, as on leader: packets are not encrypted",
        "`mesh` is auto now, as on leader: packets are encrypted",
        "`mesh` is off now, as on leader: packets are not encrypted",
    ]
