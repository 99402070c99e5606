"""A release says so if its rollback would skip the version that serves."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, RestartServices, UndoRelease
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_steps import CANARY, SHOP, a_toy, web

APPROVED = replace(CANARY, approve=True)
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


@pytest.mark.parametrize(("of_web", "said"), [("app:v2", [SAID]), ("app:v1", [])])
def test_it_warns_while_a_canary_of_another_service_is_open(of_web, said):
    toy = at_version_2(of_web)
    assert apply(toy, of_web, "bad", "worker:2") == said
    if said:
        do(toy, UndoRelease(app=SHOP, services=("api", "worker"), to=3))
    tasks = (t for t in toy.state.tasks.values() if t.ready and t.replica.service != "web")
    assert {toy.state.spec_of(task).container.image for task in tasks} == {"api:2", "worker:2"}


def test_a_restart_can_fail_too_but_a_change_of_the_canary_leaves_the_others_out():
    assert do(at_version_2("app:v2"), RestartServices(app=SHOP, services=("api",))) == [SAID]
    assert apply(at_version_2("app:v2"), "app:v3", "api:2", "worker:2") == []
