"""Assigns address blocks of a cluster-wide network to nodes, for their containers."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv4Network

from controlplane.reconcilers.survey import Survey
from controlplane.state.own_commands import GiveBlocks, SetContainerNetwork
from controlplane.state.tables import Node, State
from orb.address_blocks import (
    BLOCK_PREFIXES,
    BLOCKS_PER_NODE_MAX,
    NETWORKS,
    OFF,
    Span,
    span_of,
)
from orb.ids import NodeName


def blocks(survey: Survey) -> Iterator[SetContainerNetwork | GiveBlocks]:
    """Give each node the blocks that it needs, from a network that is chosen once."""
    state = survey.state
    asking = [node for node in state.nodes.values() if is_asking(node)]
    network = state.container_network
    former = "" if network else _former_network(state.nodes.values())
    if not (asking or former) or network == OFF:
        return
    if not network:
        network = former or _network_for(state.nodes.values())
        yield SetContainerNetwork(
            network=network, block=state.container_block, way=state.container_way
        )
    span = span_of(network)
    asking = [node for node in asking if not routes_all(node, span)]
    given = dict(_given(state, span, asking)) if asking else {}
    if given:
        yield GiveBlocks(blocks=given)


def is_asking(node: Node) -> bool:
    """Whether a node needs another block."""
    return len(node.blocks) < min(node.facts.blocks, BLOCKS_PER_NODE_MAX)


def left_out(state: State) -> Sequence[Node]:
    """The nodes that need their first block and cannot get one."""
    waiting = [node for node in state.nodes.values() if is_asking(node) and not node.blocks]
    if not waiting or state.container_network in {"", OFF}:
        return ()
    span = span_of(state.container_network)
    is_full = Gaps(span, _used(state, span)).take(BLOCK_PREFIXES[-1]) is None
    return [node for node in waiting if is_full or routes_all(node, span)]


def routes_all(node: Node, network: Span) -> bool:
    """Whether a node already routes all of *network*, so that it may reach other machines there."""
    spans = map(span_of, node.facts.routed)
    return any(one.first <= network.first and network.last <= one.last for one in spans)


def _former_network(nodes: Iterable[Node]) -> str:
    """The network that most nodes know from servers that have lost their data; empty if there is
    none."""
    counts = Counter(filter(None, (node.facts.container_network for node in nodes)))
    return max(sorted(counts), key=counts.__getitem__, default="")


def _network_for(nodes: Iterable[Node]) -> str:
    """The default network that the fewest nodes already route."""
    routed = [span_of(one) for node in nodes for one in node.facts.routed]
    return min(NETWORKS, key=lambda network: sum(map(span_of(network).overlaps, routed)))


def _given(state: State, network: Span, asking: Sequence[Node]) -> Iterator[tuple[str, NodeName]]:
    """A block for each node, as large as all it has, that overlaps no other block and no network
    that a node already routes."""
    free = Gaps(network, _used(state, network))
    for node in asking:
        first = state.container_block
        wanted = max(BLOCK_PREFIXES[0], first - max(0, len(node.blocks) - 1))
        sizes = range(wanted, BLOCK_PREFIXES[-1] + 1)
        found = next(filter(None, map(free.take, sizes)), None)
        if found is not None:
            yield found, node.name


def _used(state: State, network: Span) -> Iterator[Span]:
    for node in state.nodes.values():
        yield from map(span_of, node.blocks)
        if not routes_all(node, network):
            yield from map(span_of, node.facts.routed)


class Gaps:
    """The free addresses of a network."""

    def __init__(self, network: Span, used: Iterable[Span]) -> None:
        self._gaps: list[Span] = []
        at = network.first
        for first, last in sorted(used):
            if first > network.last:
                break
            if first > at:
                self._gaps.append(Span(at, first - 1))
            at = max(at, last + 1)
        if at <= network.last:
            self._gaps.append(Span(at, network.last))

    def take(self, prefix: int) -> str | None:
        """Take the first free network with that prefix length; None if there is none."""
        size = 1 << (32 - prefix)
        for number, (first, last) in enumerate(self._gaps):
            at = -(-first // size) * size
            if at + size - 1 <= last:
                rest = (Span(first, at - 1), Span(at + size, last))
                self._gaps[number : number + 1] = [gap for gap in rest if gap.first <= gap.last]
                return str(IPv4Network((at, prefix)))
        return None
