"""A client that restarts until its database is up does not fail the release."""

from dataclasses import replace

import pytest

from controlplane.reconcilers.slow_dependencies import started_at
from controlplane.reconcilers.survey import look
from controlplane.state.commands import ReportTasks
from controlplane.state.view import View
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Dependency, UpdateOrder
from orb.work import Report
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy, failed
from tests.reconcilers.test_removed_work import SHOP


def release(starts_s, *, is_broken=False, calls="depends_on"):
    """The status of a release of both, and the seconds until it has it."""
    toy = Toy()

    def apply(image):
        db = a_service_spec("db", replicas=1, image=image)
        db = replace(db, update=replace(db.update, order=UpdateOrder.STOP_FIRST))
        web = a_service_spec(replicas=1, image=image)
        if calls == "depends_on":
            web = replace(web, depends_on=(Dependency(service="db"),))
        elif calls in {"db", "cache"}:
            named = replace(db.task.container, container_name="cache")
            db = replace(db, task=replace(db.task, container=named))
            container = replace(web.task.container, environment={"URL": f"redis://{calls}:6379"})
            web = replace(web, task=replace(web.task, container=container))
        toy.apply_app(db, web)

    def behave(task):
        is_up = toy.now >= began + starts_s * 1000
        if task.replica.service == "db":
            return Report(task=task.id, state=TaskState.RUNNING, ready=is_up, container_id="c")
        return failed(task) if task.revision == 2 and (is_broken or not is_up) else None

    apply("app:v1")
    toy.run(60)
    began, toy.behaviour = toy.now, behave
    apply("app:v2")
    while (made := toy.state.releases[SHOP][2]).status is ReleaseStatus.ROLLING:
        toy.run(1)
    return made.status, (made.status_since - began) / 1000


@pytest.mark.parametrize("calls", ["depends_on", "db", "cache"])
def test_it_gets_a_try_once_the_database_is_ready(calls):
    assert release(40, calls=calls)[0] is ReleaseStatus.DONE


@pytest.mark.parametrize(
    ("starts_s", "more", "least_s", "most_s"),
    [
        (0, {"is_broken": True}, 10, 15),
        (40, {"is_broken": True}, 40, 100),
        (40, {"calls": "nothing"}, 10, 15),
        (1_000, {}, 120, 130),
    ],
)
def test_otherwise_the_release_fails(starts_s, more, least_s, most_s):
    status, seconds = release(starts_s, **more)
    assert status is ReleaseStatus.FAILED
    assert least_s <= seconds <= most_s


def test_a_database_that_has_failed_itself_is_no_excuse():
    toy = Toy()
    web = replace(a_service_spec(replicas=1), depends_on=(Dependency(service="db"),))
    toy.behaviour = lambda task: Report(task=task.id, state=TaskState.RUNNING, ready=False)
    toy.apply_app(a_service_spec("db", replicas=1), web)
    toy.run(2)

    def is_excused():
        survey = look(View(state=toy.state), toy.now)
        return started_at(survey, toy.state.services[a_service_key("web")]) == toy.now

    seen = [is_excused()]
    first = next(task for task in toy.state.tasks.values() if task.replica.service == "db")
    toy.do(ReportTasks(node=first.node, reports=(failed(first),)))
    toy.run(20)
    assert [*seen, is_excused()] == [True, False]
