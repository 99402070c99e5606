"""Tasks that wait for their volumes ask often, so each answer must be cheap."""

import asyncio
from dataclasses import replace
from unittest.mock import patch

from agent.runner import CHECK_AGAIN_MS, Runner
from orb.work import Assignment
from tests.agent.builders import an_assignment
from tests.agent.test_worker import Bench, with_bench
from tests.factories import a_replica_key, a_task_spec, a_volume


def database(task: int, name: str) -> Assignment:
    spec = a_task_spec(image="fake/stubborn", mounts=(a_volume(name),))
    return replace(an_assignment(task, spec=spec), replica=a_replica_key(f"{name}/1"))


def test_a_task_that_waits_for_its_predecessor_asks_no_other_task() -> None:
    async def story(bench: Bench) -> None:
        async with bench.working() as worker:
            for first in (1, 11):
                worker.take([database(first + n, f"db{n}") for n in range(5)])
                await asyncio.sleep(1)
            with patch.object(Runner, "blocks", autospec=True, side_effect=Runner.blocks) as blocks:
                await asyncio.sleep(2 * CHECK_AGAIN_MS / 1000)
            asked = {(one.args[0].task, one.args[1].task) for one in blocks.call_args_list}
            assert asked == {(task, task + 10) for task in range(1, 6)}

    with_bench(story)
