"""What becomes of a task whose container runs, but has lost its network."""

import asyncio
from dataclasses import replace
from typing import Any

from orb.ids import TaskId
from orb.lifecycle import TaskState
from tests.agent.test_silent_runtime import Bench, told


async def report_after(bench: Bench, **changes: Any) -> tuple[TaskState, bool, str]:
    """The report of task 1 after these changes of its container."""
    bench.engine.answers.set()
    await asyncio.sleep(30)
    containers = bench.engine._containers
    containers[TaskId(1)] = replace(containers[TaskId(1)], **changes)
    await asyncio.sleep(30)
    (report,) = (kept.report for kept in bench.store.load() if kept.report.task == 1)
    return report.state, report.ready, report.message


def test_a_disconnected_task_is_not_ready_until_it_is_connected_again() -> None:
    async def story(bench: Bench) -> None:
        away = await report_after(bench, is_disconnected=True, remark="no network")
        back = await report_after(bench, is_disconnected=False, remark="")

        assert away == (TaskState.RUNNING, False, "no network")
        assert back == (TaskState.RUNNING, True, "")

    told(story)


def test_a_task_with_a_fault_is_ended_and_has_failed() -> None:
    async def story(bench: Bench) -> None:
        report = await report_after(bench, fault="left behind")

        assert report == (TaskState.FAILED, False, "left behind")

    told(story)
