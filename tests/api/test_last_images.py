"""A drain fails for the image of an idle service only if that may really leave with the node."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from controlplane.api.images import COPIES_WITHIN_S, find_copies
from controlplane.api.nodes import obstacles
from controlplane.state.tables import Node
from orb.autoscale import Autoscale
from orb.ids import NodeName
from orb.lifecycle import Availability
from orb.spec import Port
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from tests.api.looks import a_look
from tests.api.test_service import apply_request
from tests.dispatcher.test_many_images import PIN, Bench
from tests.factories import (
    a_node,
    a_service,
    a_service_spec,
    a_state_with,
    a_task_spec,
    an_app_spec,
)
from tests.serving import Agent, Serving, serve
from tests.virtual_time import run

TASK = a_task_spec(ports=(Port(target=80),))
IDLE = replace(
    a_service_spec(replicas=0),
    task=replace(TASK, container=replace(TASK.container, image_digest=PIN)),
    autoscale=Autoscale(least=0, most=1),
)


def drained(name: str, runtime: str) -> Node:
    node = a_node(name, availability=Availability.DRAINING)
    return replace(node, facts=replace(node.facts, runtime=runtime))


@pytest.mark.parametrize(
    ("having", "count"), [({"n1", "n2"}, 0), ({"n2"}, 0), ({"n1"}, 1)], ids=["both", "n2", "n1"]
)
def test_a_drain_asks_the_nodes_for_copies_that_the_leader_has_not_seen(
    tmp_path: Path, having: set[str], count: int
) -> None:
    async def answer(agent: Agent) -> None:
        asked = (await agent.hear("ask_image")).ask_image
        pin = asked.pin if agent.name in having else ""
        found = agent_pb2.ImageFound(question=asked.question, pin=pin)
        await agent.call.write(agent_pb2.AgentMessage(image_found=found))

    async def story(served: Serving) -> int:
        control = served.control()
        agents = [Agent(served, name, runtime="docker") for name in ("n1", "n2")]
        for agent in agents:
            await agent.connect()
        await control.Apply(apply_request(an_app_spec(IDLE)), timeout=10)
        drain = pb.SetAvailabilityRequest(node="n1", availability="AVAILABILITY_DRAINING")
        await asyncio.gather(control.SetAvailability(drain, timeout=10), *map(answer, agents))
        found = await control.Get(pb.GetRequest(kind=pb.KIND_NODES), timeout=10)
        return len(found.nodes[0].obstacles)

    assert serve(tmp_path, story) == count


def test_an_engine_that_hangs_neither_holds_up_the_drain_nor_hides_other_copies() -> None:
    class Hanging(Bench):
        def tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
            if node != "n1":
                super().tell(node, message)

    async def story() -> tuple[float, list[NodeName]]:
        other = replace(drained("n2", "docker"), availability=Availability.ACTIVE)
        state = a_state_with(a_service(spec=IDLE), drained("n1", "docker"), other)
        images, loop = Hanging(state, having={"n1", "n2"}), asyncio.get_running_loop()
        began = loop.time()
        await find_copies(images, a_look(state), NodeName("n1"))
        return loop.time() - began, list(images.known[PIN])

    assert run(story()) == (pytest.approx(COPIES_WITHIN_S), ["n2"])


def test_a_node_that_runs_processes_takes_no_image_with_it() -> None:
    node = drained("n1", "process")
    assert list(obstacles(a_look(a_state_with(a_service(spec=IDLE), node)), node)) == []
