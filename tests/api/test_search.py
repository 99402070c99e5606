"""A search through the output of tasks, from a person to the nodes and back."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from controlplane.api.search import BYTES_MAX
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from tests.api.test_service import apply_request
from tests.serving import Agent, Serving, serve


async def running(served: Serving, **facts: Any) -> Agent:
    """A node that runs two replicas of shop.web."""
    agent = Agent(served, **facts)
    await agent.connect()
    await served.control().Apply(apply_request(), timeout=10)
    while len(agent.desired) < 2:
        await agent.assignments()
    await agent.run_all()
    return agent


async def lines_of(served: Serving, **question: Any) -> list[Any]:
    request = pb.SearchLogsRequest(**question)
    return [line async for line in served.control().SearchLogs(request, timeout=20)]


async def search(served: Serving, agent: Agent, **question: Any) -> tuple[Any, list[Any]]:
    """What the agent is asked, and what the person gets; each task has written two lines."""
    asking = asyncio.ensure_future(lines_of(served, **question))
    wish = (await agent.hear("start_search")).start_search
    lines = [
        agent_pb2.OutputLine(task=task, at=at * 10 + place, stream="stdout", text=f"line {at}")
        for place, task in enumerate(wish.tasks)
        for at in (1, 2)
    ]
    lines.append(agent_pb2.OutputLine(task=999, at=5, stream="stdout", text="of somebody else"))

    async def chunks() -> Any:
        yield agent_pb2.LogChunk(lines=lines)
        yield agent_pb2.LogChunk(error="a driver keeps no files")

    await agent.stub.SendLogs(chunks(), metadata=(("orb-stream", str(wish.stream)),))
    return wish, await asking


def test_a_search_brings_the_newest_lines_of_all_tasks_in_order(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[Any, list[Any]]:
        return await search(served, await running(served), pattern="line", since=5, limit=3)

    wish, found = serve(tmp_path, story)
    assert (wish.pattern, wish.since, wish.limit, len(wish.tasks)) == ("line", 5, 3, 2)
    assert [(line.replica, line.time, line.text) for line in found[:-2]] == [
        ("shop.web/2", 11, "line 1"),
        ("shop.web/1", 20, "line 2"),
        ("shop.web/2", 21, "line 2"),
    ]
    assert [line.text for line in found[-2:]] == [
        "only the newest lines are shown; there may be more",
        "n1: a driver keeps no files",
    ]


def test_a_search_can_be_limited_to_one_replica(tmp_path: Path) -> None:
    async def story(served: Serving) -> tuple[Any, list[Any]]:
        return await search(served, await running(served), pattern="line", name="web/2")

    wish, found = serve(tmp_path, story)
    assert len(wish.tasks) == 1
    assert [line.replica for line in found] == ["web/2", "web/2", ""]


def test_an_answer_that_is_too_large_has_no_gap_and_says_that_it_is_cut(tmp_path: Path) -> None:
    long = "x" * (BYTES_MAX // 64)

    async def story(served: Serving) -> list[Any]:
        agent = await running(served)
        asking = asyncio.ensure_future(lines_of(served, pattern="x"))
        wish = (await agent.hear("start_search")).start_search

        async def chunks() -> Any:
            for at in range(70, 0, -1):
                text = long if at > 1 else "x"
                line = agent_pb2.OutputLine(task=wish.tasks[0], at=at, stream="stdout", text=text)
                yield agent_pb2.LogChunk(lines=[line])

        await agent.stub.SendLogs(chunks(), metadata=(("orb-stream", str(wish.stream)),))
        return await asking

    *lines, last = serve(tmp_path, story)
    assert [line.time for line in lines] == list(range(7, 71))
    assert last.text == "only the newest lines are shown; there may be more"


def test_a_node_whose_agent_cannot_search_is_named_at_once(tmp_path: Path) -> None:
    async def story(served: Serving) -> list[Any]:
        await running(served, agent_version="0.1.0")
        return await lines_of(served, pattern="line")

    assert [line.text for line in serve(tmp_path, story)] == [
        "n1: its agent runs Orb 0.1, which cannot search: upgrade it"
    ]


@pytest.mark.parametrize("environment", ["default", "other"])
def test_lines_of_a_node_name_their_app_and_environment(tmp_path: Path, environment: str) -> None:
    question = {"pattern": "line", "name": "n1", "environment": environment}

    async def story(served: Serving) -> tuple[Any, list[Any]]:
        return await search(served, await running(served), **question)

    found = {(line.environment, line.replica) for line in serve(tmp_path, story)[1] if line.task}
    assert found == {("default", "shop.web/1"), ("default", "shop.web/2")}


@pytest.mark.parametrize(("name", "where"), [("", ""), ("n1", " on n1")])
def test_a_search_of_an_environment_without_tasks_says_so(
    tmp_path: Path, name: str, where: str
) -> None:
    async def story(served: Serving) -> list[Any]:
        await running(served)
        chosen = {"environment": "prdo", "only_environment": True}
        return await lines_of(served, pattern="line", name=name, **chosen)

    said = [line.text for line in serve(tmp_path, story)]
    assert said == [f"there are no tasks to search{where} in environment prdo"]
