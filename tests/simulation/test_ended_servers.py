"""The checks accept a pause after exit code 0, and a second run, only where the manual does."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from controlplane.state.commands import ReportTasks, SetReleaseStatus
from orb.ids import Millis, TaskId
from orb.lifecycle import ReleaseStatus, TaskState
from orb.spec import Port, RestartCondition, RestartPolicy, ServiceSpec
from orb.work import Report
from tests.factories import a_service_key, a_service_spec
from tests.reconcilers.settling import Toy
from tests.reconcilers.work import after
from tests.simulation.checks import Violated
from tests.simulation.promises import Finished
from tests.simulation.wishes import is_excused


def server(image: str) -> ServiceSpec:
    policy = RestartPolicy(condition=RestartCondition.ON_FAILURE)
    spec = a_service_spec(replicas=1, image=image, restart=policy)
    return replace(spec, task=replace(spec.task, ports=(Port(target=80, published=80),)))


@pytest.mark.parametrize(
    ("before", "ran_ms", "others", "expected"),
    [
        ("app:1", 30_000, (), True),
        ("app:1", 31_000, (), False),
        ("job:1", 15_000, (), False),
        ("app:1", 15_000, (a_service_spec("next", depends_on=after("web")),), False),
    ],
    ids=["early", "after monitor", "ended before too", "awaited"],
)
def test_only_an_early_and_unexpected_end_is_a_failure(
    before: str, ran_ms: int, others: tuple[ServiceSpec, ...], *, expected: bool
) -> None:
    toy, check, app = Toy(), Finished(), a_service_key().owner
    for services in ((server(before),), (server("job:2"), *others)):
        toy.apply_app(*services)
        toy.run(10)
    state, rolling = toy.state, toy.state.releases[app][2]
    (task,) = (one for one in state.tasks.values() if one.wanted)
    assert task.node
    assert task.served_since
    toy.now = Millis(max(toy.now, task.served_since + ran_ms))
    end = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.do(ReportTasks(node=task.node, reports=(end,)))
    toy.do(SetReleaseStatus(app=app, number=2, status=ReleaseStatus.PAUSED, failed_replica="web/1"))
    assert is_excused(state, app) is expected
    check.after(state)
    again = replace(task, id=TaskId(task.id + 1))
    state.releases[app][2], state.tasks[again.id] = rolling, again
    with nullcontext() if expected else pytest.raises(Violated, match="had done its work"):
        check.after(state)
