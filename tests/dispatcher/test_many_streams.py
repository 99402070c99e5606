"""The streams that a server relays at the same time."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack

from controlplane.dispatcher.relays import Relays
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.v1 import agent_pb2 as pb

NODE = NodeName("n1")


async def test_logs_leave_room_for_commands_and_both_for_images() -> None:
    def tell(node: NodeName, message: pb.ServerMessage) -> None:
        if not message.HasField("stop_stream"):
            relays.claim(message.ListFields()[0][1].stream, node)

    async def fill(stream: Callable[[], AbstractAsyncContextManager[object]], most: int) -> int:
        for count in range(most):
            try:
                await kept.enter_async_context(stream())
            except Unavailable:
                return count
        return most

    relays = Relays(tell)
    async with AsyncExitStack() as kept:
        opened = [
            await fill(lambda: relays.logs(NODE, pb.StartLogs()), 2_000),
            await fill(lambda: relays.execution(NODE, pb.StartExec()), 2_000),
            await fill(lambda: relays.source(NODE, pb.StartSendImage()), 100),
            await fill(lambda: relays.sink(NODE, pb.StartReceiveImage()), 2_000),
        ]

    assert opened == [1_000, 200, 100, 100]
