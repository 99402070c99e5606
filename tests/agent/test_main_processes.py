"""Containers that end while their engine does not answer, as all do without `live-restore`."""

import asyncio
import subprocess
from dataclasses import replace

import pytest

from agent.main_processes import GONE
from orb.ids import TaskId
from tests.agent.test_silent_runtime import Bench, told

IN_EVERY_GROUP = "/"
"""A container ID that is part of the control group of every process."""


@pytest.mark.parametrize(
    ("container", "expected"),
    [(IN_EVERY_GROUP, (False, GONE)), ("on-another-machine", (True, ""))],
)
@pytest.mark.parametrize("hangs", [False, True])
def test_a_task_whose_process_is_gone_is_not_ready(
    container: str, expected: tuple[bool, str], *, hangs: bool
) -> None:
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as ending,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE) as staying,
    ):

        async def story(bench: Bench) -> None:
            containers = bench.engine._containers
            for task, process in ((TaskId(1), ending), (TaskId(2), staying)):
                containers[task] = replace(
                    containers[task], pid=process.pid, container_id=container
                )
            bench.engine.answers.set()
            await asyncio.sleep(30)
            bench.engine.answers.clear()
            bench.engine.hangs = hangs
            ending.communicate()
            await asyncio.sleep(15 if hangs else 30)
            last = {kept.report.task: kept.report for kept in bench.store.load()}
            assert {task: (one.ready, one.message) for task, one in last.items()} == {
                1: expected,
                2: (True, ""),
            }

        told(story)
