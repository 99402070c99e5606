"""The events of one replica."""

import pytest

from controlplane.api.look import Filter
from controlplane.api.releases import events
from controlplane.state.events import REPLICAS_PER_EVENT_MAX, record_placed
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
