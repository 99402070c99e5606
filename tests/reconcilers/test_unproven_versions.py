"""A release says so if its rollback would skip the version that serves."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, UndoRelease
from orb.ids import AppKey
from tests.factories import a_service_spec, an_app_spec
from tests.reconcilers.settling import failed
from tests.reconcilers.test_steps import CANARY, a_toy, web

APPROVED = replace(CANARY, approve=True)
SAID = (
    "warning: a rollback or `undo` takes api back to release 2, not to the version that runs: no "
    "release has been done since. To return to that version, run `orbctl undo shop api 3`"
)


def apply(toy, of_web, of_api):
    spec = an_app_spec(web(of_web, rollout=APPROVED), a_service_spec("api", image=of_api))
    answer = toy.do(ApplyApp(environment="default", spec=spec))
    toy.run(120, 2_000)
    return [line for line in answer.details if line.startswith("warning")]


@pytest.mark.parametrize(("of_web", "said"), [("app:v2", [SAID]), ("app:v1", [])])
def test_it_warns_while_a_canary_of_another_service_is_open(of_web, said):
    toy = a_toy(web(rollout=APPROVED))
    toy.behaviour = lambda t: failed(t) if toy.state.spec_of(t).container.image == "bad" else None
    assert apply(toy, "app:v1", "api:1") == []
    assert apply(toy, of_web, "api:2") == []
    assert apply(toy, of_web, "bad") == said
    if said:
        toy.do(UndoRelease(app=AppKey("default", "shop"), services=("api",), to=3))
    toy.run(120, 2_000)
    tasks = (t for t in toy.state.tasks.values() if t.ready and t.replica.service == "api")
    assert {toy.state.spec_of(task).container.image for task in tasks} == {"api:2"}
