"""An agent tries the ports of tasks on silent nodes."""

import asyncio
import socket

from agent.witness import Witness, accepts
from orb.concurrency import run_until_set
from orb.v1 import agent_pb2 as pb


async def test_only_a_port_with_a_listener_accepts():
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        before = await accepts(*server.getsockname())
        server.listen()
        assert (before, await accepts(*server.getsockname())) == (False, True)


async def test_an_invalid_endpoint_accepts_nothing():
    assert [await accepts("no address", 1), await accepts("127.0.0.1", 70_000)] == [False, False]


async def test_an_endpoint_that_hangs_does_not_delay_the_answer_for_others():
    tried = asyncio.Event()

    async def probe(_, port):
        if port == 1:
            await asyncio.Event().wait()
        tried.set()
        return port == 2

    witness = Witness(probe)
    witness.take(pb.TryTasks(endpoints=[pb.TaskEndpoint(task=at, port=at) for at in (1, 2, 3)]))
    await run_until_set(tried, witness.run())
    reached = pb.ReachedTasks(tasks=[2], endpoints=[pb.TaskEndpoint(task=2, port=2)])
    assert [witness.news(), witness.news()] == [reached, None]
