"""The old version gets no requests between the end of the last step and its stop."""

from dataclasses import replace

from controlplane.state.commands import AdvanceRollout, StopTasks
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_steps import CANARY, WEB, a_toy, shares, versions, web

BLUE_GREEN = replace(CANARY, steps=(100,))


def after_last_step() -> Toy:
    toy = a_toy(web(replicas=2, rollout=BLUE_GREEN))
    toy.apply_app(web("app:v2", replicas=2, rollout=BLUE_GREEN))
    toy.run(10)
    toy.do(AdvanceRollout(service=WEB, revision=2, step=1, reached=False, judged="by health"))
    return toy


def test_the_old_version_gets_no_requests_again_before_it_stops() -> None:
    toy = after_last_step()
    assert (versions(toy), shares(toy)) == ({1: 2, 2: 2}, {1: 0, 2: 100})
    toy.run(1)
    assert (versions(toy), shares(toy)) == ({2: 2}, {})


def test_the_old_version_serves_if_one_of_its_tasks_has_lost_its_successor() -> None:
    toy = after_last_step()
    toy.do(StopTasks(tasks=(max(toy.state.tasks),), reason="it is gone"))
    assert (versions(toy), shares(toy)) == ({1: 2, 2: 1}, {})
