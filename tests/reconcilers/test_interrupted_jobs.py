"""Work ends halfway while its release waits for it."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ReportTasks, SetAvailability
from orb.ids import Millis, NodeName
from orb.lifecycle import Availability, ReleaseStatus, TaskState
from orb.spec import Mode, RestartCondition, RestartPolicy
from orb.work import Report
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy
from tests.reconcilers.test_one_time import ONCE
from tests.reconcilers.work import after, end, images

WEB = a_service_spec(replicas=1, image="web:1")
WORK = a_service_spec("job", replicas=1, image="job:1")
RETRIES = RestartPolicy(condition=RestartCondition.ON_FAILURE)


def beyond_the_deadline(policy: RestartPolicy) -> Toy:
    toy = Toy(stops_slowly=True)
    toy.apply_app(WEB)
    toy.run(10)
    waiting = a_service_spec(replicas=1, image="web:2", depends_on=after("job"))
    toy.apply_app(replace(WORK, mode=Mode.REPLICATED_JOB, restart=policy), waiting)
    toy.run(900, 30_000)
    return toy


def test_a_long_job_starts_again_after_the_timeout_of_a_drain() -> None:
    toy = beyond_the_deadline(ONCE)
    node = NodeName(toy.where("job/1")[0])
    toy.do(SetAvailability(node=node, availability=Availability.DRAINING, job_timeout_ms=Millis(0)))
    toy.run(10)
    end(toy, "job")
    assert (images(toy), toy.release()) == ({"web:2"}, (2, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize(("exit_code", "image", "release"), [(0, "web:2", 2), (1, "web:1", 3)])
def test_a_long_job_gets_its_attempts(exit_code: int, image: str, release: int) -> None:
    toy = beyond_the_deadline(replace(RETRIES, attempts_max=1))
    end(toy, "job", 1)
    assert images(toy) == {"job:1", "web:1"}
    end(toy, "job", exit_code)
    assert (images(toy), toy.release()) == ({image}, (release, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize("policy", [RETRIES, replace(RETRIES, attempts_max=1, window_ms=Millis(9))])
def test_the_deadline_ends_unlimited_attempts(policy: RestartPolicy) -> None:
    toy = beyond_the_deadline(policy)
    end(toy, "job", 1)
    assert (images(toy), toy.release()) == ({"web:1"}, (3, ReleaseStatus.DONE, ""))


@pytest.mark.parametrize("exit_code", [0, 143])
def test_a_one_time_task_that_something_else_stops_fails_its_release(exit_code: int) -> None:
    toy = Toy()
    toy.apply_app(WEB)
    toy.run(10)
    toy.apply_app(WEB, replace(WORK, restart=ONCE))
    end(toy, "job", exit_code, unseen=True)
    assert (images(toy), toy.release()) == ({"web:1"}, (3, ReleaseStatus.DONE, ""))


def test_the_deadline_ends_a_stop_that_hangs() -> None:
    toy = beyond_the_deadline(ONCE)
    node = NodeName(toy.where("job/1")[0])
    toy.deaf.append(node)
    toy.do(SetAvailability(node=node, availability=Availability.DRAINING, job_timeout_ms=Millis(0)))
    toy.run(2)
    (task,) = toy.state.tasks_at(node)
    toy.do(ReportTasks(node=node, reports=(Report(task=task.id, state=TaskState.STOPPING),)))
    toy.run(570, 30_000)
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")
    toy.run(150, 30_000)
    assert (images(toy), toy.release()) == ({"web:1"}, (3, ReleaseStatus.DONE, ""))
