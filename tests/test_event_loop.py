"""A busy server takes many events of gRPC in one turn of its loop."""

import asyncio
import socket
from itertools import count

import grpc

from controlplane.event_loop import ServerLoop

STREAMS, MESSAGES = 200, 20


async def echo(requests, _context):
    async for request in requests:
        yield request


async def talk(channel):
    call, answers = channel.stream_stream("/test/Echo")(), []
    for number in range(MESSAGES):
        await call.write(b"%d" % number)
        answers.append(int(await call.read()))
    await call.done_writing()
    await call.code()
    return answers


async def answers_and_turns():
    loop, turns = asyncio.get_running_loop(), count()
    one_turn = loop._run_once
    loop._run_once = lambda: (next(turns), one_turn())
    methods = {"Echo": grpc.stream_stream_rpc_method_handler(echo)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("test", methods)])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    await server.start()
    try:
        async with grpc.aio.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
            return await asyncio.gather(*(talk(channel) for _ in range(STREAMS))), next(turns)
    finally:
        await server.stop(None)


def test_the_events_of_many_streams_share_a_turn():
    """If this fails with a new gRPC, the loop may no longer recognize its reader."""
    with asyncio.Runner(loop_factory=ServerLoop) as runner:
        answers, turns = runner.run(answers_and_turns())
    assert answers == [list(range(MESSAGES))] * STREAMS
    events = 4 * STREAMS * MESSAGES
    assert turns < events / 2


def test_other_readers_are_called_once_for_their_data():
    loop, read = ServerLoop(), []
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.send(b"abc")
        loop.add_reader(ours, lambda size: (read.append(ours.recv(size)), loop.stop()), 1)
        loop.run_forever()
        loop.close()
    assert read == [b"a"]
