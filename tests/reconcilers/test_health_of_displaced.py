"""A replica that has waited for long is not failing once it is about to get its room."""

import pytest

from controlplane.reconcilers.health import Health
from orb.lifecycle import TaskState
from orb.spec import Priority
from orb.work import Report
from tests.reconcilers.test_health import health
from tests.reconcilers.test_joiners import Real
from tests.reconcilers.test_taken_room import STEP_MS, running, sized

WORKER = sized("worker", 40)
API = sized("api", 40, priority=Priority.HIGH)
DISPLACED = "it was displaced by the higher priority of shop.api/1"


def displaced_for(seconds: int) -> Real:
    cluster = running(WORKER, nodes=1)
    cluster.apply_app(WORKER, API)
    cluster.run(seconds, 10 * STEP_MS)
    assert health(cluster, "worker") == (Health.FAILING, f"no node takes worker/1: {DISPLACED}")
    return cluster


@pytest.mark.parametrize("stops_for", [2, 50])
def test_it_is_starting_while_the_task_with_its_room_stops(stops_for: int) -> None:
    cluster = displaced_for(80)
    cluster.deaf = ["n1"]

    cluster.apply_app(WORKER)
    cluster.run(stops_for, STEP_MS)

    assert cluster.living() == ["api/1@n1 r2 STOP RUNNING", "worker/1@None r1 NEW"]
    assert health(cluster, "worker") == (Health.STARTING, "")


def test_the_time_without_a_node_does_not_count_against_its_start() -> None:
    cluster = displaced_for(700)
    cluster.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING, container_id="c")

    cluster.apply_app(WORKER)
    cluster.run(4, STEP_MS)
    assert health(cluster, "worker") == (Health.STARTING, "")

    cluster.run(700, 10 * STEP_MS)
    assert health(cluster, "worker") == (Health.FAILING, "worker/1 does not become ready")


def test_a_release_that_frees_no_room_does_not_hide_it() -> None:
    cluster = displaced_for(80)

    cluster.apply_app(WORKER, API, sized("small", 1))
    cluster.run(2, STEP_MS)

    assert health(cluster, "worker") == (Health.FAILING, f"no node takes worker/1: {DISPLACED}")
