"""The address blocks of nodes for their containers, and the network that contains them."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import pairwise

from controlplane.state import events, indexes
from controlplane.state.commands import Answer, Applied, Refused
from controlplane.state.own_commands import GiveBlocks, SetContainerNetwork
from controlplane.state.stamp import Stamp
from controlplane.state.tables import State
from orb.address_blocks import (
    AUTO,
    BLOCK_PREFIXES,
    BLOCKS_PER_NODE_MAX,
    OFF,
    WAYS,
    Span,
    container_network,
    effective_way,
    span_of,
)
from orb.ids import NodeName
from orb.work import NodeFacts


def set_network(state: State, stamp: Stamp, command: SetContainerNetwork) -> Answer:
    """Take new blocks from another network. Nodes keep their blocks."""
    try:
        network = container_network(command.network)
    except ValueError as error:
        return Refused(str(error))
    if command.block not in BLOCK_PREFIXES:
        first, last = BLOCK_PREFIXES[0], BLOCK_PREFIXES[-1]
        return Refused(f"a block of /{command.block}: /{first} to /{last} will do")
    if command.way not in {"", *WAYS}:
        return Refused(f"{command.way[:40]!r} is no way for packets: {', '.join(WAYS)} are")
    old = (state.container_network, state.container_block, state.container_way)
    if (network, command.block, command.way) == old:
        return Applied(changed=False)
    state.container_network, state.container_block = network, command.block
    state.container_way = command.way
    if old[0] not in {"", network}:
        told = "get no more blocks" if network == OFF else f"get further blocks from {network}"
        events.record(state, stamp, "network.changed", f"nodes {told} for their containers")
    if old[2] and effective_way(old[2]) != (way := effective_way(command.way)):
        how = "encrypted" if way == effective_way(AUTO) else "not encrypted"
        told = f"`mesh` is {command.way or OFF} now, as on {stamp.author}: packets are {how}"
        events.record(state, stamp, "network.changed", told)
    return Applied(number=1)


def give(state: State, command: GiveBlocks) -> Answer:
    """Assign more blocks to nodes. Refused as a whole if two nodes would share an address."""
    added = dict[NodeName, list[str]]()
    for block, name in command.blocks.items():
        try:
            span_of(block)
        except ValueError:
            return Refused(f"{block[:40]!r} is no block of addresses")
        if name in state.nodes:
            added.setdefault(name, []).append(block)
    held = [block for node in state.nodes.values() for block in node.blocks]
    if twice := shared([*held, *(block for some in added.values() for block in some)]):
        return Refused(f"the block {twice} has a node already")
    for name, some in added.items():
        if len(state.nodes[name].blocks) + len(some) > BLOCKS_PER_NODE_MAX:
            return Refused(f"{name} would have more than {BLOCKS_PER_NODE_MAX} blocks")
    for name, some in added.items():
        node = state.nodes[name]
        indexes.put_node(state, replace(node, blocks=(*node.blocks, *some)))
    return Applied(number=len(added), changed=bool(added))


def unknown_blocks(state: State, facts: NodeFacts, held: Sequence[str]) -> tuple[str, ...]:
    """The blocks that a node has and the state does not know: the servers have lost their data, or
    were recovered with older data. Its containers still use these addresses."""
    network = state.container_network or facts.container_network
    if network in {"", OFF}:
        return ()
    known = state.nodes[facts.name].blocks if facts.name in state.nodes else ()
    lost = (block for block in held[:BLOCKS_PER_NODE_MAX] if block not in known)
    return tuple(block for block in lost if _is_block(block, span_of(network)))


def _is_block(text: str, network: Span) -> bool:
    try:
        first, last = span_of(text)
    except ValueError:
        return False
    is_inside = network.first <= first and last <= network.last
    return is_inside and last - first < 1 << (32 - BLOCK_PREFIXES[0])


def shared(blocks: Iterable[str]) -> str:
    """A block that overlaps another one; empty if there is none."""
    ordered = sorted(blocks, key=span_of)
    clashes = (two for one, two in pairwise(ordered) if span_of(two).first <= span_of(one).last)
    return next(clashes, "")
