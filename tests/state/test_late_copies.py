"""A replica whose task on a silent node has started too, with empty volumes."""

from dataclasses import replace

import pytest

from controlplane.state.commands import ApplyApp, ReportTasks, StopTasks
from controlplane.state.last_uses import LAST_USES_RULES
from controlplane.state.tables import RULES, State
from orb.ids import NodeName, TaskId
from orb.lifecycle import TaskState
from orb.spec import Mount, MountKind
from tests.factories import (
    a_node,
    a_replica,
    a_report,
    a_service,
    a_service_spec,
    a_state_with,
    a_task,
    an_app_spec,
)
from tests.state.test_homes import DATA, DB, do

ANONYMOUS = (Mount(kind=MountKind.ANONYMOUS, source="", target=DATA),)


def report(state: State, task: int, now: TaskState = TaskState.RUNNING) -> None:
    seen = replace(a_report(task, now), keeps=(DATA,))
    do(state, ReportTasks(node=NodeName(f"n{task}"), reports=(seen,)))


@pytest.mark.parametrize("rules", [LAST_USES_RULES - 1, RULES], ids=["upgraded between", "new"])
@pytest.mark.parametrize("is_stopped", [True, False], ids=["told to stop", "still wanted"])
@pytest.mark.parametrize("mounts", [ANONYMOUS, ()], ids=["of the manifest", "of the image"])
@pytest.mark.parametrize(("first", "late"), [(2, 1), (1, 2)], ids=["older", "newer"])
def test_the_next_release_stays_with_the_data_of_the_copy_that_served(
    first: int, late: int, mounts: tuple[Mount, ...], rules: int, *, is_stopped: bool
) -> None:
    spec = a_service_spec("db", mounts=mounts, replicas=1)
    state = a_state_with(
        a_node("n1"),
        a_node("n2"),
        a_service("db", spec=spec),
        a_replica("db/1"),
        *(a_task(one, "db/1", node=f"n{one}", state=TaskState.PREPARING) for one in (1, 2)),
    )
    stop = StopTasks(tasks=(TaskId(late),), reason="another copy runs")
    state.rules = rules
    report(state, first)
    state.rules = RULES
    if is_stopped:
        do(state, stop)
    report(state, late)
    do(state, stop)
    report(state, late, TaskState.STOPPED)
    container = replace(spec.task.container, command=("serve",))
    changed = replace(spec, task=replace(spec.task, container=container))
    do(state, ApplyApp(environment="default", spec=an_app_spec(changed)))
    assert state.replicas[DB].home == f"n{first}"
