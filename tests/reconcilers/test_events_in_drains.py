"""A replica that has stopped for a drain keeps its room through releases and changes of leader."""

from dataclasses import replace

import pytest

from controlplane.reconcilers import decide
from controlplane.scheduler import schedule
from controlplane.scheduler.drained import is_on_its_way
from controlplane.state.commands import ApplyApp, CreateTasks, RegisterNode, ReportTasks, StopTasks
from controlplane.state.view import View
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability, TaskState
from orb.spec import RestartCondition, RestartPolicy, UpdateConfig
from orb.work import Report
from tests.factories import an_app_spec, joining, some_facts, some_resources
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real, breaks, newest
from tests.reconcilers.test_room_for_drains import (
    API,
    SIDE,
    WEB,
    at_the_end,
    needing,
    stopping_for_long,
)
from tests.reconcilers.test_several_folders import release

SMALL = needing(API, 10)


def test_a_replica_that_has_arrived_does_not_grow_into_the_room_of_one_that_stops() -> None:
    cluster = stopping_for_long(SMALL, cpus=(40,))
    web = needing(WEB, 25, "node.hostname==n2")
    cluster.apply_app(SMALL, web)
    cluster.run(15, step_ms=1_000)
    cluster.apply_app(SMALL, needing(WEB, 35, "node.hostname==n2"))
    cluster.run(5, step_ms=1_000)
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("web/1", "n2")]


def test_it_grows_at_once_if_that_leaves_the_room() -> None:
    cluster = stopping_for_long(SMALL, cpus=(40,))
    cluster.apply_app(SMALL, needing(WEB, 25, "node.hostname==n2"))
    cluster.run(15, step_ms=1_000)
    cluster.apply_app(SMALL, needing(WEB, 30, "node.hostname==n2"))
    cluster.run(5, step_ms=1_000)
    assert "web/1@n2 r3 RUNNING" in cluster.living()


@pytest.mark.parametrize("update", [API.update, UpdateConfig()])
def test_the_room_is_kept_for_the_old_version_if_the_new_one_fits_nowhere(
    update: UpdateConfig,
) -> None:
    web = replace(WEB, update=update)
    cluster = stopping_for_long(API, web, cpus=(40,))
    cluster.run(2, step_ms=1_000)
    cluster.apply_app(needing(API, 50), web)
    cluster.run(5, step_ms=1_000)
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("web/1", "n1")]


def test_the_room_is_kept_for_the_old_version_of_a_sidecar() -> None:
    api, side = replace(needing(API, 15), update=UpdateConfig()), replace(SIDE, update=API.update)
    cluster = stopping_for_long(api, side, cpus=(40,))
    cluster.settle()
    large = joining("side", "api", replicas=1, needs=some_resources(cpus=45), update=API.update)
    cluster.apply_app(api, large, needing(WEB, 20))
    cluster.run(5, step_ms=1_000)
    cluster.deaf = []
    assert at_the_end(cluster) == [("api/1", "n2"), ("side/1", "n2")]


@pytest.mark.parametrize("has_next_task", [False, True])
def test_a_move_still_counts_after_a_time_without_a_leader(*, has_next_task: bool) -> None:
    cluster = stopping_for_long(API, WEB, cpus=(40,))
    cluster.run(2, step_ms=1_000)
    (old,) = (task for task in cluster.state.tasks.values() if not task.wanted)
    ended = Report(task=old.id, state=TaskState.STOPPED, exit_code=0)
    cluster.do(ReportTasks(node=NodeName("n1"), reports=(ended,)))
    if has_next_task:
        cluster.apply_all(decide(View(state=cluster.state, heard=cluster.heard), cluster.now))
    cluster.deaf = []
    cluster.now = cluster.leading_since = Millis(cluster.now + 20_000)
    assert at_the_end(cluster) == [("api/1", "n2"), ("web/1", "n1")]


ONCE = RestartPolicy(condition=RestartCondition.NONE)


def test_no_room_is_kept_for_a_sidecar_that_has_ended_for_good() -> None:
    api, cluster = needing(API, 15), Real(nodes=1)
    release(cluster, api, replace(SIDE, restart=ONCE))
    cluster.behaviour = breaks(newest(cluster, "side/1").id)
    cluster.run(2, step_ms=1_000)
    cluster.do(RegisterNode(facts=some_facts("spare", cpus=40, memory_gib=64)))
    cluster.deaf = ["n1"]
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.run(2, step_ms=1_000)
    cluster.do(
        ApplyApp(environment="default", spec=replace(an_app_spec(needing(WEB, 20)), name="blog"))
    )
    assert at_the_end(cluster) == [("web/1", "spare")]


def test_no_room_is_kept_for_a_replica_that_has_ended_for_good_beside_a_task_that_stops() -> None:
    api = replace(needing(API, 20), update=UpdateConfig(), restart=ONCE)
    cluster = Real(nodes=1)
    release(cluster, api)
    key = newest(cluster, "api/1").replica
    cluster.do(CreateTasks(service=key.owner, revision=1, numbers=(1,), reason="new", copies=2))
    cluster.apply_all(schedule(cluster.state, cluster.now).commands)
    first, second = cluster.state.tasks_in(key)
    cluster.do(StopTasks(tasks=(second.id,), reason="surplus"))
    cluster.set_availability("n1", Availability.DRAINING)
    cluster.do(ReportTasks(node=NodeName("n1"), reports=(failed(first),)))
    assert not is_on_its_way(cluster.state, key)
