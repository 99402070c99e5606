"""Refuses a rename after which a service would not get back to its bound folder."""

from controlplane.state import renamed_folders
from controlplane.state.diffs import by_name
from controlplane.state.tables import State
from orb.data_folders import runs_database, share_database
from orb.errors import Conflict
from orb.ids import AppKey, ServiceKey
from orb.lifecycle import Availability
from orb.spec import AppSpec


def check_closed_nodes(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if it runs on a node that takes no new service. Such a node does take one
    that has a volume there."""
    wanted = by_name(spec)
    for one in renamed_folders.found(state, app, spec):
        new, is_open = wanted[one.new], state.nodes[one.node].availability is Availability.ACTIVE
        runs = any(task.wanted and task.node == one.node for task in state.tasks_in(one.old))
        if runs and one.old.number <= new.replicas and not (is_open or new.task.local_volumes):
            raise Conflict(
                f"{new.name} takes over {one.path} from {one.old.service}, but {one.node} has that "
                "folder and takes no new services",
                remedy=f"first run `orbctl uncordon {one.node}`",
            )


def check_modes(state: State, app: AppKey, spec: AppSpec) -> None:
    """Raises Conflict if it is a database that also becomes or stops being global. Its node would
    be unknown, now or in a rollback."""
    names, wanted = state.services_of_app.get(app, ()), by_name(spec)
    removed = (state.services[ServiceKey(*app, one)].spec for one in names if one not in wanted)
    databases = [one for one in removed if not one.is_job and runs_database(one.task)]
    added = [one for one in spec.services if one.name not in names and not one.is_job]
    for old in databases if len(state.nodes) > 1 else ():
        for new in (one for one in added if one.is_global != old.is_global):
            if share_database(old.task, new.task):
                raise Conflict(
                    f"{new.name} takes over the folder of {old.name} with another `mode`: the "
                    "database could start on a node without its data, also in a rollback",
                    remedy="make two releases: first rename it; when that is done, change its mode",
                )
