"""The events of one replica or node."""

import pytest

from controlplane.api.look import Filter
from controlplane.api.releases import events
from controlplane.state.events import REPLICAS_PER_EVENT_MAX, record_placed, record_tasks
from controlplane.state.stamp import Stamp
from controlplane.state.tables import State
from tests.api.looks import a_look
from tests.factories import NOW, a_task


@pytest.mark.parametrize(
    ("numbers", "count"),
    [
        (range(2, 3), 1),
        (range(1, 4), 1),
        (range(1, REPLICAS_PER_EVENT_MAX + 2), 1),
        (range(3, 4), 0),
        (range(3, 6), 0),
    ],
)
def test_a_replica_has_the_events_that_it_shares_with_others(numbers: range, count: int) -> None:
    state = State()
    tasks = [a_task(number, f"web/{number}", node="n1") for number in numbers]
    record_placed(state, Stamp(index=1, now=NOW, author="leader"), tasks)
    assert len(events(a_look(state), Filter(service="web", name="2"))) == count


@pytest.mark.parametrize(
    ("nodes", "count"),
    [
        (["n1"], 3),
        (["n1", "n1"], 3),
        (["n2", None, "n1"], 3),
        ([f"n{number}" for number in range(500, 0, -1)], 3),
        (["n2", "n3"], 0),
        (["n2"] * 500, 0),
        ([None, None], 0),
    ],
)
def test_a_node_has_the_events_about_several_tasks_of_which_it_has_one(
    nodes: list[str | None], count: int
) -> None:
    state, stamp = State(), Stamp(index=1, now=NOW, author="leader")
    tasks = [a_task(at, f"web/{at}", node=node) for at, node in enumerate(nodes, 1)]
    record_placed(state, stamp, tasks)
    record_tasks(state, stamp, "task.stop", tasks, "told to stop")
    record_tasks(state, stamp, "task.lost", tasks, "lost")
    assert len(events(a_look(state), Filter(node="n1"))) == count
