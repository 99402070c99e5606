"""Tells a new user of a volume about data that Compose or Swarm has left on nodes."""

from collections.abc import Iterator, Mapping, Sequence

from controlplane.api.nodes import listed, natural
from controlplane.state import releases
from controlplane.state.other_apps import nodes_by_outside_volume
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.ids import AppKey, NodeName
from orb.spec import AppSpec, Mount, MountKind, ServiceSpec


def notes_on_outside_volumes(state: State, app: AppKey, spec: AppSpec) -> tuple[str, ...]:
    """A warning for each volume that is new to the app and may start without such data."""
    nodes = nodes_by_outside_volume(state)
    if not nodes:
        return ()
    now = releases.current(state, app)
    had = {mount.source for _, mount in _volumes(now.spec) if not mount.own_name} if now else set()
    tasks = (service.spec.task for service in state.services.values())
    used = {mount.own_name for task in tasks for mount in task.container.mounts}
    named = {mount.own_name for _, mount in _volumes(spec)}
    found: dict[str, str] = {}
    for service, mount in _volumes(spec):
        name = _in_compose(app, mount)
        is_new = bool(mount.own_name) or not (mount.source in had or name in named)
        if is_new and name in nodes and name not in used:
            found[name] = found.get(name) or _warning(state, service, mount, name, nodes)
    return tuple(f"warning: {why}" for why in found.values() if why)


def _volumes(spec: AppSpec) -> Iterator[tuple[ServiceSpec, Mount]]:
    for service in spec.services:
        mounts = service.task.container.mounts
        yield from ((service, one) for one in mounts if one.kind is MountKind.VOLUME)


def _in_compose(app: AppKey, mount: Mount) -> str:
    """The name that Compose gives the volume."""
    return mount.own_name or f"{app.app}_{mount.source}"


def _warning(
    state: State,
    service: ServiceSpec,
    mount: Mount,
    name: str,
    nodes: Mapping[str, Sequence[NodeName]],
) -> str:
    there = f"the volume {name} has data on {listed(sorted(nodes[name], key=natural))}"
    if not mount.own_name:
        return (
            f"{there}, as from Compose, but {service.name} gets a volume of its own. To use that "
            f"data, stop its containers and give the volume {mount.source} `name: {name}`"
        )
    suitability = Suitability(state.nodes)
    suitable = [one for one in nodes[name] if suitability.suits(service.task.placement, one)]
    if len(suitable) == 1 or service.is_global:
        return ""
    if suitable:
        return f"{there}, and {service.name} may start on any node: name one in `placement`"
    return f"{there}, where the `placement` of {service.name} does not let it start"
