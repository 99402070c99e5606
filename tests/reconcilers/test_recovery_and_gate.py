"""A release that its requests have failed is not done until they succeed."""

from dataclasses import replace

from controlplane.state.commands import SetReleaseStatus
from controlplane.state.view import Measured
from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, UpdateConfig, UpdateOrder
from tests.reconcilers.test_steps import CANARY, SHOP, WEB, a_toy, web

NO_STEPS = replace(CANARY, steps=())
ERRORS = {(WEB, 2): Measured(requests=1_000, errors=900)}


def a_failed_release(action=FailureAction.ROLLBACK):
    """A second release with ready tasks that has failed and stays, as after a changed secret."""
    update = UpdateConfig(order=UpdateOrder.STOP_FIRST, failure_action=action)
    toy = a_toy(web(rollout=NO_STEPS, replicas=1, update=update))
    toy.apply_app(web("app:v2", rollout=NO_STEPS, replicas=1, update=update))
    toy.run(2)
    toy.do(SetReleaseStatus(app=SHOP, number=2, status=ReleaseStatus.FAILED, message="errors"))
    return toy


def test_it_stays_failed_until_the_errors_end():
    toy = a_failed_release()
    toy.traffic = ERRORS
    toy.run(300, 5_000)
    assert toy.release() == (2, ReleaseStatus.FAILED, "errors")
    toy.traffic = {(WEB, 2): Measured(requests=1_000)}
    toy.run(10)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_service_that_continues_without_steps_has_no_gate():
    toy = a_failed_release(FailureAction.CONTINUE)
    toy.traffic = ERRORS
    toy.run(300, 5_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")
