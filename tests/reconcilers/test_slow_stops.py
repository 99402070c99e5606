"""A replica whose old task must stop first, and takes long to stop or never does."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.health import Health
from controlplane.reconcilers.long_stops import why_it_serves_on
from controlplane.reconcilers.survey import look
from controlplane.state.tables import Task
from controlplane.state.view import View
from orb.ids import AppKey, Millis, ServiceKey
from orb.lifecycle import Desired, ReleaseStatus, TaskState
from orb.spec import Dependency, ServiceSpec
from orb.work import Report
from tests.factories import a_service_spec, a_volume
from tests.reconcilers.settling import Toy, runs_well
from tests.reconcilers.test_health import health

SHOP = AppKey("default", "shop")
HALF_AN_HOUR = 1_800


class Slow(Toy):
    """Tasks of the first release take *stop_s* to stop."""

    stop_s = 0

    def _step(self, task: Task) -> Report | None:
        if task.desired is Desired.STOP and task.revision == 1:
            if task.state is not TaskState.STOPPING:
                return Report(task=task.id, state=TaskState.STOPPING)
            if self.now - task.since < self.stop_s * 1_000:
                return None
        return super()._step(task)


def worker(image: str, grace_s: int) -> ServiceSpec:
    spec = a_service_spec("worker", replicas=1, image=image, mounts=(a_volume(),))
    container = replace(spec.task.container, stop_grace_period_ms=Millis(grace_s * 1_000))
    return replace(spec, task=replace(spec.task, container=container))


def updated(*, grace_s: int, stop_s: int) -> Slow:
    toy = Slow()
    toy.stop_s = stop_s
    toy.apply_app(worker("app:v1", grace_s))
    toy.run(10)
    toy.apply_app(worker("app:v2", grace_s))
    return toy


def test_a_replica_whose_task_never_stops_is_failing() -> None:
    toy, why = updated(grace_s=10, stop_s=86_400), "worker/1 waits for its task on n1 to stop"
    toy.run(100, step_ms=10_000)
    assert health(toy, "worker") == (Health.STARTING, "")
    toy.run(100, step_ms=10_000)
    assert health(toy, "worker") == (Health.FAILING, f"{why}, which is overdue")
    toy.run(500, step_ms=10_000)
    assert toy.state.releases[SHOP][2].message == f"{why}: no progress within the deadline"


def test_an_old_task_may_use_a_grace_period_that_is_longer_than_the_deadline() -> None:
    toy = updated(grace_s=HALF_AN_HOUR, stop_s=1_500)
    toy.run(1_400, step_ms=10_000)
    assert health(toy, "worker") == (Health.STARTING, "")
    toy.run(200, step_ms=10_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_grace_period_delays_the_deadline_only_while_it_is_used() -> None:
    for stop_s, late_s in ((20, 620), (86_400, HALF_AN_HOUR + 600)):
        toy = updated(grace_s=HALF_AN_HOUR, stop_s=stop_s)
        toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING)
        toy.run(late_s - 20, step_ms=20_000)
        assert toy.release()[:2] == (2, ReleaseStatus.ROLLING)
        toy.run(80, step_ms=20_000)
        assert toy.state.releases[SHOP][2].status is ReleaseStatus.FAILED


def test_requests_may_delay_the_signal_for_the_grace_period_but_not_for_ever() -> None:
    toy = updated(grace_s=HALF_AN_HOUR, stop_s=0)
    toy.deaf = ["n1"]
    toy.run(HALF_AN_HOUR + 580, step_ms=20_000)
    assert toy.release() == (2, ReleaseStatus.ROLLING, "")
    toy.run(60, step_ms=20_000)
    assert toy.state.releases[SHOP][2].status is ReleaseStatus.FAILED


class Ordered(Slow):
    """The database gets its signal when the old worker has ended, and then stops at once."""

    def _step(self, task: Task) -> Report | None:
        if task.replica.service != "db":
            return super()._step(task)
        others = (one for one in self.state.tasks.values() if one.replica.service != "db")
        is_needed = any(one.desired is Desired.STOP and not one.ended for one in others)
        return None if task.desired is Desired.STOP and is_needed else Toy._step(self, task)


def dependent(image: str = "app:v1", name: str = "worker", replicas: int = 2) -> ServiceSpec:
    spec = worker(image, HALF_AN_HOUR)
    task = replace(spec.task, container=replace(spec.task.container, mounts=()))
    needs = (Dependency(service="db"),)
    return replace(spec, name=name, replicas=replicas, task=task, depends_on=needs)


CHANGES = {
    "updated": (dependent("app:v2"),),
    "renamed": (dependent(name="jobs"),),
    "scaled down": (dependent(replicas=1),),
    "removed": (),
}


def database_behind_a_worker(stop_s: int, change: str) -> Ordered:
    toy = Ordered()
    toy.stop_s = stop_s
    for of_db, others in ((1, (dependent(),)), (1, CHANGES[change]), (2, CHANGES[change])):
        toy.apply_app(replace(worker(f"db:v{of_db}", 10), name="db"), *others)
        toy.run(60, step_ms=2_000)
    return toy


@pytest.mark.parametrize("change", CHANGES)
def test_a_database_may_wait_for_the_last_job_of_a_worker_beyond_the_deadline(change: str) -> None:
    toy = database_behind_a_worker(1_500, change)
    toy.run(1_700, step_ms=20_000)
    assert toy.release() == (3, ReleaseStatus.DONE, "")
    assert {task.replica for task in toy.state.tasks.values()} == set(toy.state.replicas)
    assert len(toy.state.replicas) == 1 + sum(one.replicas for one in CHANGES[change])


@pytest.mark.parametrize("change", CHANGES)
def test_a_waiting_database_names_the_worker_that_it_waits_for(change: str) -> None:
    toy = database_behind_a_worker(600, change)

    def why() -> str:
        return why_it_serves_on(look(View(state=toy.state), toy.now), ServiceKey(*SHOP, "db"))

    assert "db/1 serves until its dependent worker/" in why()
    toy.run(700, step_ms=20_000)
    assert not why()


@pytest.mark.parametrize("change", CHANGES)
def test_a_worker_delays_the_deadline_of_a_database_only_while_it_may_stop(change: str) -> None:
    toy = database_behind_a_worker(86_400, change)
    toy.run(HALF_AN_HOUR + 600, step_ms=20_000)
    assert toy.state.releases[SHOP][3].status is ReleaseStatus.FAILED


@pytest.mark.parametrize("change", ["scaled down", "removed"])
def test_a_worker_returns_while_its_ended_task_is_kept_for_the_deadline(change: str) -> None:
    toy = database_behind_a_worker(300, change)
    toy.behaviour = lambda task: (
        Report(task=task.id, state=TaskState.RUNNING) if task.replica.service == "db" else None
    )
    toy.run(300, step_ms=10_000)
    assert any(task.ended and task.replica.service == "worker" for task in toy.state.tasks.values())
    toy.behaviour = runs_well
    toy.apply_app(replace(worker("db:v3", 10), name="db"), dependent())
    toy.run(120, step_ms=2_000)
    assert toy.release() == (4, ReleaseStatus.DONE, "")
    assert sum(task.ready for task in toy.state.tasks.values()) == 3


def handed_over(stop_s: int, *others: ServiceSpec) -> Slow:
    toy = Slow()
    toy.stop_s = stop_s
    toy.apply_app(worker("app:v1", HALF_AN_HOUR))
    toy.run(10)
    toy.apply_app(replace(worker("app:v1", HALF_AN_HOUR), name="renamed"), *others)
    return toy


@pytest.mark.parametrize("others", [(), (a_service_spec("worker", replicas=1),)])
def test_a_service_waits_for_its_data_as_long_as_the_former_user_may_take_to_stop(
    others: tuple[ServiceSpec, ...],
) -> None:
    toy = handed_over(1_500, *others)
    toy.run(1_700, step_ms=20_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


@pytest.mark.parametrize(("stop_s", "late_s"), [(20, 620), (86_400, HALF_AN_HOUR + 600)])
def test_the_former_user_of_data_delays_the_deadline_only_while_it_may_stop(
    stop_s: int, late_s: int
) -> None:
    toy = handed_over(stop_s)
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING)
    toy.run(late_s - 20, step_ms=20_000)
    assert toy.release()[:2] == (2, ReleaseStatus.ROLLING)
    toy.run(80, step_ms=20_000)
    assert toy.state.releases[SHOP][2].status is ReleaseStatus.FAILED
