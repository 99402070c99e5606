"""`status` names a sidecar that cannot move to an added replica."""

from dataclasses import replace

from controlplane.api.look import Filter
from controlplane.api.status import status
from controlplane.state.tables import Task
from orb.lifecycle import TaskState
from orb.work import Report
from tests.api.looks import a_look
from tests.reconcilers.test_joiners import Real, a_cluster
from tests.reconcilers.test_scaled_leaders import sidecar, web


def problems_after(cluster: Real, seconds: int) -> tuple[str, ...]:
    cluster.run(seconds, step_ms=2_000)
    return status(replace(a_look(cluster.state), now=cluster.now), Filter()).problems


def unready_on_second_node(task: Task) -> Report | None:
    is_moved = (task.replica.name, task.node) == ("side/2", "n2")
    return Report(task=task.id, state=TaskState.RUNNING, ready=False) if is_moved else None


def test_it_is_named_from_a_minute_on_until_its_new_task_is_ready() -> None:
    cluster = a_cluster(web(1), sidecar(2))
    cluster.behaviour = unready_on_second_node
    cluster.apply_app(web(2), sidecar(2))
    assert problems_after(cluster, 30) == ()
    (problem,) = problems_after(cluster, 60)
    assert problem == (
        "shop.side: side/2 stays in the container of another replica, because its new task for "
        "web/2 on n2 is not ready: see `orbctl logs shop.side/2`"
    )
    cluster.behaviour = lambda task: Report(
        task=task.id, state=TaskState.RUNNING, ready=task.wanted
    )
    assert problems_after(cluster, 10) == ()
