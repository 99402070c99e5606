"""One image on its way through the server, in virtual time."""

import asyncio
from collections.abc import Sequence
from typing import cast

from controlplane.dispatcher.image_transfers import SourceFailed, transfer
from controlplane.dispatcher.relays import Relays, SinkRelay, SourceRelay
from orb.ids import NodeName
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2
from tests.virtual_time import run

N1, N2 = NodeName("n1"), NodeName("n2")
HEAD = types_pb2.ImagePart(head=types_pb2.ImageHead())
CHUNK = types_pb2.ImagePart(chunk=types_pb2.ImageChunk(data=b"layer"))
END = types_pb2.ImagePart(end=types_pb2.ImageEnd())
WATCHED_S = 3 * 3_600


Parts = Sequence[tuple[float, types_pb2.ImagePart]]
"""What a sender sends, each part after that many seconds."""


async def send(out: SourceRelay, parts: Parts) -> None:
    for wait_s, part in parts:
        await asyncio.sleep(wait_s)
        await out.incoming.put(part)


async def receive(into: SinkRelay, writing_s: float) -> None:
    async for part in into.outgoing.read():
        await asyncio.sleep(writing_s)
        if part.HasField("end"):
            await into.incoming.put(types_pb2.ImageWord(loaded=True))


async def report(into: SinkRelay) -> None:
    while True:
        await into.incoming.put(types_pb2.ImageWord(received_bytes=0))
        await asyncio.sleep(10)


async def watched(relays: Relays) -> str:
    try:
        async with asyncio.timeout(WATCHED_S):
            await transfer(relays, (N1, N2), pb.StartReceiveImage(pin="p"), lambda _: None)
    except SourceFailed as error:
        return f"the sender failed: {error}"
    except TimeoutError:
        return "it never ends"
    return "loaded"


def outcome(parts: Parts, writing_s: float = 0) -> str:
    """How a transfer ends whose receiver needs *writing_s* for each part."""

    async def main() -> str:
        agents: list[asyncio.Task[None]] = []

        def tell(node: NodeName, message: pb.ServerMessage) -> None:
            if message.HasField("start_send_image"):
                out = cast("SourceRelay", relays.claim(message.start_send_image.stream, node))
                agents.append(group.create_task(send(out, parts)))
            elif message.HasField("start_receive_image"):
                into = cast("SinkRelay", relays.claim(message.start_receive_image.stream, node))
                agents.extend(map(group.create_task, (receive(into, writing_s), report(into))))

        relays = Relays(tell)
        async with asyncio.TaskGroup() as group:
            found = await watched(relays)
            for agent in agents:
                agent.cancel()
        return found

    return run(main())


def test_a_sender_whose_engine_hangs_has_failed_so_that_another_one_is_asked() -> None:
    assert outcome([(0, HEAD), (0, CHUNK)]) == "the sender failed: it has sent nothing for 120 s"
    assert outcome([(0, HEAD)]) == "the sender failed: it has sent nothing for 7200 s"


def test_an_engine_may_take_long_to_write_the_archive() -> None:
    assert outcome([(0, HEAD), (3_600, CHUNK), (60, CHUNK), (0, END)]) == "loaded"


def test_a_slow_receiver_is_no_fault_of_the_sender() -> None:
    assert outcome([(0, HEAD), *[(0, CHUNK)] * 12, (0, END)], writing_s=300) == "loaded"
