"""A job that others wait for is scaled to 0."""

from dataclasses import replace

import pytest

from controlplane.api.look import Filter
from controlplane.api.rollouts import rollouts
from controlplane.reconcilers.dependencies import waits_for
from controlplane.reconcilers.survey import look
from controlplane.state.commands import RestartServices, ScaleService
from controlplane.state.tables import Task
from controlplane.state.view import View
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Condition, Dependency, Mode, ServiceSpec
from orb.work import Report
from tests.api.looks import a_look
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy

MIGRATE, WEB = a_service_key("migrate"), a_service_key("web")


def shop(version: int, *, jobs: int = 1, required: bool = True) -> list[ServiceSpec]:
    image = f"app:v{version}"
    needs = (Dependency(service="migrate", condition=Condition.COMPLETED, required=required),)
    return [
        a_service_spec("migrate", mode=Mode.REPLICATED_JOB, replicas=jobs, image=image),
        a_service_spec("web", replicas=1, image=image, depends_on=needs),
    ]


def completes(toy: Toy, *revisions: int) -> None:
    def behaviour(task: Task) -> Report | None:
        if task.replica.owner != MIGRATE or task.revision not in revisions:
            return None
        return Report(task=task.id, state=TaskState.STOPPED, exit_code=0, container_id="c")

    toy.behaviour = behaviour


def serving(toy: Toy) -> list[int]:
    """The revisions of the wanted tasks of `web`."""
    tasks = toy.state.tasks.values()
    return [task.revision for task in tasks if task.wanted and task.replica.owner == WEB]


def stopped_at_work(*, required: bool = True) -> Toy:
    """The migration of release 2 ran, and release 3 has scaled it to 0."""
    toy = Toy()
    completes(toy, 1)
    for version in (1, 2):
        toy.apply_app(*shop(version, required=required))
        toy.run(60)
    toy.do(ScaleService(service=MIGRATE, replicas=0))
    toy.run(60)
    return toy


def test_the_old_version_serves_until_the_release_is_rolled_back() -> None:
    toy = stopped_at_work()
    how = "scale it up, or restart web to go on without it"
    messages = [view.message for view in rollouts(a_look(toy.state), Filter())]
    assert messages == ["", f"waits for migrate to complete, which was scaled to 0: {how}"]
    assert serving(toy) == [1]
    toy.run(900, step_ms=5_000)
    assert (serving(toy), toy.release()) == ([1], (4, ReleaseStatus.DONE, ""))


def test_the_release_goes_on_when_the_job_is_scaled_up_and_completes() -> None:
    toy = stopped_at_work()
    completes(toy, 2)
    toy.do(ScaleService(service=MIGRATE, replicas=1))
    toy.run(60)
    assert (serving(toy), toy.release()) == ([2], (4, ReleaseStatus.DONE, ""))


def test_a_restart_starts_the_service_without_the_job() -> None:
    toy = stopped_at_work()
    toy.do(RestartServices(app=WEB.owner, services=("web",)))
    toy.run(60)
    assert (serving(toy), toy.release()) == ([4], (4, ReleaseStatus.DONE, ""))


def test_a_service_that_is_scaled_to_zero_too_does_not_wait() -> None:
    toy = stopped_at_work()
    toy.do(ScaleService(service=WEB, replicas=0))
    toy.run(60)
    assert (serving(toy), toy.release()) == ([], (4, ReleaseStatus.DONE, ""))


def test_an_optional_job_is_skipped() -> None:
    assert serving(stopped_at_work(required=False)) == [2]


def test_a_job_that_is_declared_without_replicas_is_skipped() -> None:
    toy = Toy()
    toy.apply_app(*shop(1, jobs=0))
    toy.run(60)
    assert serving(toy) == [1]


@pytest.mark.parametrize("version", [1, 2])
def test_a_job_that_has_completed_before_it_is_scaled_to_zero_counts(version: int) -> None:
    toy = Toy()
    completes(toy, 1, 2)
    toy.apply_app(*shop(1))
    toy.run(60)
    (migrate, _), (_, web) = shop(version), shop(2)
    seed = replace(migrate, name="seed")  # it never ends, so `web` still waits afterwards
    needs = (*web.depends_on, Dependency(service="seed", condition=Condition.COMPLETED))
    toy.apply_app(migrate, seed, replace(web, depends_on=needs))
    toy.run(60)
    toy.do(ScaleService(service=MIGRATE, replicas=0))
    toy.run(60)
    why = waits_for(look(View(state=toy.state), toy.now), toy.state.services[WEB])
    assert why == "waits for seed to complete"
