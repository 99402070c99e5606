"""Releases that wait for a lost replica or a slow start: what goes on, and what people are told."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts, under_way
from controlplane.state.commands import Steering, SteerRollout
from controlplane.state.tables import Task
from orb.ids import Millis
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import UpdateConfig
from orb.traffic import RolloutSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_braked_releases import WITH_DATA, hanging, newer, running
from tests.reconcilers.test_steps import SHOP

SINGLE = replace(WITH_DATA, replicas=1)


def unready(task: Task) -> Report | None:
    is_old = task.revision == 1
    return Report(task=task.id, state=TaskState.RUNNING, ready=False) if is_old else None


def without(node: str) -> Toy:
    cluster = running(WITH_DATA)
    cluster.silent = [node]
    cluster.run(40, 2_000)
    return cluster


def told(cluster: Toy) -> tuple[list[str], list[str]]:
    """What `status` and `rollout status` say."""
    look = replace(a_look(cluster.state), now=cluster.now)
    return list(under_way(look, Filter())), [view.message for view in rollouts(look, Filter())]


@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_a_lost_replica_does_not_hold_up_the_repair_of_a_service_that_is_down(node: str) -> None:
    cluster = without(node)
    cluster.behaviour = unready
    cluster.run(10)

    cluster.apply_app(newer(WITH_DATA))
    cluster.run(90, 2_000)

    assert cluster.release() == (2, ReleaseStatus.DONE, "")


def test_an_unready_replica_does_not_stop_beside_a_lost_one_and_one_that_serves() -> None:
    cluster = without("n1")
    cluster.behaviour = lambda task: unready(task) if task.node == "n2" else None
    cluster.run(10)

    cluster.apply_app(newer(WITH_DATA))
    cluster.run(90, 2_000)

    assert cluster.living()[1:] == ["web/2@n2 r1 RUNNING", "web/3@n3 r1 RUNNING"]


def test_the_wait_for_a_lost_replica_is_explained_with_a_way_out() -> None:
    cluster = without("n1")
    cluster.apply_app(newer(WITH_DATA))
    cluster.run(60, 2_000)
    why = (
        "web/2 is not updated while no node takes web/1, because the others may hold a majority; "
        "if they may stop, apply it with `parallelism: 2` in `update_config`"
    )
    (line,), (message,) = told(cluster)
    assert (line, message[-len(why) :]) == (
        f"shop: release 2 is rolling: web 0 of 3 updated ({why})",
        why,
    )

    cluster.apply_app(replace(newer(WITH_DATA), update=UpdateConfig(parallelism=2)))
    cluster.run(90, 2_000)

    assert cluster.release() == (3, ReleaseStatus.DONE, "")


def test_a_slow_start_is_explained_with_a_way_out_that_keeps_its_task() -> None:
    cluster = Toy()
    hanging(cluster, SINGLE)
    assert told(cluster) == (["shop: release 2 is rolling: web 0 of 1 updated"], [""])
    cluster.run(320, 10_000)
    why = (
        "web/1 is not ready after half of its deadline; if it only needs more time, as for a "
        "migration, apply it with a longer `x-orb.rollout.deadline`, which does not restart it"
    )
    assert told(cluster) == ([f"shop: release 2 is rolling: web 0 of 1 updated ({why})"], [why])
    tasks = list(cluster.state.tasks)

    longer = RolloutSpec(deadline_ms=Millis(3_600_000))
    cluster.apply_app(replace(newer(SINGLE), rollout=longer))
    cluster.run(1_800, 30_000)

    assert (list(cluster.state.tasks), cluster.living()) == (tasks, ["web/1@n1 r2 RUNNING"])


def test_a_pause_does_not_keep_a_service_down_for_longer_than_its_deadline() -> None:
    cluster = Toy()
    hanging(cluster, SINGLE)

    cluster.do(SteerRollout(app=SHOP, wish=Steering.PAUSE))
    cluster.run(1_800, 30_000)

    assert cluster.living() == ["web/1@n1 r1 RUNNING"]
