"""Refuses to give a service the volume of another node while some servers are of the first release.

Under its rules, any named volume ties a replica to its node for good, even one on a file server.
The replica could not follow the data, and its empty copy would stay its own after the upgrade.
"""

from collections.abc import Iterator

from controlplane.state import homes
from controlplane.state.tables import State
from orb.errors import Conflict
from orb.ids import AppKey, NodeName, ServiceKey
from orb.spec import AppSpec, ServiceSpec


def check_fixed_homes(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if a replica would get a volume that others have only on other nodes."""
    if state.rules >= homes.LOCAL_DATA_RULES:
        return
    names = state.services_of_app.get(app, ())
    now = {name: state.services[ServiceKey(*app, name)].spec for name in names}
    nodes = {name: set(_homes(state, ServiceKey(*app, name))) for name in names}
    specs = [one for one in (*now.values(), *spec.services) if one.name in now]
    for new in (one for one in spec.services if one.name in now):
        for volume in _gained(now[new.name], new):
            users = {one.name for one in specs if volume in one.task.local_volumes} - {new.name}
            theirs = {node for name in users for node in nodes[name]}
            reported = f"{app.environment}.{app.app}.{volume}"
            apart = nodes[new.name] - theirs if theirs else ()
            if empty := [one for one in apart if reported not in state.nodes[one].facts.volumes]:
                raise Conflict(
                    f"{new.name} would get an empty volume {volume} on {min(empty)}, not the one "
                    f"on {min(theirs)}: it cannot change its node while a server runs Orb 0.1",
                    remedy="upgrade all servers first; `orbctl server list` shows their versions",
                )


def _gained(old: ServiceSpec, new: ServiceSpec) -> Iterator[str]:
    """The new local volumes of a replicated service. An external one may be on each node."""
    for mount in () if old.is_global or new.is_global else new.task.container.mounts:
        is_external = mount.volume is not None and mount.volume.external
        if mount.is_local and not is_external and mount.source not in old.task.local_volumes:
            yield mount.source


def _homes(state: State, service: ServiceKey) -> Iterator[NodeName]:
    """The nodes to which its replicas are tied, or will be once their tasks start."""
    for replica in state.replicas_in(service):
        tasks = (one for one in state.tasks_in(replica.key) if one.wanted)
        placed = (one.node for one in tasks if one.node and homes.ties_to_node(state, one))
        home = replica.home or next(placed, None)
        if home is not None and home in state.nodes:
            yield home
