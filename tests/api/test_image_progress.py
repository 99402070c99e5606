"""The result of a push arrives also if a report of its progress is still being written."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any, cast

import pytest

from controlplane.api.images import push_image
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from tests.api.test_images import PIN, Agents
from tests.factories import a_node, a_state_with
from tests.slow_stream import SlowStream
from tests.virtual_time import run


@pytest.mark.parametrize(("fails", "holders"), [(False, ["n1", "n2"]), (True, ["n1"])])
def test_the_copy_to_the_second_node_ends_during_a_report(
    holders: list[str], *, fails: bool
) -> None:
    class Copying(Agents):
        def tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
            found = agent_pb2.ImageFound(question=message.ask_image.question)
            found.pin = PIN if node == "n1" else ""
            self.questions.answered(node, found)

        def hold(self, pin: str, node: NodeName, identity: str) -> None:
            assert (pin, node, identity) == (PIN, "n1", "")

        async def bring(self, *given: Any) -> None:
            cast("Callable[[int], None]", given[-1])(5)
            await asyncio.sleep(0.5)
            if fails:
                raise Unavailable("n2 is gone")

    async def said() -> AsyncIterator[pb.PushImageInput]:
        yield pb.PushImageInput(start=pb.PushImageStart(image="app", pin=PIN))

    async def story() -> None:
        agents = Copying(a_state_with(a_node("n1"), a_node("n2")))
        await push_image(agents.parts, cast("Any", agents), said(), cast("Any", stream))

    stream = SlowStream()
    run(story())
    progress = pb.ImageProgress(node="n2", received_bytes=5, **{"from": "n1"})
    assert stream.written == [
        pb.PushImageOutput(progress=progress),
        pb.PushImageOutput(done=pb.ImageHolders(nodes=holders)),
    ]
