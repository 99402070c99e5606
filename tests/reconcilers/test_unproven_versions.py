"""A release says so if its rollback would skip the version that serves."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RestartServices, SetSecret, UndoRelease
from orb.contents import FileKind
from orb.lifecycle import TaskState
from orb.work import Report
from tests.factories import a_grant, a_service_spec, an_app_spec, an_app_with_files, with_files
from tests.reconcilers.settling import failed
from tests.reconcilers.test_steps import CANARY, SHOP, a_toy, web

SECRET = FileKind.SECRET
APPROVED = replace(CANARY, approve=True)
CANARY_API_CANARY = [("app:v2", "api:2"), ("app:v2", "api:3"), ("app:v3", "api:3")]
SAID = (
    "warning: a rollback or `undo` can take api, worker back to release 2, not to what runs now: "
    "no release has been done since. To return to that, run `orbctl undo shop api worker 3`"
)


def do(toy, command):
    answer = toy.do(command)
    toy.run(120, 2_000)
    return [line for line in answer.details if line.startswith("warning")]


def apply(toy, of_web, of_api, of_worker):
    others = (a_service_spec("api", image=of_api), a_service_spec("worker", image=of_worker))
    spec = an_app_spec(web(of_web, rollout=APPROVED), *others)
    return do(toy, ApplyApp(environment="default", spec=spec))


def at_version_2(of_web):
    toy = a_toy(web(rollout=APPROVED))
    toy.behaviour = lambda t: failed(t) if toy.state.spec_of(t).container.image == "bad" else None
    assert apply(toy, "app:v1", "api:1", "worker:1") == []
    assert apply(toy, of_web, "api:2", "worker:2") == []
    return toy


def test_it_warns_if_a_canary_can_fail_the_release_too():
    toy = at_version_2("app:v2")
    assert apply(toy, "bad", "api:3", "worker:2") == [SAID]
    do(toy, UndoRelease(app=SHOP, services=("api", "worker"), to=3))
    tasks = (t for t in toy.state.tasks.values() if t.ready and t.replica.service != "web")
    assert {toy.state.spec_of(task).container.image for task in tasks} == {"api:2", "worker:2"}


def test_it_warns_while_the_canary_that_came_with_the_service_is_open():
    assert apply(at_version_2("app:v2"), "app:v2", "api:3", "worker:2") == [SAID]


def test_it_is_silent_beside_a_canary_that_came_alone():
    toy = at_version_2("app:v1")
    said = [apply(toy, "app:v2", of_api, "worker:2") for of_api in ("api:2", "api:3", "api:4")]
    assert said == [[], [], []]
    assert apply(toy, "app:v3", "api:5", "worker:2") != []


def test_a_restart_can_fail_too_and_a_change_of_the_canary_can_be_undone():
    assert do(at_version_2("app:v2"), RestartServices(app=SHOP, services=("api",))) == [SAID]
    assert apply(at_version_2("app:v2"), "app:v3", "api:2", "worker:2") == [SAID]


def test_a_change_of_the_canary_is_silent_if_an_undo_keeps_the_others():
    toy = at_version_2("app:v1")
    said = [apply(toy, of_web, of_api, "worker:2") for of_web, of_api in CANARY_API_CANARY]
    assert said == [[], [], []]


@pytest.mark.parametrize(("unready", "said"), [({1}, [SAID]), ({1, 2, 3}, [])])
def test_a_version_serves_if_one_replica_is_ready(unready, said):
    toy = at_version_2("app:v2")

    def behaviour(task):
        is_hit = task.replica.service == "api" and task.replica.number in unready
        return Report(task=task.id, state=TaskState.RUNNING, ready=False) if is_hit else None

    toy.behaviour = behaviour
    toy.run(2)
    assert apply(toy, "app:v3", "api:3", "worker:2") == said


def test_a_changed_stored_secret_is_no_version_that_a_rollback_skips():
    def app(of_web, of_api):
        api = with_files(a_service_spec("api", image=of_api), a_grant("pass", b"", kind=SECRET))
        spec = an_app_with_files(api, web(of_web, rollout=APPROVED), external=("pass",))
        return ApplyApp(environment="default", spec=spec)

    toy = a_toy(web(rollout=APPROVED))
    old, new = (SetSecret(environment="default", name="pass", content=x) for x in (b"a", b"b"))
    for command in (old, app("app:v1", "api:1"), app("app:v2", "api:1"), new):
        do(toy, command)
    assert do(toy, app("app:v3", "api:2")) == []
