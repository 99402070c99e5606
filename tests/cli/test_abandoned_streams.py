"""A stream that its reader leaves must end: each one occupies the leader, or a node."""

import asyncio
import gc

import grpc
import pytest

from cli.channels import Channels
from cli.contexts import Context
from orb.v1 import control_pb2 as pb


@pytest.fixture
def no_collection():
    """The collector would cancel a forgotten call, at some later time."""
    gc.disable()
    yield
    gc.enable()


def open_calls():
    calls = (one for one in gc.get_objects() if grpc.aio.UnaryStreamCall in type(one).__mro__)
    return {one for one in calls if not one.done()}


@pytest.mark.usefixtures("patience", "no_collection")
@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_stream_ends_when_its_reader_leaves(server, certificates, is_cancelled):
    folder = certificates["user"].ca.parent
    channels = Channels(Context(name="c", servers=(server.address,), certificates=folder))
    before = open_calls()
    replies = channels.stream("Watch", pb.GetRequest(kind="KIND_NODES"), pb.GetReply)
    await anext(replies)
    (call,) = open_calls() - before
    if is_cancelled:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await anext(replies)
    await replies.aclose()
    has_ended = call.cancelled()
    await channels.close()
    assert has_ended
