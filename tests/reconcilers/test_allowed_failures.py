"""A version that cannot start costs no more running replicas than `update_config` allows."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.allowed_failures import ends_release, failed_replicas
from controlplane.reconcilers.survey import look
from controlplane.state.commands import Steering, SteerRollout
from controlplane.state.view import View
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, RestartCondition, RestartPolicy
from tests.reconcilers.rejoin_histories import SHOP
from tests.reconcilers.test_rollback_with_dependencies import Shop, server

NEVER = RestartPolicy(condition=RestartCondition.NONE)
THREE_TIMES = RestartPolicy(condition=RestartCondition.ON_FAILURE, attempts_max=3)
ALWAYS = RestartPolicy()


def after_bad_release(restart, **update):
    def db(version):
        spec = server("db:x:3", version)
        return replace(spec, restart=restart, update=replace(spec.update, **update))

    shop = Shop().apply(db("1"))
    shop.toy.apply_app(db("crashes"))
    shop.toy.run(30)
    return shop


def untouched(shop):
    """The replicas whose first task still serves."""
    tasks = shop.toy.state.tasks.values()
    return sorted(
        task.replica.number
        for task in tasks
        if task.ready and len(shop.toy.state.tasks_in(task.replica)) == 1
    )


@pytest.mark.parametrize(
    ("action", "end"),
    [
        (FailureAction.ROLLBACK, (3, ReleaseStatus.DONE)),
        (FailureAction.PAUSE, (2, ReleaseStatus.PAUSED)),
    ],
)
@pytest.mark.parametrize(("restart", "ratio"), [(NEVER, 0), (THREE_TIMES, 0), (ALWAYS, 0.2)])
def test_the_failure_that_ends_a_release_stops_no_further_replica(restart, ratio, action, end):
    shop = after_bad_release(restart, max_failure_ratio=ratio, failure_action=action)
    assert (shop.toy.release()[:2], untouched(shop)) == (end, [2, 3])


@pytest.mark.parametrize("restart", [NEVER, THREE_TIMES])
def test_a_replica_that_is_tried_again_keeps_its_turn(restart):
    shop = after_bad_release(restart, failure_action=FailureAction.PAUSE)
    shop.toy.do(SteerRollout(app=SHOP, wish=Steering.RESUME))
    shop.toy.run(30)
    assert (shop.toy.release()[:2], untouched(shop)) == ((2, ReleaseStatus.PAUSED), [2, 3])


@pytest.mark.parametrize(
    ("update", "left"),
    [({"max_failure_ratio": 0.4}, [3]), ({"failure_action": FailureAction.CONTINUE}, [])],
)
@pytest.mark.parametrize("restart", [NEVER, ALWAYS])
def test_the_release_goes_on_after_failures_that_it_allows(restart, update, left):
    assert untouched(after_bad_release(restart, **update)) == left


def test_failures_end_only_a_release_that_is_rolling():
    shop = Shop().apply(replace(server("db:x:1", "crashes"), restart=NEVER))
    toy = shop.toy
    survey = look(View(state=toy.state, heard=toy.heard), toy.now)
    (service,) = toy.state.services.values()
    failed = failed_replicas(survey, survey.release_of(service), service)
    assert (toy.release()[1], len(failed)) == (ReleaseStatus.FAILED, 1)
    assert not ends_release(survey, service)
