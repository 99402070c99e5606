"""Views of the container network."""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from controlplane.api.look import Look
from controlplane.dispatcher.outside_mesh import WITHOUT_PROXY, is_without_proxy
from controlplane.reconcilers.blocks import left_out, routes_all
from controlplane.state.tables import Node, State
from orb.address_blocks import AUTO, OFF, effective_way, span_of
from orb.cluster import MeshPeerView, MeshView
from orb.ids import NodeName

NAMED_MAX = 3
"""Nodes that one problem names."""
OWN_RANGES = (
    "`container-ranges` of the agent keeps it out, so its calls to other nodes are not encrypted: "
    "remove that option, and restart the agent and the services there"
)
NETWORK_OFF = (
    "`container-network` of the servers is off, so its calls to other nodes are not encrypted: "
    "name a network on all servers, and restart the services there"
)


def mesh_of(look: Look, node: Node, peers_max: int | None = None) -> MeshView | None:
    """How the node's containers reach others; None without a container network or a report."""
    way = look.state.container_way
    part = look.mesh.part_of(node.name) if look.mesh is not None and way else None
    if part is None:
        return None
    peers = (
        MeshPeerView(
            name=peer.name,
            handshake_seconds=peer.handshake_seconds
            if peer.HasField("handshake_seconds")
            else None,
            answers=peer.answers if peer.HasField("answers") else None,
        )
        for peer in part.peers[:peers_max]
    )
    return MeshView(
        way=effective_way(way),
        mtu=part.mtu,
        trouble=part.trouble,
        peers=tuple(peers),
        lacks_conntrack=part.lacks_conntrack,
    )


def why_without_blocks(state: State, node: Node) -> str:
    """Why a node has no address block although it needs one; empty if it has one or needs none."""
    network = state.container_network
    if why := "" if node.blocks else _option_against(state, node):
        return why
    if node.blocks or not node.facts.blocks:
        return ""
    if network == OFF:
        return "`container-network` of the servers is off"
    if network and routes_all(node, span_of(network)):
        return f"it reaches {network} already: choose another `container-network` of the servers"
    remedy = "`orbctl forget` lost nodes, or choose a larger `container-network` of the servers"
    return f"no block of {network} is free: {remedy}" if network else ""


def _option_against(state: State, node: Node) -> str:
    """The option that keeps a node out of the mesh; empty: none. Every other agent since 0.2 with
    an engine asks for a block when it starts, and gets one if it can."""
    facts = node.facts
    if not (state.container_way and facts.runtime == "docker" and facts.machine):
        return ""
    if is_without_proxy(facts):
        return WITHOUT_PROXY
    if node.blocks:
        return ""
    if not facts.blocks:
        return OWN_RANGES
    return NETWORK_OFF if state.container_network == OFF else ""


def problems(look: Look) -> Iterator[str]:
    """Nodes whose containers reach others through proxies only, or miss other machines."""
    yield from _of_options(look)
    if inside := next(_inside(look), ""):
        yield (
            f"the `container-network` {look.state.container_network} contains the address of "
            f"{inside}, so blocks of containers may hide other machines in it; set another one "
            "on all servers"
        )
    seen = {name: mesh_of(look, node, peers_max=1) for name, node in look.state.nodes.items()}
    able = (
        view for view in seen.values() if view and view.mtu and (view.peers or not view.trouble)
    )
    if look.state.container_way == AUTO and not any(able):
        return  # all nodes lack the same, and no other transport was requested
    for trouble, names in _troubles(look.state, seen).items():
        more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
        yield (
            f"the container network of {', '.join(names[:NAMED_MAX])}{more}: {trouble}; until "
            "then, names such as `2.db` may not lead to replicas there"
        )


def _troubles(state: State, seen: Mapping[NodeName, MeshView | None]) -> dict[str, list[str]]:
    """The nodes by their trouble."""
    troubles: dict[str, list[str]] = {}
    without = {node.name: why_without_blocks(state, node) for node in left_out(state)}
    for name, view in sorted(seen.items()):
        reported = "" if view is None else view.trouble or without.get(name)
        if trouble := _option_against(state, state.nodes[name]) or reported:
            troubles.setdefault(trouble, []).append(name)
    return troubles


def _of_options(look: Look) -> Iterator[str]:
    """Servers that would choose different ways for packets."""
    names: dict[str, list[str]] = {}
    for member in look.agreement.members:
        if member.mesh:
            names.setdefault(member.mesh, []).append(member.name)
    if len(set(map(effective_way, names))) > 1:
        found = "; ".join(f"{way} on {', '.join(names[way])}" for way in names)
        yield (
            f"the servers have different values of `mesh` ({found}): that of the leader applies, "
            "and only auto and wireguard encrypt; set the same on all"
        )


def _inside(look: Look) -> Iterator[str]:
    """The nodes whose own address is in the part of the network that nodes reserve."""
    if look.mesh is None or not look.state.container_way:
        return
    for reserved in map(span_of, look.mesh.ranges()):
        for name in sorted(look.state.nodes):
            if (part := look.mesh.part_of(name)) is not None:
                with suppress(ValueError):  # it has no IPv4 address
                    if span_of(f"{part.endpoint}/32").overlaps(reserved):
                        yield f"{name} ({part.endpoint})"
