"""Times in the future are corrected once the leader's clock goes evenly."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.clock import AHEAD_MS_MAX, SETTLED_MS, clock
from controlplane.reconcilers.failing import is_watched
from controlplane.reconcilers.survey import look
from controlplane.state.commands import DeleteApp
from controlplane.state.former_revisions import retained_revision
from controlplane.state.own_commands import CorrectTimes
from controlplane.state.tables import State, Task
from controlplane.state.view import View
from orb.ids import AppKey, Millis, NodeName, ServiceKey
from orb.lifecycle import ReleaseStatus
from orb.spec import Mode, RestartCondition
from orb.work import Report
from tests.factories import NOW, a_service_spec
from tests.reconcilers.settling import Toy, failed


@pytest.mark.parametrize(
    ("ahead", "leads_for", "decided"),
    [
        (AHEAD_MS_MAX + 1, SETTLED_MS, [CorrectTimes(to=Millis(NOW - SETTLED_MS))]),
        (AHEAD_MS_MAX, SETTLED_MS, []),
        (AHEAD_MS_MAX + 1, SETTLED_MS - 1, []),
    ],
)
def test_only_what_lies_clearly_ahead_of_a_settled_clock_is_corrected(
    ahead: int, leads_for: int, decided: list[CorrectTimes]
) -> None:
    state = State(latest=Millis(NOW + ahead))
    view = View(state=state, heard={}, leading_since=Millis(NOW - leads_for))
    assert list(clock(look(view, NOW))) == decided


def test_the_time_of_a_withdrawal_is_corrected_after_an_hour() -> None:
    state = State(forgotten={NodeName("user:ann"): Millis(NOW + 86_400_000)})
    for leads_for, commands in ((SETTLED_MS, 0), (3_600_000, 1)):
        view = View(state=state, heard={}, leading_since=Millis(NOW - leads_for))
        assert len(list(clock(look(view, NOW)))) == commands


def test_a_corrected_clock_brings_back_no_version_of_a_deleted_app() -> None:
    def behaviour(task: Task) -> Report | None:
        is_good = task.replica.service == "db" and task.revision == 1
        return None if is_good else failed(task)

    toy = Toy(behaviour=behaviour, stops_slowly=True)
    for version in (1, 2):
        toy.apply_app(
            a_service_spec("db", replicas=1, image=f"v{version}"), a_service_spec("bad", replicas=1)
        )
        toy.run(10 if version == 1 else 1)
        if version == 1:
            toy.do(DeleteApp(app=AppKey("default", "shop")))
    toy.now = Millis(toy.now - 3_600_000)
    toy.told_at = dict.fromkeys(toy.told_at, toy.now)
    toy.do(CorrectTimes(to=toy.now))
    newest = max(toy.state.tasks)
    toy.run(60)
    new = [task.revision for task in toy.state.tasks.values() if task.id > newest]
    assert set(new) == {2}


def test_a_clock_that_is_behind_brings_back_no_version_of_a_deleted_app() -> None:
    toy = Toy(stops_slowly=True)
    toy.apply_app(a_service_spec("db", replicas=1, image="v1"))
    toy.run(10)
    toy.do(DeleteApp(app=AppKey("default", "shop")))
    newest = max(toy.state.tasks)
    toy.now = toy.leading_since = Millis(toy.now - 3_600_000)
    toy.behaviour = lambda task: failed(task) if task.revision == 2 else None
    toy.apply_app(a_service_spec("db", replicas=1, image="v2"))
    toy.run(20)
    assert {task.revision for task in toy.state.tasks.values() if task.id > newest} == {2}


def test_a_clock_that_is_behind_brings_back_no_version_of_a_removed_service() -> None:
    toy, web = Toy(stops_slowly=True), a_service_spec("web", replicas=1)
    toy.apply_app(web, a_service_spec("db", replicas=1, image="v1"))
    toy.run(10)
    toy.apply_app(web)
    toy.run(1)
    newest = max(toy.state.tasks)
    toy.now = toy.leading_since = Millis(toy.now - 3_600_000)
    toy.told_at = dict.fromkeys(toy.told_at, toy.now)
    toy.behaviour = lambda task: failed(task) if task.revision == 3 else None
    toy.apply_app(web, a_service_spec("db", replicas=1, image="v2"))
    revisions = set()
    for _ in range(40):
        toy.run(0.5)
        revisions |= {task.revision for task in toy.state.tasks.values() if task.id > newest}
    assert revisions == {3}


@pytest.mark.parametrize("is_applied_first", [True, False])
def test_a_release_is_monitored_although_the_clock_is_set_back(*, is_applied_first: bool) -> None:
    """The good release was made less than an hour before, so its time is corrected too."""

    def behaviour(task: Task) -> Report | None:
        has_served = task.served_since is not None and toy.now - task.served_since >= 3_000
        return failed(task) if task.revision == 2 and has_served else None

    toy = Toy(behaviour=behaviour)
    toy.apply_app(a_service_spec("web", replicas=1, image="v1"))
    toy.run(20)
    if is_applied_first:
        toy.apply_app(a_service_spec("web", replicas=1, image="v2"))
    toy.now = toy.leading_since = Millis(toy.now - 3_600_000)
    toy.apply_app(a_service_spec("web", replicas=1, image="v2"))
    if is_applied_first:
        toy.do(CorrectTimes(to=toy.now))
    toy.run(60)
    statuses = [one.status for one in toy.state.releases[AppKey("default", "shop")].values()]
    assert statuses == [ReleaseStatus.DONE, ReleaseStatus.FAILED, ReleaseStatus.DONE]


@pytest.mark.parametrize("between_s", [60, 86_400])
def test_an_old_release_is_not_rolled_back_because_the_clock_is_set_back(between_s: int) -> None:
    """Its corrected time says that it was done just now, so crashes would count as a relapse."""

    def crashes(task: Task) -> Report | None:
        has_served = task.served_since is not None and toy.now - task.served_since >= 60_000
        return failed(task) if task.revision == 2 and has_served else None

    toy = Toy()
    for image, seconds in (("v1", between_s), ("v2", 3_000)):
        toy.apply_app(a_service_spec("web", replicas=1, image=image))
        toy.run(60, 2_000)
        toy.run(seconds, seconds * 1_000)
    toy.now = toy.leading_since = Millis(toy.now - 7_200_000)
    toy.run(10)
    toy.behaviour = crashes
    toy.run(300, 4_000)
    assert toy.release() == (2, ReleaseStatus.DONE, "")


def test_a_revision_from_before_the_release_with_its_number_is_not_monitored() -> None:
    toy = Toy()
    for image in ("v1", "v2"):
        toy.run(20)
        toy.apply_app(a_service_spec("web", replicas=1, image=image))
    good, release = toy.state.releases[AppKey("default", "shop")].values()
    (service,) = toy.state.services.values()
    services = (service, replace(service, since=good.at))
    assert [is_watched(toy.state, release, one) for one in services] == [True, False]


def test_a_service_that_returns_before_it_was_stopped_keeps_its_version_that_was_ready() -> None:
    toy = Toy(behaviour=lambda task: failed(task) if task.replica.service == "web" else None)
    web = a_service_spec("web", replicas=1)
    toy.apply_app(web, a_service_spec("db", replicas=1, image="v1"))
    toy.run(2)
    toy.apply_app(web)
    toy.apply_app(web, a_service_spec("db", replicas=1, image="v2"))
    database = toy.state.services[ServiceKey("default", "shop", "db")]
    assert retained_revision(toy.state, database) == 1


@pytest.mark.parametrize("behind_s", [8, 20, 3_600])
def test_a_failed_job_runs_once_although_a_new_leader_is_behind_its_release(behind_s) -> None:
    def behaviour(task: Task) -> Report | None:
        return failed(task) if toy.now - task.created_at >= 2_000 else None

    toy, web = Toy(), a_service_spec("web", replicas=1)
    toy.apply_app(web)
    toy.run(20)
    job = a_service_spec("migrate", replicas=1, mode=Mode.REPLICATED_JOB)
    toy.apply_app(web, replace(job, restart=replace(job.restart, condition=RestartCondition.NONE)))
    toy.now = toy.leading_since = Millis(toy.now - behind_s * 1000)
    toy.behaviour = lambda task: behaviour(task) if task.revision == 2 else None
    toy.log.clear()
    toy.run(60)
    assert toy.log.count("CreateTasks") == 1
    assert toy.state.releases[AppKey("default", "shop")][2].status is ReleaseStatus.FAILED
