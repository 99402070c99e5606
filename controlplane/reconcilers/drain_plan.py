"""Plans a node for each replica that stops for a drain, so that no two count on the same room."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import chain
from typing import TYPE_CHECKING

from controlplane.reconcilers.replica_tasks import Place
from controlplane.reconcilers.successor import Planned, Successor, tasks_of
from controlplane.reconcilers.survey import Survey

if TYPE_CHECKING:
    from orb.ids import NodeName


class DrainPlan:
    """The plan of one pass. It begins with the replicas that have *stopped* already."""

    def __init__(self, survey: Survey, stopped: Callable[[], Iterable[Place]]) -> None:
        self._survey = survey
        self._stopped: Callable[[], Iterable[Place]] | None = stopped
        """Called for the first replica that is added: most passes have none."""
        self._planned: dict[NodeName, tuple[Planned, ...]] = {}

    def add(self, place: Place) -> bool:
        """Plan a node for the replica; False if the others leave it none."""
        if self._stopped is not None:
            stopped, self._stopped = self._stopped(), None
            for each in stopped:
                self.add(each)
        alone = Successor(self._survey, place, place.revision, tasks_of([place]))
        free = (node for node in alone.nodes if node.name not in self._planned)
        shared = (node for node in alone.nodes if node.name in self._planned)
        for node in chain(free, shared):
            others = self._planned.get(node.name, ())
            if not (replace(alone, planned=others) if others else alone).of_node(node):
                self._planned[node.name] = (*others, Planned(node.name, alone.key, alone.spec))
                return True
        return False
