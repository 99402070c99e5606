"""Output and commands of tasks whose node was removed."""

from dataclasses import replace

import grpc
import pytest

from controlplane.state.commands import LoseTasks, RemoveNode, SetNodeStatus
from orb.ids import NodeName
from orb.lifecycle import NodeStatus, TaskState
from orb.v1 import control_pb2 as pb
from tests.dispatcher.test_service import status_of, with_task
from tests.factories import NOW, a_report
from tests.serving import Serving, serve, until

N1 = NodeName("n1")


@pytest.mark.parametrize("has_failed", [True, False])
def test_no_remedy_names_a_node_that_is_gone(tmp_path, has_failed) -> None:
    async def story(served: Serving) -> None:
        agent = await with_task(served)
        (task,) = served.state.tasks
        if has_failed:
            await agent.report(replace(a_report(task, TaskState.FAILED), started_at=NOW))
            await until(lambda: served.state.tasks[task].ended)
        agent.call.cancel()
        await until(lambda: not len(served.server._dispatcher.sessions))
        silent = SetNodeStatus(node=N1, old=NodeStatus.READY, new=NodeStatus.SUSPECT)
        for command in (silent, RemoveNode(node=N1)):
            await served.server._proposer.propose(command, author="ann")

        start = pb.ExecInput(start=pb.ExecStart(name="web", command=["true"]))
        assert "web/1 is not running" in (await status_of(served.control().Exec([start])))[1]
        request = pb.LogsRequest(name="web", task="" if has_failed else str(task))
        assert await status_of(served.control().Logs(request)) == (
            grpc.StatusCode.FAILED_PRECONDITION,
            "the output of web/1 was on n1, which is no longer a node of this cluster",
        )

    serve(tmp_path, story)


def test_logs_say_that_the_last_task_was_lost(tmp_path) -> None:
    async def story(served: Serving) -> list[tuple[str, str]]:
        agent = await with_task(served)
        (task,) = served.state.tasks
        await agent.report(replace(a_report(task, TaskState.RUNNING), started_at=NOW))
        await until(lambda: served.state.tasks[task].started_at is not None)
        await served.server._proposer.propose(LoseTasks(tasks=(task,), reason="down"), author="ann")
        lines = served.control().Logs(pb.LogsRequest(name="web"))
        return [(line.stream, line.text) async for line in lines]

    text = "its last task was lost on n1, so the output of that task cannot be read"
    assert serve(tmp_path, story) == [("orb", text)]
