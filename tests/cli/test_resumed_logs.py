"""`logs -f` and `events -w` while all servers restart."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cli.channels import Channels
from cli.client import RETURN_S, Client
from cli.contexts import Context
from cli.queries import LogQuery, Query, Unreachable
from orb.errors import Unavailable
from orb.ids import Millis
from orb.v1 import control_pb2, types_pb2
from tests.virtual_time import run

CONTEXT = Context(name="prod", servers=("127.0.0.1:1",), certificates=Path())


class Restarting(Channels):
    """Servers that stop after the first line and return after *away* seconds."""

    def __init__(self, away: float) -> None:
        self.away = away
        self.back_at: float | None = None

    async def stream(self, *_: Any, **__: Any) -> AsyncIterator[Any]:
        now = asyncio.get_running_loop().time()
        if self.back_at is not None and now < self.back_at:
            raise Unreachable("no server can be reached")
        yield types_pb2.LogLine(stream="stdout", text="before", time=1)
        if self.back_at is None:
            self.back_at = now + self.away
            raise Unavailable("the server stops")
        yield types_pb2.LogLine(stream="stdout", text="after", time=2)


async def followed(away: float) -> list[str]:
    query = LogQuery(environment="default", name="web", follow=True)
    return [line.text async for line in Client(CONTEXT, Restarting(away)).logs(query)]


def test_every_line_appears_once_after_a_restart_of_the_servers() -> None:
    assert run(followed(RETURN_S - 1)) == ["before", "after"]


def test_it_ends_if_the_servers_stay_away() -> None:
    with pytest.raises(Unreachable):
        run(followed(RETURN_S + 1))


class Writing(Channels):
    """Servers that stop once; meanwhile, one of two tasks writes two more lines."""

    def __init__(self) -> None:
        self.has_stopped = False

    async def stream(self, _: str, request: Any, *__: Any) -> AsyncIterator[Any]:
        stored = {"a": [1], "b": [2, 3, 4] if self.has_stopped else [2]}
        for task, times in stored.items():
            for at in times[-request.tail :]:
                yield types_pb2.LogLine(stream="stdout", task=task, text=f"{task}{at}", time=at)
        if not self.has_stopped:
            self.has_stopped = True
            raise Unavailable("the server stops")


def test_the_tail_is_not_cut_again_if_a_last_line_has_the_time_that_was_asked_for() -> None:
    async def texts() -> list[str]:
        query = LogQuery(environment="default", name="web", follow=True, tail=1, since=Millis(1))
        return [line.text async for line in Client(CONTEXT, Writing()).logs(query)]

    assert run(texts()) == ["a1", "b2", "b3", "b4"]


class Eventless(Writing):
    """Servers that stop before the first matching event; three happen meanwhile."""

    has_answered = True

    async def stream(self, _: str, request: Any, *__: Any) -> AsyncIterator[Any]:
        reply = control_pb2.GetReply()
        for number in [1, 2, 3][-request.limit :] if self.has_stopped else []:
            reply.events.add(sequence=number)
        yield reply
        self.has_stopped = True
        raise Unavailable("the server stops")


def test_the_limit_of_events_applies_only_to_the_first_answer_even_if_that_is_empty() -> None:
    async def counts() -> list[int]:
        watch = Client(CONTEXT, Eventless()).watch(Query(kind="events", limit=1))
        return [len(await anext(watch)) for _ in range(2)]

    assert run(counts()) == [0, 3]
