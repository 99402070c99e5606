"""What images mean is asked of all nodes that may know, in clusters of hundreds too."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from controlplane.api.images import find_images, push_image
from controlplane.dispatcher.image_questions import Questions
from controlplane.state.tables import State
from orb.errors import Conflict, Unavailable
from orb.ids import NodeName
from orb.lifecycle import Availability, NodeStatus
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from tests.factories import a_node, a_state_with
from tests.slow_stream import SlowStream
from tests.virtual_time import run

PIN = f"sha256:{'a' * 64}"


class Agents:
    """Agents that answer after a moment; one has every image, by default the first."""

    def __init__(self, state: State, holder: str = "") -> None:
        self.asked: list[NodeName] = []
        self.questions = Questions(self.tell)
        self.away: set[str] = set()
        self._state = state
        self._holder = holder or min(state.nodes)

    def nodes(self) -> list[NodeName]:
        return sorted(self._state.nodes.keys() - self.away)

    def tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
        self.asked.append(node)
        found = agent_pb2.ImageFound(question=message.ask_image.question)
        if node == self._holder and not message.ask_image.pin:
            found.pin = PIN
        loop = asyncio.get_running_loop()
        loop.call_later(0.1, self.questions.answered, node, found)

    async def look(self, *, stale: bool) -> Any:
        del stale
        return SimpleNamespace(state=self._state)

    @property
    def parts(self) -> Any:
        return SimpleNamespace(dispatcher=SimpleNamespace(images=self))


def test_an_app_of_many_images_finds_all_of_them_in_a_large_cluster() -> None:
    async def story() -> pb.FindImagesReply:
        agents = Agents(a_state_with(*(a_node(f"n{number}") for number in range(200))))
        questions = [pb.ImageQuestion(image=f"app{number}") for number in range(40)]
        request = pb.FindImagesRequest(questions=questions)
        return await find_images(agents.parts, cast("Any", agents), request)

    assert [answer.pin for answer in run(story()).answers] == [PIN] * 40


@pytest.mark.parametrize(("away_s", "pin"), [(2, PIN), (3_600, "")])
def test_a_search_waits_a_while_for_an_agent_that_connects_again(away_s: int, pin: str) -> None:
    async def story() -> pb.FindImagesReply:
        nodes = (
            replace(one, facts=replace(one.facts, runtime="docker"))
            for one in (a_node("n1"), a_node("n2"))
        )
        agents, loop = Agents(a_state_with(*nodes), holder="n2"), asyncio.get_running_loop()
        agents.away = {"n2"}
        loop.call_later(away_s, agents.away.clear)
        request = pb.FindImagesRequest(questions=[pb.ImageQuestion(image="a", pull_policy="never")])
        return await find_images(agents.parts, cast("Any", agents), request)

    assert [answer.pin for answer in run(story()).answers] == [pin]


def test_an_image_that_only_the_last_of_many_nodes_has_is_found() -> None:
    async def story() -> pb.FindImagesReply:
        state = a_state_with(*(a_node(f"n{number}") for number in range(1_000, 1_300)))
        agents = Agents(state, holder="n1299")
        question = pb.ImageQuestion(image="app", pull_policy="never")
        request = pb.FindImagesRequest(questions=[question])
        return await find_images(agents.parts, cast("Any", agents), request)

    assert [answer.pin for answer in run(story()).answers] == [PIN]


@pytest.mark.parametrize(
    ("status", "remedy"),
    [
        (NodeStatus.READY, "`orbctl uncordon z1` lets it receive images"),
        (
            NodeStatus.SUSPECT,
            "`orbctl get nodes` shows them; repeat the command when one is ready",
        ),
    ],
)
def test_an_image_for_the_few_nodes_of_another_platform_is_offered_to_those(
    status: NodeStatus, remedy: str
) -> None:
    few = replace(a_node("z1"), availability=Availability.CORDONED, status=status)
    few = replace(few, facts=replace(few.facts, arch="arm64"))
    agents = Agents(a_state_with(*(a_node(f"a{number}") for number in range(250)), few))

    async def said() -> AsyncIterator[pb.PushImageInput]:
        start = pb.PushImageStart(image="app", pin=PIN, platform="linux/arm64")
        yield pb.PushImageInput(start=start)

    async def story() -> None:
        with pytest.raises(
            Conflict, match="no node for linux/arm64 is connected and has room"
        ) as refusal:
            await push_image(agents.parts, cast("Any", agents), said(), cast("Any", SlowStream()))
        assert refusal.value.remedy == remedy

    run(story())
    assert agents.asked == ["z1"]


def test_nobody_is_told_to_wait_for_a_platform_that_no_node_has() -> None:
    agents = Agents(a_state_with(a_node("n1")))

    async def said() -> AsyncIterator[pb.PushImageInput]:
        start = pb.PushImageStart(image="app", pin=PIN, platform="linux/arm64")
        yield pb.PushImageInput(start=start)

    with pytest.raises(Conflict) as refusal:
        run(push_image(agents.parts, cast("Any", agents), said(), cast("Any", SlowStream())))
    assert refusal.value.remedy == (
        "give the service the `platform` of your nodes, and build the image again"
    )


class Slow(Agents):
    """Agents that need *seconds* to look at their engines, and reach no registry."""

    def __init__(self, seconds: float) -> None:
        super().__init__(a_state_with(a_node("n1")))
        self._seconds = seconds

    def tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
        asked = message.ask_image
        found = agent_pb2.ImageFound(question=asked.question)
        found.pin, found.why = ("", "no route") if asked.registry else (PIN, "")
        seconds = 0 if asked.registry else self._seconds
        asyncio.get_running_loop().call_later(seconds, self.questions.answered, node, found)


SILENT = "no node that answers has it under that name (the engine of n1 does not answer)"


@pytest.mark.parametrize(
    ("policy", "seconds", "answer"),
    [
        ("never", 13, pb.ImageAnswer(pin=PIN)),
        ("missing", 13, pb.ImageAnswer(pin=PIN)),
        ("never", 60, pb.ImageAnswer(why=SILENT)),
        ("missing", 60, pb.ImageAnswer(why=f"{SILENT}; docker.io said to n1: no route")),
    ],
)
def test_a_slow_node_gets_more_time_before_an_image_counts_as_missing(
    policy: str, seconds: float, answer: pb.ImageAnswer
) -> None:
    agents = Slow(seconds)
    request = pb.FindImagesRequest(questions=[pb.ImageQuestion(image="app", pull_policy=policy)])

    assert list(run(find_images(agents.parts, cast("Any", agents), request)).answers) == [answer]


def test_a_push_to_a_busy_engine_may_be_repeated() -> None:
    agents = Slow(6)

    async def said() -> AsyncIterator[pb.PushImageInput]:
        yield pb.PushImageInput(start=pb.PushImageStart(image="app", pin=PIN))

    with pytest.raises(Unavailable) as refusal:
        run(push_image(agents.parts, cast("Any", agents), said(), cast("Any", SlowStream())))
    assert refusal.value.message == "the engine of n1 does not answer in time"


@pytest.mark.parametrize("loaded_on", ["", "n1", "n2"])
def test_an_image_counts_as_received_unless_a_person_put_it_on_some_node(loaded_on: str) -> None:
    class Holders(Agents):
        def tell(self, node: NodeName, message: agent_pb2.ServerMessage) -> None:
            found = agent_pb2.ImageFound(question=message.ask_image.question)
            if node != "n3":
                found.pin, found.received = PIN, node != loaded_on
            self.questions.answered(node, found)

    async def story() -> pb.FindImagesReply:
        agents = Holders(a_state_with(a_node("n1"), a_node("n2"), a_node("n3")))
        request = pb.FindImagesRequest(questions=[pb.ImageQuestion(image="app")])
        return await find_images(agents.parts, cast("Any", agents), request)

    assert list(run(story()).answers) == [pb.ImageAnswer(pin=PIN, received=not loaded_on)]


def test_an_engine_that_does_not_answer_is_named_when_an_image_is_not_found() -> None:
    async def story() -> pb.FindImagesReply:
        node = a_node("n1")
        node = replace(node, facts=replace(node.facts, trouble="it does not answer"))
        agents = Agents(a_state_with(node, a_node("n2")), holder="nobody")
        question = pb.ImageQuestion(image="app", pull_policy="never")
        request = pb.FindImagesRequest(questions=[question])
        return await find_images(agents.parts, cast("Any", agents), request)

    assert list(run(story()).answers) == [pb.ImageAnswer(why=SILENT)]


@pytest.mark.parametrize(
    ("others", "asked"), [(0, []), (1, ["web0"]), (2, ["web0", "web1"]), (9, ["web4", "web8"])]
)
def test_nodes_from_all_over_the_list_ask_a_registry(others, asked) -> None:
    """Neighbours by name often share a firewall."""
    names = ("db0", "db1", "db2", *(f"web{number}" for number in range(others)))
    agents, found = Agents(a_state_with(*map(a_node, names)), holder="none"), []
    tell = agents.tell

    def note(node, message):
        found.extend([node] * message.ask_image.registry)
        tell(node, message)

    agents.questions = Questions(note)
    request = pb.FindImagesRequest(questions=[pb.ImageQuestion(image="registry.example/app:1")])
    (answer,) = run(find_images(agents.parts, agents, request)).answers
    assert (found, "said to db2:" in answer.why) == (["db0", "db1", "db2", *asked], True)


@pytest.mark.parametrize("holder", ["web4", "web8"])
def test_an_image_is_found_if_only_a_further_node_reaches_the_registry(holder) -> None:
    class Firewalled(Agents):
        def tell(self, node, message):
            found = agent_pb2.ImageFound(question=message.ask_image.question)
            if node == holder and message.ask_image.registry:
                found.pin = PIN
            self.questions.answered(node, found)

    names = ("db0", "db1", "db2", *(f"web{number}" for number in range(9)))
    agents = Firewalled(a_state_with(*map(a_node, names)))
    request = pb.FindImagesRequest(questions=[pb.ImageQuestion(image="registry.example/app:1")])

    assert [one.pin for one in run(find_images(agents.parts, agents, request)).answers] == [PIN]
