"""A service that is started again after a backup is not switched off by its first crashes."""

from dataclasses import replace

import pytest

from orb.lifecycle import ReleaseStatus
from orb.spec import FailureAction, Mount, MountKind, RestartCondition, RestartPolicy
from tests.factories import a_service_spec, a_task_spec, a_volume
from tests.reconcilers.settling import failed
from tests.reconcilers.test_joiners import Real

WEB = a_service_spec(replicas=1, restart=RestartPolicy())
OFF = replace(WEB, replicas=0)


def started(*releases, crashes_s=60):
    """The tasks of web crash at the beginning of the last of these releases."""
    toy = Real(nodes=2)
    for services in releases[:-1]:
        toy.apply_app(*services)
        toy.run(60)
    until = toy.now + crashes_s * 1_000
    toy.behaviour = lambda task: (
        failed(task) if task.replica.service == "web" and toy.now < until else None
    )
    toy.apply_app(*releases[-1])
    toy.run(crashes_s + 340, 2_000)
    return toy


def running(toy):
    return [one.partition("@")[0] for one in toy.living() if one.endswith("RUNNING")]


def after_slow_crashes(toy, *released):
    """The images of web after it has crashed each minute for a while, in a further release."""
    until = toy.now + 210_000

    def waits_a_minute(task):
        is_due = task.served_since and task.served_since + 60_000 < toy.now < until
        return failed(task) if is_due and task.replica.service == "web" else None

    toy.behaviour = waits_a_minute
    if released:
        toy.apply_app(*released)
    toy.run(300, 2_000)
    tasks = (one for one in toy.state.tasks.values() if one.ready and one.replica.service == "web")
    return [toy.state.spec_of(one).container.image for one in tasks]


def test_it_runs_once_its_database_answers():
    db = a_service_spec("db", replicas=1)
    toy = started((WEB, db), (OFF, replace(db, replicas=0)), (WEB, db))
    assert (running(toy), toy.release()[:2]) == (["db/1", "web/1"], (3, ReleaseStatus.DONE))


def test_the_failure_of_a_later_release_does_not_switch_it_off():
    toy = started((WEB,), (OFF,), (WEB,))
    broken = toy.release()[0] + 1
    toy.behaviour = lambda task: failed(task) if task.revision == broken else None
    toy.apply_app(a_service_spec(image="web:broken", replicas=1, restart=RestartPolicy()))
    toy.run(200, 1_000)
    assert (running(toy), toy.release()[:2]) == (["web/1"], (5, ReleaseStatus.DONE))


def test_it_is_tried_for_longer_than_the_deadline():
    toy = started((WEB,), (OFF,), (WEB,), crashes_s=900)
    assert (running(toy), toy.release()[:2]) == (["web/1"], (3, ReleaseStatus.DONE))


def test_a_periodic_task_whose_first_run_fails_has_its_next_one():
    policy = RestartPolicy(delay_ms=900_000)
    backup = a_service_spec(replicas=1, restart=policy)
    toy = started((backup,), (replace(backup, replicas=0),), (backup,), crashes_s=30)
    assert (running(toy), toy.release()[:2]) == ([], (3, ReleaseStatus.DONE))
    toy.run(600, 4_000)
    assert running(toy) == ["web/1"]


UNTRIED = a_service_spec(image="web:untried", replicas=1, restart=RestartPolicy())
WORK = replace(WEB, restart=RestartPolicy(condition=RestartCondition.ON_FAILURE))
BLUE = a_service_spec("blue", replicas=1)


@pytest.mark.parametrize(
    ("releases", "left"),
    [
        (((WEB,), (replace(UNTRIED, replicas=0),), (UNTRIED,)), []),
        (((WORK,), (replace(WORK, replicas=0),), (WORK,)), []),
        (((WEB, BLUE), (OFF, BLUE), (WEB, replace(BLUE, replicas=0))), ["blue/1"]),
        (((WEB,), (OFF,), (UNTRIED,)), []),
        (((WEB,), (OFF,), (WEB, BLUE)), []),
        (
            ((WEB, replace(BLUE, replicas=0)), (OFF, replace(BLUE, replicas=0)), (WEB, BLUE)),
            ["blue/1"],
        ),
    ],
    ids=[
        "untried version",
        "one-time work",
        "switch",
        "new version",
        "new service",
        "untried neighbour",
    ],
)
def test_other_starts_are_rolled_back(releases, left):
    toy = started(*releases)
    assert (running(toy), toy.release()[:2]) == (left, (4, ReleaseStatus.DONE))


def test_a_release_during_its_crashes_keeps_its_rollback():
    api, broken = (a_service_spec("api", image=one, replicas=1) for one in ("api:1", "api:2"))
    toy = Real(nodes=2)
    for services in ((WEB, api), (OFF, api)):
        toy.apply_app(*services)
        toy.run(60)
    toy.behaviour = lambda task: (
        None if toy.state.spec_of(task).container.image == "api:1" else failed(task)
    )
    for services in ((WEB, api), (WEB, broken)):
        toy.apply_app(*services)
        toy.run(300, 2_000)
    images = [
        toy.state.spec_of(one).container.image for one in toy.state.tasks.values() if one.wanted
    ]
    assert (images, toy.release()[:2]) == (["api:1"], (5, ReleaseStatus.DONE))


def test_one_with_limited_attempts_returns_to_0():
    limited = replace(WEB, restart=RestartPolicy(attempts_max=2))
    toy = started((limited,), (replace(limited, replicas=0),), (limited,))
    assert (running(toy), toy.release()[:2]) == ([], (4, ReleaseStatus.DONE))


@pytest.mark.parametrize(
    ("stopped", "returns", "image"),
    [
        ("web", True, "web:2"),
        ("db", True, "web:2"),
        ("db", False, "web:2"),
        ("files", False, "web:2"),
        ("blue", True, "web:2"),
        ("blue", False, "web:1"),
    ],
)
def test_slow_crashes_after_a_stop_are_no_relapse_of_the_release_before(stopped, returns, image):
    """That rollback would also return a database to its former volume."""
    db = a_service_spec("db", replicas=1, task=a_task_spec(mounts=(a_volume(),)))
    bind = Mount(kind=MountKind.BIND, source="/srv/files", target="/data")
    others = db, BLUE, a_service_spec("files", replicas=1, mounts=(bind,))
    old, new = (
        a_service_spec(image=one, replicas=1, restart=RestartPolicy()) for one in ("web:1", "web:2")
    )
    toy = Real(nodes=2)
    toy.apply_app(old, *others)
    toy.run(60, 2_000)
    toy.apply_app(new, *others)
    while toy.release()[1] is not ReleaseStatus.DONE:
        toy.run(1)
    toy.apply_app(*(replace(one, replicas=int(one.name != stopped)) for one in (new, *others)))
    toy.run(4)
    assert after_slow_crashes(toy, *(new, *others) * returns) == [image]


def test_replicas_that_are_added_to_a_running_service_are_rolled_back():
    toy = Real(nodes=2)
    toy.apply_app(WEB)
    toy.run(60)
    toy.behaviour = lambda task: failed(task) if task.replica.number == 2 else None
    toy.apply_app(replace(WEB, replicas=2))
    toy.run(100, 2_000)
    assert (running(toy), toy.release()[:2]) == (["web/1"], (3, ReleaseStatus.DONE))


def test_a_service_that_asks_for_a_pause_gets_it():
    web = replace(WEB, update=replace(WEB.update, failure_action=FailureAction.PAUSE))
    toy = started((web,), (replace(web, replicas=0),), (web,))
    assert toy.release()[:2] == (3, ReleaseStatus.PAUSED)


def test_slow_crashes_are_no_relapse_of_a_version_whose_services_are_started_one_by_one():
    new = a_service_spec(image="web:2", replicas=1, restart=RestartPolicy())
    toy = Real(nodes=2)
    toy.apply_app(WEB, BLUE)
    toy.run(60, 2_000)
    for web, blue in ((0, 0), (0, 1)):
        toy.apply_app(replace(new, replicas=web), replace(BLUE, replicas=blue))
        while toy.release()[1] is not ReleaseStatus.DONE:
            toy.run(1)
    assert after_slow_crashes(toy, new, BLUE) == ["web:2"]
