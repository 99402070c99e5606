"""What an administrator does to the containers of tasks, with a real engine."""

import asyncio
import contextlib
from pathlib import Path

import pytest

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.logs import DELETED
from orb.ids import TaskId
from tests.docker.test_docker_runtime import assignment, on

pytestmark = pytest.mark.docker


@pytest.mark.usefixtures("engine")
def test_a_deleted_log_file_is_named_as_the_cause(cluster):
    async def steps(runtime):
        await runtime.start(assignment(command=("sh", "-c", "echo one; sleep 60")))
        followed = runtime.logs(TaskId(1), tail=None, since=None, follow=True)
        async with contextlib.aclosing(followed):  # the engine reads no file that is still empty
            assert (await anext(followed)).text == "one"
        (file,), _ = await runtime.log_files([TaskId(1)])
        await asyncio.to_thread(Path(file.path).unlink)
        assert await runtime.log_files([TaskId(1)]) == ([], [DELETED])
        with pytest.raises(RuntimeFailure, match=r"cannot send the output: .*no such file"):
            async for _ in runtime.logs(TaskId(1), tail=None, since=None, follow=False):
                pass

    on(cluster, steps)
