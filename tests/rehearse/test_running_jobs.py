"""A plan says if the change cuts a job short."""

from dataclasses import replace

import pytest

from controlplane.rehearse.outcome import plan_of
from controlplane.rehearse.play import play
from controlplane.state.commands import ApplyApp
from orb.ids import AppKey
from orb.lifecycle import TaskState
from orb.spec import Mode
from orb.work import Report
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.test_joiners import Real


@pytest.mark.parametrize(
    ("has_ended", "how"), [(True, ""), (False, "be stopped before it has finished, and ")]
)
def test_a_changed_job_is_stopped_if_it_still_runs(*, has_ended: bool, how: str) -> None:
    old, new = (
        replace(a_service_spec("load", replicas=1, image=image), mode=Mode.REPLICATED_JOB)
        for image in ("load:1", "load:2")
    )
    toy = Real(nodes=1)
    if has_ended:
        toy.behaviour = lambda task: Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.apply_app(old)
    toy.run(10)
    command = ApplyApp(environment="default", spec=an_app_spec(new))
    plan = plan_of(play(toy.state, command, AppKey("default", "shop"), toy.now))
    assert plan.notes == (f"load is a job and would {how}run again",)
