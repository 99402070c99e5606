"""Warns if a database may have data from before Orb, whose node the cluster does not know.

A script may have prepared its folder on all nodes. The database then starts empty on whichever one
has room. The same holds for a volume with a `name` that nodes do not report.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from controlplane.state import homes, left_data
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.data_folders import database_folders, has_database
from orb.ids import AppKey, ReplicaKey
from orb.spec import AppSpec, Mount, MountKind, TaskSpec

WARNS_RULES: Final = 3
"""Since these rules, a release warns of it."""


def told(state: State, app: AppKey, spec: AppSpec, earlier: AppSpec | None) -> Iterator[str]:
    """A warning for each single database whose place of data is new to the app."""
    if state.rules < WARNS_RULES:
        return
    before = () if earlier is None else earlier.services
    had = {_place(mount) for one in before for mount in one.task.container.mounts}
    nodes = Suitability(state.nodes)
    for service in (one for one in spec.services if one.replicas == 1 and not one.is_global):
        key, task = ReplicaKey(*app, service.name, 1), service.task
        new = [one for one in _of_database(task) if _place(one) not in had]
        new = [one for one in new if not _is_reported(state, one)]
        places = ", ".join(_place(one) for one in new if not _is_recorded(state, key, task, one))
        if places and nodes.count(task.placement, 2) > 1:
            yield (
                f"warning: {service.name} may start empty if {places} already has data on one "
                "node, as from Compose: name that node in `placement`. docs/moving.md says what "
                "helps after a start on another one"
            )


def _place(mount: Mount) -> str:
    """The path or volume that other programs may have filled; empty if there is none."""
    if mount.kind is MountKind.BIND:
        return mount.source
    if not mount.is_local:
        return ""
    options = mount.volume.driver_opts if mount.volume else {}
    if "bind" in options.get("o", ""):
        return options.get("device", "")
    return mount.own_name and f"the volume {mount.own_name}"


def _is_reported(state: State, mount: Mount) -> bool:
    """Whether it is a volume whose data all nodes report under the name in the manifest."""
    has_options = mount.volume is not None and bool(mount.volume.driver_opts)
    is_plain = mount.kind is MountKind.VOLUME and not has_options and "{{" not in mount.own_name
    return is_plain and not any(has_first_agent(state, name) for name in state.nodes)


def _of_database(task: TaskSpec) -> Iterator[Mount]:
    folders = database_folders(task)
    for mount in task.container.mounts:
        if mount.kind is MountKind.BIND:
            if mount.source in folders:
                yield mount
        elif _place(mount) and not mount.read_only and has_database(task, "", mount.target):
            yield mount


def _is_recorded(state: State, key: ReplicaKey, task: TaskSpec, mount: Mount) -> bool:
    """Whether a removed replica has left this data on a node."""
    if mount.kind is MountKind.BIND:
        return mount.source in left_data.folders_left(state, key)[1]
    alone = replace(task, container=replace(task.container, mounts=(mount,)))
    is_own = homes.node_with_volumes(state, key.owner, key.number, alone) is not None
    return is_own or any(data in state.left_on for data in homes.named_data(alone, key.number))
