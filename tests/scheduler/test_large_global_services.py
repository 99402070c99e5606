"""A global service on many nodes must not block the leader until the others elect a new one."""

import cProfile

from controlplane.scheduler import schedule
from controlplane.scheduler.scores import neighbour_counts
from orb.spec import Mode
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy


class Unplaced(Toy):
    def _place(self):
        return []


def test_a_task_with_only_one_node_is_not_compared_with_all_others():
    toy = Unplaced(nodes=20)
    toy.apply_app(a_service_spec(mode=Mode.GLOBAL))
    toy.settle()
    with cProfile.Profile() as profile:
        placed = schedule(toy.state, toy.now)
    assert sorted(node for one in placed.commands for node in one.nodes) == sorted(toy.state.nodes)
    assert neighbour_counts.__code__ not in [entry.code for entry in profile.getstats()]
