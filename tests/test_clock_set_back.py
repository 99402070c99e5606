"""The leader's clock is set back by an hour: what it noted before must not count for that hour."""

from dataclasses import replace

import pytest

from controlplane.dispatcher.unhealthy import Unhealthy
from controlplane.metrics.latest import Latest
from controlplane.reconcilers.unhealthy import TRIAL_MS
from controlplane.routing.traffic import Waiting
from orb.ids import Millis, NodeName
from orb.lifecycle import ReleaseStatus, TaskState
from orb.metrics import MetricsReport, NodeMetrics
from orb.spec import Dependency
from orb.work import Report
from tests.factories import (
    NOW,
    a_node,
    a_service,
    a_service_key,
    a_service_spec,
    a_state_with,
    a_task,
)
from tests.test_leader import ManualClock

HOUR_MS = 3_600_000
BEFORE = Millis(NOW + HOUR_MS)
"""When something was noted, by the clock that was an hour ahead."""


def test_the_usage_of_a_node_that_is_gone_is_dropped() -> None:
    latest = Latest()
    latest.put(NodeName("n1"), MetricsReport(node=NodeMetrics(), tasks=()), BEFORE)
    latest.forget_old(NOW)
    assert not latest.nodes


def test_a_service_that_nobody_asks_for_is_not_kept_awake() -> None:
    waiting = Waiting()
    waiting.heard([a_service_key()], BEFORE)
    assert not waiting.known(NOW)


def an_only_replica():
    """The only replica waits for a while if another service is the likely cause."""
    web = a_service_spec("web", replicas=1, depends_on=(Dependency(service="db"),))
    task = replace(a_task(1, node="n1", ready=False), served_since=NOW)
    state = a_state_with(a_node("n1"), a_service(spec=web), a_service("db"), task)
    (releases,) = state.releases.values()
    releases[1] = replace(releases[1], status=ReleaseStatus.DONE)
    return task, Unhealthy(state, lambda _: None)


@pytest.mark.parametrize("jump_ms", [HOUR_MS, -HOUR_MS])
def test_a_task_fails_for_its_whole_time_whichever_way_the_clock_jumps(jump_ms: int) -> None:
    (task, unhealthy), clock = an_only_replica(), ManualClock()
    report = Report(task=task.id, state=TaskState.RUNNING, unhealthy=True)
    unhealthy.heard([report], unhealthy.read(clock))
    clock.freeze(TRIAL_MS / 1000 - 1)
    clock.jumped_ms = jump_ms
    assert unhealthy.look(unhealthy.read(clock)) == []
    clock.freeze(1)
    assert unhealthy.look(unhealthy.read(clock)) == ["n1"]


def test_a_task_that_fails_its_health_check_is_replaced_as_soon_as_otherwise() -> None:
    task, unhealthy = an_only_replica()
    unhealthy.heard([Report(task=task.id, state=TaskState.RUNNING, unhealthy=True)], BEFORE)
    unhealthy.look(NOW)
    assert not unhealthy.to_end
    unhealthy.look(Millis(NOW + TRIAL_MS))
    assert list(unhealthy.to_end) == [task.id]
