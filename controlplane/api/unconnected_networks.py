"""Problems of containers on networks that Orb does not connect between nodes, from what the nodes
report: `macvlan`, `ipvlan`, and bridges that the engine closes."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cache
from typing import NamedTuple

from controlplane.api.look import Look
from controlplane.api.nodes import listed, natural
from controlplane.api.traffic import refusal
from controlplane.routing.derive import networks_of
from controlplane.state.tables import State
from orb.container import DEFAULT_NETWORK
from orb.ids import NodeName, ServiceKey
from orb.lifecycle import NodeStatus, TaskState
from orb.work import LanAddress

Found = Sequence[tuple[NodeName, LanAddress]]
Networks = frozenset[tuple[str, str]]
"""The name of each, and the app that has it; empty: apps share it."""


class _Member(NamedTuple):
    """A service on a closed network."""

    nodes: Collection[NodeName]
    networks: Networks
    """Those that connect nodes."""


def problems(look: Look) -> Iterator[str]:
    """Addresses that two nodes have given out, ports that lead nowhere, and services that are
    apart."""
    ready = [name for name, node in look.state.nodes.items() if node.status is NodeStatus.READY]
    told = [(node, look.usage[node]) for node in sorted(ready, key=natural) if node in look.usage]
    found = [(node, one) for node, usage in told for one in usage.lan_addresses]
    yield from _of_addresses(found)
    yield from _of_ports(look, found)
    closed: dict[str, dict[tuple[ServiceKey, NodeName], None]] = {}
    for node, usage in told:
        for one in usage.shut_in:
            closed.setdefault(f"/{one.network}", {})[one.replica.owner, node] = None
    members = _members(look.state, closed) if closed else {}
    for network in sorted(members):
        if apart := next(_apart(look.state, network, closed[network], members[network]), ""):
            yield apart


def _of_addresses(found: Found) -> Iterator[str]:
    """One line for each network. Names are not compared: networks of two apps may be one LAN."""
    holders: dict[str, dict[NodeName, LanAddress]] = {}
    for node, one in found:
        holders.setdefault(one.address, {})[node] = one
    shared: dict[str, list[str]] = {}
    for address in sorted(holders, key=lambda address: (":" in address, natural(address))):
        if len(holders[address]) > 1:
            network = min(one.network for one in holders[address].values())
            shared.setdefault(network, []).append(address)
    for network, (first, *others) in shared.items():
        who = [
            f"{_name(one.replica.owner, f'/{one.replica.number}')} on {node}"
            for node, one in holders[first].items()
        ]
        more = f", and others share {len(others)} more" if others else ""
        yield (
            f"{listed(who)} have the same address {first} in the network {network}{more}: on one "
            "LAN they disturb each other. Give each its own `ipv4_address`, keep them on one "
            "node, or use an external network that has another `--ip-range` on each node"
        )


def _of_ports(look: Look, found: Found) -> Iterator[str]:
    """A router may lead from a node to its containers: then only failed requests tell."""
    alone: dict[ServiceKey, list[LanAddress]] = {}
    for _, one in found:
        if one.lacks_bridge:
            alone.setdefault(one.replica.owner, []).append(one)
    for key, there in sorted(alone.items()):
        if (service := look.state.services.get(key)) is None:
            continue
        spec = service.spec
        is_asked = spec.ingress or any(port.published is not None for port in spec.task.ports)
        is_cut_off = any(one.is_cut_off for one in there)
        if is_asked and (is_cut_off or refusal(look.state, look.proxies, key)):
            yield (
                f"{_name(key)}: published ports and `ingress` do not reach it, because it has only "
                "`macvlan` or `ipvlan` networks: add the network `default`, or remove them and "
                "let clients use its address on the LAN"
            )


def _members(state: State, closed: Collection[str]) -> Mapping[str, Mapping[ServiceKey, _Member]]:
    """The services on each closed network that run somewhere."""
    found: dict[str, dict[ServiceKey, _Member]] = {}
    for key in sorted(state.services):
        names = networks_of(state.services[key])
        if (inside := [one for one in names if one in closed]) and (nodes := _nodes_of(state, key)):
            others = frozenset(
                (one, "" if one == DEFAULT_NETWORK or one.startswith("/") else key.app)
                for one in names
                if one not in closed
            )
            for network in inside:
                found.setdefault(network, {})[key] = _Member(nodes, others)
    return found


def _apart(
    state: State,
    network: str,
    inside: Collection[tuple[ServiceKey, NodeName]],
    members: Mapping[ServiceKey, _Member],
) -> Iterator[str]:
    """The services that those *inside* of a closed network lack on their node, and reach in no
    other way. A global service is on all nodes for the sake of its callers there."""

    @cache  # many replicas ask the same
    def strangers(environment: str, networks: Networks) -> Sequence[ServiceKey]:
        found = (key for key, one in members.items() if networks.isdisjoint(one.networks))
        return [key for key in found if key.environment == environment]

    for key, node in inside:
        member = members.get(key)
        if member is None or node not in member.nodes or state.services[key].spec.is_global:
            continue
        for other in strangers(key.environment, member.networks):
            if node not in (there := members[other].nodes):
                yield (
                    f"{_name(key)} on {node} and {_name(other)} on {min(there, key=natural)} do "
                    f"not reach each other: the internal network {network[1:]} of {node} leads to "
                    "no other node. Keep them on one node, or give both a network without `name` "
                    "and `external`"
                )


def _nodes_of(state: State, service: ServiceKey) -> set[NodeName]:
    """Where it runs, ready or not: a service that lacks another one often fails its check."""
    tasks = (task for each in state.replicas_in(service) for task in state.tasks_in(each.key))
    started = {TaskState.STARTING, TaskState.RUNNING}
    return {task.node for task in tasks if task.node and task.state in started}


def _name(key: ServiceKey, number: str = "") -> str:
    where = "" if key.environment == "default" else f" in {key.environment}"
    return f"{key.app}.{key.service}{number}{where}"
