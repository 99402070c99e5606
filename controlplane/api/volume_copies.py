"""Warns a new user of a volume that Orb has made on several nodes."""

from collections.abc import Iterator

from controlplane.api.new_volumes import Use, new_uses
from controlplane.api.nodes import listed, natural
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.ids import AppKey
from orb.lifecycle import Availability
from orb.spec import AppSpec


def warnings_of_copies(state: State, app: AppKey, spec: AppSpec) -> Iterator[str]:
    """A warning for each new volume that Orb has made on more nodes than it has replicas, as before
    the loss of all servers. Nothing tells which copy is the newest."""
    uses: dict[str, list[Use]] = {}
    for use, _ in new_uses(state, app, spec):
        if use[1].is_local and not use[1].own_name:
            uses.setdefault(use[1].source, []).append(use)
    for name, its in uses.items():
        full, users = f"{app.environment}.{app.app}.{name}", [service for service, _ in its]
        if state.nodes_with_volume.get(full, 0) <= 1 or any(one.is_global for one in users):
            continue
        suitability = Suitability(state.nodes)
        nodes = [
            node.name
            for node in state.nodes.values()
            if full in node.facts.volumes and node.availability is Availability.ACTIVE
            if all(suitability.suits(one.task.placement, node.name) for one in users)
        ]
        if len(nodes) > max(1, *(one.replicas for one in users)):
            yield (
                f"warning: the volume {name} is on {listed(sorted(nodes, key=natural))}, and Orb "
                f"cannot tell which copy is the newest: {users[0].name} may start on an outdated "
                "one. Cordon the wrong nodes before you apply, until it runs"
            )
