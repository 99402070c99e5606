"""gRPC closes a connection only when nothing refers to its channel any more."""

import asyncio
import gc
import weakref
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from agent.link import Link, dial_with
from agent.session import Session
from orb.concurrency import run_until_first_ends
from orb.v1 import agent_pb2 as pb
from tests.agent.test_link import Context, Servicer, with_server
from tests.agent.test_session import Bench, difference, whole


@contextmanager
def no_garbage_collection() -> Iterator[None]:
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


async def end_session(end: str, requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
    if end != "refused":
        await context.write(whole())
        while not (await anext(requests)).HasField("heartbeat"):
            pass
    if end == "gap":
        await context.write(difference(9))
        await asyncio.Event().wait()
    if end != "closed":
        await context.abort(grpc.StatusCode.UNAVAILABLE, "no")


@pytest.mark.parametrize("end", ["refused", "aborted", "closed", "gap"])
def test_an_ended_session_leaves_no_channel_to_the_garbage_collector(
    tmp_path: Path, end: str
) -> None:
    channels: list[weakref.ref[object]] = []
    is_back = asyncio.Event()

    async def serve(requests: AsyncIterator[pb.AgentMessage], context: Context) -> None:
        if len(channels) == 1:
            await end_session(end, requests, context)
        else:
            is_back.set()
            await asyncio.Event().wait()

    async def story(address: str, certificates: Path, _servicer: Servicer) -> None:
        def dial(to: str) -> Link:
            link = dial_with(certificates)(to)
            channels.append(weakref.ref(vars(link)["_channel"]))
            return link

        async def check() -> None:
            await is_back.wait()
            assert [channel() is not None for channel in channels] == [False, True]

        session = Session(replace(Bench(address).session._parts, dial=dial))
        await run_until_first_ends(session.run(), check())

    with no_garbage_collection():
        with_server(tmp_path, serve, story)
