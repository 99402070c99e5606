"""A release replaces a task that is still being started: nobody knows its anonymous volumes yet."""

import pytest

from orb.lifecycle import TaskState
from orb.work import Report
from tests.reconcilers.unnamed_volumes import WithVolumes, service


def starting(task):
    return Report(task=task.id, state=TaskState.STARTING) if task.wanted else None


def fails_in_start(task):
    return Report(task=task.id, state=TaskState.FAILED, container_id="c", exit_code=1)


@pytest.mark.parametrize("failures", [0, 1])
def test_the_old_task_is_told_to_stop_before_the_new_one_exists(tmp_path, failures):
    """If it ran a moment later, it stayed, and the new one started beside it without its data."""
    cluster = WithVolumes(tmp_path)
    cluster.behaviour = lambda task: (
        fails_in_start(task) if len(cluster.state.tasks) <= failures else starting(task)
    )
    cluster.deploy(db=service("volume:1"))
    tasks = cluster.state.tasks.values()
    cluster.behaviour = lambda task: (
        None if any(each.revision == 2 for each in tasks) else starting(task)
    )
    cluster.log.clear()

    cluster.deploy(db=service("volume:2"))

    assert (cluster.living(), cluster.harm) == (["db/1@n1 r2 RUNNING"], [])
    decided = [kind for kind in cluster.log if kind in {"CreateTasks", "StopTasks"}]
    assert decided == ["StopTasks", "CreateTasks"]
