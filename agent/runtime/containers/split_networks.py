"""Tells operators of an internal network with a `name` that the engine has twice, as after a change
of `mesh`: inside and outside of the container network. No packet passes between the two."""

import contextlib
from collections.abc import Collection, Mapping
from typing import Any

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.body import LABEL_REPLICA, Owner
from agent.runtime.containers.cluster_networks import ClusterNetworks
from agent.runtime.containers.engine import Engine
from agent.runtime.containers.network_names import FIRST, LAST, network_name
from agent.runtime.containers.tasks import read_replica
from agent.runtime.docker_endpoints import networks_of
from agent.runtime.names import how_to_restart, some_of
from agent.runtime.zones import LABEL_NODE, LABEL_ZONE, zone_name
from orb.container import NetworkSpec
from orb.ids import ServiceKey


async def split_of(engine: Engine, owner: Owner, containers: Collection[Mapping[str, Any]]) -> str:
    """The services of the listed *containers* that are left behind, and the remedy; empty: none.
    New containers join the network outside, whether `mesh` is on or off."""
    on = _services_by_network(containers)
    closed = [name for name in on if name.startswith(LAST)]
    for name in sorted(on) if closed else ():
        inside = _name_inside(name, owner.node)
        if left := {key for part in closed if part.startswith(inside) for key in on[part]}:
            with contextlib.suppress(RuntimeFailure):  # a report must not hide the containers
                outside = await ClusterNetworks(engine, owner.cluster).find(name, ours=True)
                if outside and outside.get("Internal"):
                    return (
                        f"containers of {some_of(left)} are cut off from newer ones on the "
                        f"internal network {name}: {how_to_restart(left)}"
                    )
    return ""


def _services_by_network(containers: Collection[Mapping[str, Any]]) -> dict[str, set[ServiceKey]]:
    found: dict[str, set[ServiceKey]] = {}
    for one in containers:
        replica = read_replica(one["Labels"].get(LABEL_REPLICA, ""))
        if replica and one["State"] == "running":
            for name in networks_of(one):
                is_moved = name.startswith(f"{FIRST}{LAST}")
                plain = name.removeprefix(FIRST) if is_moved else name
                found.setdefault(plain, set()).add(replica.owner)
    return found


def _name_inside(name: str, node: str) -> str:
    """What the internal network with that `name` is called in the container network."""
    labels = {LABEL_ZONE: zone_name("", "", NetworkSpec(name=name, outside_name=name))}
    spec = NetworkSpec(
        name=name, outside_name=name, internal=True, labels={**labels, LABEL_NODE: node}
    )
    return network_name("", spec, is_closed_by_firewall=False)
