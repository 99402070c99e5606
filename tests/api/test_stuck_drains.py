"""A drain names the tasks that it keeps because their successors would have no node."""

import pytest

from controlplane.api.look import Filter
from controlplane.api.status import status
from orb.lifecycle import Availability
from tests.api.looks import a_look
from tests.reconcilers.test_taken_room import STEP_MS, STOP_FIRST, running, sized


@pytest.mark.parametrize(("drained", "other"), [("n1", "n2"), ("n2", "n1")])
def test_status_names_a_task_that_stops_first_and_fits_nowhere(drained: str, other: str) -> None:
    cluster = running(sized("db", 40, on=other), nodes=2)
    cluster.apply_app(sized("db", 40, on=other), sized("web", 40, update=STOP_FIRST))
    cluster.run(40, STEP_MS)

    cluster.set_availability(drained, Availability.DRAINING)
    cluster.run(10, STEP_MS)

    assert cluster.where("web/1") == [drained]
    why = f"no other node takes web/1: {other} has too little room left"
    problems = status(a_look(cluster.state), Filter()).problems
    assert problems == (f"{drained} cannot be drained: {why}",)


def test_but_none_that_is_about_to_move() -> None:
    cluster = running(sized("web", 40, update=STOP_FIRST), nodes=2)
    cluster.set_availability("n1", Availability.DRAINING)
    assert status(a_look(cluster.state), Filter()).problems == ()
