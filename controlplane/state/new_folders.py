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
    nodes = Suitability(state.nodes)
    for service in spec.services:
        new = _folders(service) - _folders(before.get(service.name))
        if new and not service.is_global and (who := _who_creates(state, app, service, nodes)):
            yield (
                f"warning: {service.name} may start with an empty {', '.join(sorted(new))}: {who}. "
                "If another node has the data, name that node in `placement`, or copy the data"
            )


def _folders(service: ServiceSpec | None) -> frozenset[str]:
    paths = bound_paths.created(service.task) if service else ()
    return frozenset(path for path in paths if not (is_a_file(path) or is_everywhere(path)))


def _who_creates(state: State, app: AppKey, service: ServiceSpec, nodes: Suitability) -> str:
    """Which node creates a folder before all are asked; empty if none does."""
    placement, most = service.task.placement, bound_paths.NODES_MAX
    suiting = nodes.count(placement, most + 1)
    used = (one.bound or one.home for one in state.replicas_in(ServiceKey(*app, service.name)))
    if suiting > 1 and any(name and nodes.suits(placement, name) for name in used):
        return "the node where it has run creates a missing folder without asking the others"
    if suiting > most:
        asked = f"only {bound_paths.NODES_TRIED_MAX + 1} of more than {most} nodes are asked"
        return f"{asked} before one creates a missing folder"
    return ""
