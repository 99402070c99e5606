"""Records where data is when a cluster leaves the rules of the first release.

Under those, a replica kept its home whichever volumes a release gave it, so an undo found the
former ones without a record. Now such a release changes the home, and only records lead back.
"""

from collections.abc import Iterator
from dataclasses import replace

from controlplane.state import homes, indexes, last_uses
from controlplane.state.tables import State
from controlplane.state.used_volumes import volume_of, with_volumes
from orb.ids import AppKey, NodeName, ServiceKey


def record(state: State) -> None:
    """Record the volumes of running tasks, and those that only earlier releases have."""
    found = {data: home for app in sorted(state.apps) for data, home in _left_in(state, app)}
    left: dict[NodeName, list[str]] = {}
    for data, home in found.items():
        left.setdefault(home, []).append(data)
    for home, there in left.items():
        node = state.nodes[home]
        indexes.put_node(state, replace(node, left=(*node.left, *there)[-homes.LEFT_MAX :]))
    last_uses.note_running(state, [state.services[key] for key in sorted(state.services)])


def _left_in(state: State, app: AppKey) -> Iterator[tuple[str, NodeName]]:
    """The data in volumes that no service of the app has now, each with the home of the replica
    that had it; the newest comes last."""
    names = state.services_of_app.get(app, ())
    services = {name: state.services[ServiceKey(*app, name)] for name in names}
    now = {volume_of(m) for one in services.values() for m in one.spec.task.container.mounts}
    for _, release in sorted(state.releases[app].items()):
        for spec in release.spec.services:
            service = services.get(spec.name)
            if service is None or service.spec.is_global or spec.is_global:
                continue
            then = replace(service, spec=spec)
            task = with_volumes(then, lambda m: m.is_local and volume_of(m) not in now).spec.task
            volumes = homes.tracked_volumes(service.key, task)
            for replica in state.replicas_in(service.key)[: spec.replicas] if volumes else ():
                number, home = replica.key.number, replica.home
                if home is not None and home in state.nodes:
                    yield from ((f"{volume}/{number}", home) for volume in volumes)
                    yield from ((data, home) for data in homes.named_data(task, number))
