"""The version that served before a canary stays, although no release with its replicas was done."""

import pytest

from controlplane.state.commands import ScaleService
from controlplane.state.tables import Task
from controlplane.state.view import Measured
from orb.lifecycle import Availability
from orb.work import Report
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_gate_without_good_release import at_first_step, revisions_of_web
from tests.reconcilers.test_steps import WEB, S, a_toy, shares, web
from tests.reconcilers.test_steps_without_replicas import ASKED

WORKER = a_service_spec("worker", image="good", replicas=1)


def failed_at_last_step() -> Toy:
    toy = at_first_step(0, 0)
    toy.run(45)
    assert shares(toy) == {1: 0, 2: 100}
    toy.traffic = {(WEB, 2): Measured(requests=1_000, errors=900)}
    toy.run(10)
    toy.traffic = {}
    assert toy.release()[:2] == (2, S.FAILED)
    return toy


def crash(toy: Toy) -> None:
    """Let every task of `web` crash once."""
    now = {task.id for task in toy.state.tasks.values() if task.replica.owner == WEB}
    toy.behaviour = lambda task: failed(task) if task.id in now else None
    toy.run(10)


def test_replicas_that_crash_do_not_get_the_version_that_has_failed() -> None:
    toy = failed_at_last_step()
    crash(toy)
    assert revisions_of_web(toy) == [1] * 5


def test_nor_do_those_that_move_or_are_added() -> None:
    toy = failed_at_last_step()
    toy.set_availability("n1", Availability.DRAINING)
    toy.run(10)
    assert revisions_of_web(toy) == [1] * 5
    toy.do(ScaleService(service=WEB, replicas=7))
    toy.run(1)
    assert revisions_of_web(toy).count(1) == 7


@pytest.mark.parametrize("images", [["app:v3"], ["app:v1", "app:v3"]])
def test_it_also_stays_for_further_canaries(images: list[str]) -> None:
    toy = failed_at_last_step()
    for image in images:
        toy.apply_app(web(image, rollout=ASKED), WORKER)
        toy.run(5)
    crash(toy)
    new = toy.state.services[WEB].revision
    assert sorted(revisions_of_web(toy)) == [*[1] * 5, new]


def test_a_version_that_kept_crashing_makes_way() -> None:
    def crashes_when_ready(task: Task) -> Report | None:
        is_over = task.ready_since is not None and toy.now - task.ready_since >= 2_000
        return failed(task) if task.revision == 1 and is_over else None

    toy = Toy(behaviour=crashes_when_ready)
    toy.apply_app(web(rollout=ASKED))
    toy.run(60)
    toy.apply_app(web("app:v2", rollout=ASKED))
    toy.run(120)
    assert revisions_of_web(toy) == [2] * 5


@pytest.mark.parametrize(("scales", "expected"), [(True, [1, 1, 1, 1, 1, 4]), (False, [3] * 5)])
def test_after_zero_replicas_it_only_starts_if_it_was_scaled_up(
    *, scales: bool, expected: list[int]
) -> None:
    toy = a_toy(web(rollout=ASKED))
    toy.do(ScaleService(service=WEB, replicas=0))
    toy.run(30)
    if scales:
        toy.do(ScaleService(service=WEB, replicas=5))
    toy.apply_app(web("app:v2", rollout=ASKED))
    toy.run(10)
    assert sorted(revisions_of_web(toy)) == expected
