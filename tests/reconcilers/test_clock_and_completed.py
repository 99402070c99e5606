"""Completed work stays completed if the leader's clock is set back."""

from dataclasses import replace

from controlplane.state.commands import ReportTasks
from orb.ids import Millis
from orb.lifecycle import TaskState
from orb.spec import Port, RestartCondition, RestartPolicy
from orb.work import Report
from tests.factories import a_service_spec
from tests.reconcilers.settling import Toy, failed


def test_an_earlier_failure_does_not_count_as_the_last_end() -> None:
    toy = Toy(behaviour=failed)
    policy = RestartPolicy(condition=RestartCondition.ON_FAILURE)
    spec = a_service_spec(replicas=1, restart=policy)
    toy.apply_app(replace(spec, task=replace(spec.task, ports=(Port(target=80),))))
    toy.run(0.5)
    toy.behaviour = lambda _: None
    toy.run(20)
    right = toy.now
    toy.now = Millis(right - 600_000)
    (task,) = (each for each in toy.state.tasks.values() if each.wanted)
    assert task.node is not None
    done = Report(task=task.id, state=TaskState.STOPPED, exit_code=0)
    toy.do(ReportTasks(node=task.node, reports=(done,)))
    toy.now = right
    toy.run(20)
    assert toy.living() == []
