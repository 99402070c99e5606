"""Leads a task of an older version to the data that another app has in its named volume.

A rollback or undo takes the volume from the service, and so the home from its replica. A task that
still waits for that node would then start on any other, with an empty volume of that name.
"""

from controlplane.state.homes import OTHER_APPS_RULES
from controlplane.state.left_data import creates_named_volume
from controlplane.state.other_apps import node_with_data, other_users
from controlplane.state.suitability import Suitability
from controlplane.state.tables import SpecKey, State, Task
from orb.ids import NodeName, ServiceKey


class NamedVolumes:
    """The data of other apps, for one pass."""

    def __init__(self, state: State) -> None:
        self._state, self._suitability = state, Suitability(state.nodes)
        self._users: dict[SpecKey, list[ServiceKey]] = {}

    def node_for(self, task: Task) -> NodeName | None:
        """The node with such data for a task without a home; None for the newest version."""
        state, key = self._state, task.replica
        if task.revision == state.services[key.owner].revision or state.rules < OTHER_APPS_RULES:
            return None
        version, spec = (key.owner, task.revision), state.spec_of(task)
        if not creates_named_volume(spec):
            return None
        if version not in self._users:
            self._users[version] = other_users(state, key.owner, spec)
        return node_with_data(state, self._suitability, self._users[version], spec, key.number)
