"""Warns of newly bound folders that a node may create empty although another node has them."""

from collections.abc import Iterator

from controlplane.state import bound_paths, diffs
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.host_paths import is_a_file, is_everywhere
from orb.ids import AppKey, ServiceKey
from orb.spec import AppSpec, ServiceSpec


def told(state: State, app: AppKey, spec: AppSpec, earlier: AppSpec | None) -> Iterator[str]:
    """A warning for each service with such folders."""
    if state.rules < bound_paths.ASKS_ALL_RULES:
        return
    before = {} if earlier is None else diffs.by_name(earlier)
    for service in spec.services:
        new = _folders(service) - _folders(before.get(service.name))
        if new and not service.is_global and (who := _who_creates(state, app, service)):
            yield (
                f"warning: {service.name} may start with an empty {', '.join(sorted(new))}: {who}. "
                "If another node has the data, name that node in `placement`, or copy the data"
            )


def _folders(service: ServiceSpec | None) -> frozenset[str]:
    paths = bound_paths.created(service.task) if service else ()
    return frozenset(path for path in paths if not (is_a_file(path) or is_everywhere(path)))


def _who_creates(state: State, app: AppKey, service: ServiceSpec) -> str:
    """Which node creates a folder before all are asked; empty if none does."""
    suitability, placement = Suitability(state.nodes), service.task.placement
    suiting = {name for name in state.nodes if suitability.suits(placement, name)}
    replicas = state.replicas_in(ServiceKey(*app, service.name))
    if len(suiting) > 1 and any((one.bound or one.home) in suiting for one in replicas):
        return "the node where it has run creates a missing folder without asking the others"
    if len(suiting) > bound_paths.NODES_MAX:
        asked = bound_paths.NODES_TRIED_MAX + 1
        return f"only {asked} of {len(suiting)} nodes are asked before one creates a missing folder"
    return ""
