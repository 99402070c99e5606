"""A release that goes on after failures is as careful as at its first attempt."""

from dataclasses import replace

import pytest

from controlplane.state.commands import Steering, SteerRollout
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, RestartCondition, RestartPolicy, RolloutSpec
from orb.traffic import WHOLE
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.test_rollback_with_dependencies import Shop, server

RESUME = SteerRollout(app=SHOP, wish=Steering.RESUME)


def db(words, version, **update):
    spec = server(words, version)
    return replace(spec, update=replace(spec.update, failure_action=FailureAction.PAUSE, **update))


def paused_by_crashes(old, new, seconds):
    """All new tasks crash after *seconds*; the cause is then repaired."""
    shop = Shop().apply(old)
    shop.toy.apply_app(new)
    shop.toy.run(seconds, 1_000)
    shop.broken = ("db", 2)
    shop.toy.run(120, 10_000)
    assert (shop.toy.release()[1], revisions(shop)) == (ReleaseStatus.PAUSED, [1, 1, 1])
    shop.broken = ("", 0)
    return shop


def revisions(shop):
    return sorted(task.revision for task in shop.toy.state.tasks.values() if task.wanted)


@pytest.mark.parametrize("words", ["db:x:3", "db::3"])
@pytest.mark.parametrize("condition", [RestartCondition.ANY, RestartCondition.NONE])
@pytest.mark.parametrize(("parallelism", "first"), [(1, [1, 1, 2]), (2, [1, 2, 2]), (0, [2, 2, 2])])
def test_replicas_that_have_returned_stop_within_parallelism(words, condition, parallelism, first):
    specs = (db(words, version, parallelism=parallelism) for version in "12")
    old, new = (replace(one, restart=RestartPolicy(condition=condition)) for one in specs)
    shop = paused_by_crashes(old, new, 12)
    shop.toy.do(RESUME)
    shop.toy.run(1)
    assert revisions(shop) == first
    shop.toy.run(60, 3_000)
    assert (shop.toy.release()[1], revisions(shop)) == (ReleaseStatus.DONE, [2, 2, 2])


def test_they_keep_the_delay():
    shop = paused_by_crashes(*(db("db:x:3", one, delay_ms=5_000) for one in "12"), 15)
    shop.toy.do(RESUME)
    shop.toy.run(4)
    assert revisions(shop) == [1, 1, 2]


def test_a_step_whose_tasks_have_crashed_is_observed_again():
    steps = RolloutSpec(steps=(WHOLE // 4,), bake_ms=20_000)
    shop = paused_by_crashes(*(replace(db("db::3", one), rollout=steps) for one in "12"), 8)
    shop.toy.do(RESUME)
    shop.toy.run(15, 1_000)
    assert revisions(shop) == [1, 1, 2]
    shop.toy.run(60, 3_000)
    assert (shop.toy.release()[1], revisions(shop)) == (ReleaseStatus.DONE, [2, 2, 2])
