"""The answers of a node that receives an image do not collide with reports of its progress."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.image_streams import receive_image
from orb.concurrency import run_until_first_ends
from orb.v1 import agent_pb2, types_pb2
from tests.slow_stream import SlowStream
from tests.virtual_time import LoopClock, run


@pytest.mark.parametrize(
    ("wishes_after", "loads_after"),
    [
        pytest.param(0.5, 3.5, id="the wish during a report"),
        pytest.param(9.0, 0.5, id="the end during a report"),
    ],
)
def test_each_answer_arrives(wishes_after: float, loads_after: float) -> None:
    stream, over = SlowStream(), asyncio.Event()
    parts = [types_pb2.ImagePart(about=types_pb2.ImageAbout())]

    async def wish(_: object) -> types_pb2.ImageWish:
        await asyncio.sleep(wishes_after)
        return types_pb2.ImageWish()

    async def receive() -> types_pb2.ImagePart | None:
        if parts:
            return parts.pop()
        await over.wait()
        await asyncio.sleep(1)
        return None

    async def story() -> None:
        asyncio.get_running_loop().call_later(loads_after, over.set)
        coming = SimpleNamespace(
            wish=wish, over=over, is_loaded=True, received=1, leave=parts.clear
        )
        images = cast("Any", SimpleNamespace(receive=lambda _: coming))
        exchange: Any = SimpleNamespace(
            send=stream.write, receive=receive, finish=over.wait, cancel=over.set
        )
        await receive_image(images, exchange, agent_pb2.StartReceiveImage(), LoopClock())

    run(story())
    answers = [word for word in stream.written if not word.received_bytes]
    wished = [types_pb2.ImageWord(wish=types_pb2.ImageWish())] * (wishes_after < loads_after)
    assert answers == [*wished, types_pb2.ImageWord(loaded=True)]


def test_a_report_to_a_lost_server_does_not_delay_the_end_of_the_session() -> None:
    async def story() -> float:
        loop, cancelled, never = asyncio.get_running_loop(), asyncio.Event(), asyncio.Event()
        began = loop.time()
        loop.call_later(60, cancelled.set)  # gRPC gives up
        coming = SimpleNamespace(over=never, received=1, leave=never.clear)
        images: Any = SimpleNamespace(receive=lambda _: coming)
        exchange: Any = SimpleNamespace(
            send=lambda _: cancelled.wait(), receive=never.wait, cancel=cancelled.set
        )
        work = receive_image(images, exchange, agent_pb2.StartReceiveImage(), LoopClock())
        await run_until_first_ends(work, asyncio.sleep(1))
        return loop.time() - began

    assert round(run(story())) == 1
