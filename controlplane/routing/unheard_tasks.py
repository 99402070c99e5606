"""Keeps a machine that has failed with the last leader from failing a release.

Requests still go to its tasks until the new leader finds it silent. That leader has no earlier
counts, so these errors would be most of what the gate sees.
"""

from collections.abc import Collection, Sequence
from typing import Final

from controlplane.state.releases import current
from controlplane.state.tables import SpecKey, State
from orb.ids import Millis, NodeName
from orb.lifecycle import ReleaseStatus
from orb.routes import Traffic

LEFT_OUT_MS: Final = 12_000
"""How long after a new leader's start such errors arrive: the node becomes suspect, the routes
change, and the proxies report."""
LOOK_EVERY_MS: Final = 1_000


class UnheardTasks:
    """The new revisions in unfinished releases with a task on a node that has not reported yet."""

    def __init__(self, state: State) -> None:
        self.left_out_at = Millis(0)
        """The source of `View.left_out_at`."""
        self._state = state
        self._known: dict[SpecKey, bool] = {}
        self._period = 0

    def without(
        self, traffic: Sequence[Traffic], heard: Collection[NodeName], since: Millis, now: Millis
    ) -> Sequence[Traffic]:
        """The counts of other revisions, for a leader that has led *since* that time."""
        if not 0 <= now - since < LEFT_OUT_MS:
            return traffic
        if self._period != now // LOOK_EVERY_MS:
            self._period, self._known = now // LOOK_EVERY_MS, {}
        for key in {(one.service, one.revision) for one in traffic} - self._known.keys():
            self._known[key] = self._is_unheard(key, heard)
        kept = [one for one in traffic if not self._known[one.service, one.revision]]
        if len(kept) < len(traffic):
            self.left_out_at = now
        return kept

    def _is_unheard(self, key: SpecKey, heard: Collection[NodeName]) -> bool:
        state, (name, revision) = self._state, key
        service, release = state.services.get(name), current(state, name.owner)
        if service is None or service.spec.rollout is None or service.revision != revision:
            return False
        if release is None or release.status is ReleaseStatus.DONE:
            return False
        tasks = (task for one in state.replicas_in(name) for task in state.tasks_in(one.key))
        served = (task for task in tasks if task.revision == revision and task.served_since)
        return any(not task.ended and task.node not in heard for task in served)
