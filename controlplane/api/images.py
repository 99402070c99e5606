"""Resolves image names, and distributes images that no registry has."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from typing import Final

from controlplane.api.look import Look
from controlplane.api.reading import Parts, Reading
from controlplane.api.sleepers import with_last_image
from controlplane.dispatcher import logins
from controlplane.dispatcher.image_questions import REGISTRY_WITHIN_S, Answer
from controlplane.dispatcher.image_transfers import SourceFailed, is_loaded, words_of
from controlplane.dispatcher.images import Images
from controlplane.dispatcher.relays import SinkRelay
from controlplane.dispatcher.second_copies import receivers
from controlplane.edge import Context
from controlplane.state.tables import State
from orb.concurrency import one_at_a_time, run_until_first_ends
from orb.errors import Conflict, InvalidInput, Unavailable
from orb.ids import NodeName
from orb.images import host_of, is_identity
from orb.lifecycle import Availability, NodeStatus
from orb.spec import DEFAULT_ENVIRONMENT
from orb.v1 import agent_pb2, types_pb2
from orb.v1 import control_pb2 as pb

QUESTIONS_MAX: Final = 500
"""Images in one request; more are refused."""
QUESTIONS_AT_ONCE: Final = 20
"""Images of one request that nodes look up at the same time; the others wait."""
ASKED_FIRST: Final = 200
"""Nodes that are asked first whether they have an image, or may receive it; usually one of them has
it."""
REGISTRY_TRIES_MAX: Final = 3
"""Nodes that ask a registry, one after the other, until one gets an answer. Two from further down
the list are asked last."""
SEEDS: Final = 2
"""Nodes that receive an image before a release needs it; other nodes copy it from them."""
COPIES_WITHIN_S: Final = 1.0
"""How long a drain waits for nodes to report their images, in seconds; later answers are lost."""
AGENTS_WITHIN_S: Final = 10.0
"""How long a search waits for agents to connect, in seconds; it then asks the others."""
LOOK_EVERY_S: Final = 0.2
START_WITHIN_S: Final = 10.0
HEARD_WITHIN_S: Final = 0.5
"""The time for a caller to read why its push has failed, in seconds; then the call ends."""
NAME_CHARACTERS_MAX: Final = 512
LAYERS_MAX: Final = 1_000


async def find_images(
    parts: Parts, reading: Reading, request: pb.FindImagesRequest
) -> pb.FindImagesReply:
    """Resolve each image name. Raises Unavailable if no node can answer."""
    if len(request.questions) > QUESTIONS_MAX:
        raise InvalidInput(f"more than {QUESTIONS_MAX} images at once")
    look = await reading.look(stale=False)
    images = parts.dispatcher.images
    await _await_agents(images, look.state)
    nodes = _nodes(images)
    environment = request.environment or DEFAULT_ENVIRONMENT
    finder = _Finder(images, nodes, look.state, environment)
    answers = await asyncio.gather(*map(finder.answer, request.questions))
    return pb.FindImagesReply(answers=answers)


async def _await_agents(images: Images, state: State) -> None:
    """Wait for the nodes that count as ready but are not connected, as after an election. Otherwise
    an older build on the first node would be taken for the only image of its name."""

    def is_one_missing() -> bool:
        there = {*images.nodes()}
        ready = (one for one in state.nodes.values() if one.status is NodeStatus.READY)
        return any(one.facts.runtime == "docker" and one.name not in there for one in ready)

    for _ in range(round(AGENTS_WITHIN_S / LOOK_EVERY_S)):
        if not is_one_missing():
            return
        await asyncio.sleep(LOOK_EVERY_S)


async def find_copies(images: Images, look: Look, name: NodeName) -> None:
    """Ask nodes for the images that seem to leave with a draining node. The leader knows only the
    copies that it has seen, so the drain would fail although other nodes have them."""
    node, services = look.state.nodes.get(name), look.state.services
    if node is None or node.availability is not Availability.DRAINING:
        return
    pins = {services[key].spec.task.container.image_digest for key in with_last_image(look, node)}

    async def ask(other: NodeName) -> None:
        with suppress(Unavailable, TimeoutError):
            async with asyncio.timeout(COPIES_WITHIN_S):
                for pin in sorted(pins):
                    found = await images.questions.ask(other, agent_pb2.AskImage(pin=pin))
                    if found.pin == pin:
                        images.hold(pin, other, found.identity)

    await asyncio.gather(*map(ask, images.nodes()[:ASKED_FIRST] if pins else ()))


class _Finder:
    """Asks nodes to resolve image names."""

    def __init__(
        self, images: Images, nodes: Sequence[NodeName], state: State, environment: str
    ) -> None:
        self._images = images
        troubled = {name for name, node in state.nodes.items() if node.facts.trouble}
        self._without_engine = [name for name in nodes if name in troubled]
        self._nodes = sorted(nodes, key=self._without_engine.__contains__)
        self._state = state
        self._environment = environment
        self._turn = asyncio.Semaphore(QUESTIONS_AT_ONCE)

    async def answer(self, question: pb.ImageQuestion) -> pb.ImageAnswer:
        """Resolve the name as soon as a slot is free."""
        async with self._turn:
            return await self._answer(question)

    async def _answer(self, question: pb.ImageQuestion) -> pb.ImageAnswer:
        """Ask the nodes' engines, then the registry; with `always` only the registry.

        Engines hold copies, which may be older than the image in the registry. If the name stays
        unknown, slow nodes get more time: the containerd image store does not show where an image
        is from, so its agent asks the registry, which a firewall may keep from answering.
        """
        ask = agent_pb2.AskImage(image=question.image, platform=question.platform)
        copy, of_registry, slow = pb.ImageAnswer(), pb.ImageAnswer(), list[NodeName]()
        if question.pull_policy != "always":
            answers = await self._on_nodes(ask)
            copy = self._agreed(answers, self._without_engine)
            if is_identity(copy.pin):
                return copy
            if not any(answer.found.pin for answer in answers):
                slow = _silent(self._nodes, answers, self._without_engine)
        if question.pull_policy != "never":
            of_registry = await self._in_registry(question)
            if of_registry.pin:
                return of_registry
        if slow:
            answers = await self._images.questions.ask_all(slow, ask, within_s=REGISTRY_WITHIN_S)
            copy = self._agreed(answers, [*self._without_engine, *_silent(slow, answers)])
        why = "; ".join(each.why for each in (copy, of_registry) if each.why)
        copy.why = "" if is_identity(copy.pin) else why
        return copy

    async def _on_nodes(self, ask: agent_pb2.AskImage) -> list[Answer]:
        answers = await self._images.questions.ask_all(self._nodes[:ASKED_FIRST], ask)
        if not any(answer.found.pin for answer in answers):
            answers += await self._images.questions.ask_all(self._nodes[ASKED_FIRST:], ask)
        return answers

    @staticmethod
    def _agreed(answers: Sequence[Answer], silent: Sequence[NodeName]) -> pb.ImageAnswer:
        """The image that the nodes have under the name, or why there is none."""
        pins: dict[str, list[str]] = {}
        for answer in answers:
            if answer.found.pin:
                pins.setdefault(answer.found.pin, []).append(answer.node)
        if not pins and silent:
            why = f"the engine of {silent[0]} does not answer"
            return pb.ImageAnswer(why=f"no node that answers has it under that name ({why})")
        if not pins:
            return pb.ImageAnswer(why="no node has it under that name")
        if len(pins) > 1:
            names = " and ".join(nodes[0] for nodes in pins.values())
            return pb.ImageAnswer(why=f"{names} have different images of that name")
        (pin,) = pins
        if not is_identity(pin):
            return pb.ImageAnswer(pin=pin)
        copies = [each.found for each in answers if each.found.pin]
        received = all(copy.received for copy in copies)
        return pb.ImageAnswer(pin=pin, platform=copies[0].platform, received=received)

    async def _in_registry(self, question: pb.ImageQuestion) -> pb.ImageAnswer:
        host = host_of(question.image)
        ask = agent_pb2.AskImage(
            image=question.image,
            platform=question.platform,
            registry=True,
            login=logins.stored(self._state, self._environment, host),
        )
        answer = pb.ImageAnswer(why=f"{host} did not get the request")
        for node in self._nodes[:REGISTRY_TRIES_MAX]:
            if (answer := await self._asked(node, ask, host)).pin:
                return answer
        # Neighbours by name, such as all database nodes, often share a firewall.
        rest = self._nodes[REGISTRY_TRIES_MAX : len(self._nodes) - len(self._without_engine)]
        further = dict.fromkeys((rest[(len(rest) - 1) // 2], rest[-1]) if rest else ())
        others = await asyncio.gather(*(self._asked(node, ask, host) for node in further))
        return next((one for one in others if one.pin), answer)

    async def _asked(self, node: NodeName, ask: agent_pb2.AskImage, host: str) -> pb.ImageAnswer:
        try:
            found = await self._images.questions.ask(node, ask)
        except Unavailable as error:
            return pb.ImageAnswer(why=f"no answer from {host}: {error.message}")
        why = "" if found.pin else f"{host} said to {node}: {found.why}"
        return pb.ImageAnswer(pin=found.pin, why=why)


async def push_image(
    parts: Parts, reading: Reading, requests: AsyncIterator[pb.PushImageInput], context: Context
) -> None:
    """Send the image that the first message names to SEEDS nodes. Raises OrbError."""
    start = await _start(requests)
    look = await reading.look(stale=False)
    images = parts.dispatcher.images
    push = _Push(images, look.state, start, context)
    await push.run(parts, requests)


class _Push:
    """The transfer of one image to its seed nodes."""

    def __init__(
        self, images: Images, state: State, start: pb.PushImageStart, context: Context
    ) -> None:
        self._images = images
        self._state = state
        self._start = start
        self._write = one_at_a_time(context.write)

    async def run(self, parts: Parts, requests: AsyncIterator[pb.PushImageInput]) -> None:
        """Send the image from the caller to the first seed, and from there to the others."""
        asked = _nodes(self._images, self._suits)[:ASKED_FIRST]
        answers = await self._ask(asked)
        holders = [node for node, found in answers.items() if found.pin]
        others = _best_first(self._state, answers)
        if not holders:
            if not others:
                raise self._no_receiver([node for node in asked if node not in answers])
            await self._from_person(parts, others[0], requests)
            holders.append(others.pop(0))
        for node in receivers(self._state, holders[0], others):
            if len(holders) < SEEDS and await self._from_node(holders[0], node):
                holders.append(node)
        done = pb.ImageHolders(nodes=holders)
        await self._write(pb.PushImageOutput(done=done))

    async def _ask(self, nodes: Sequence[NodeName]) -> dict[NodeName, agent_pb2.ImageFound]:
        """Ask the nodes for the image, and remember those that have it."""
        ask = agent_pb2.AskImage(pin=self._start.pin, image=self._start.image)
        answers = await self._images.questions.ask_all(nodes, ask)
        for answer in answers:
            if answer.found.pin:
                self._images.hold(self._start.pin, answer.node, answer.found.identity)
        return {answer.node: answer.found for answer in answers}

    def _no_receiver(self, silent: Sequence[NodeName]) -> Conflict | Unavailable:
        """The error if no node can receive the image; names a suitable node that is cordoned. If
        one is *silent*, the caller tries again: its engine may only be busy."""
        for name in silent:
            if (one := self._state.nodes.get(name)) and one.availability is Availability.ACTIVE:
                return Unavailable(f"the engine of {name} does not answer in time")
        closed = [
            node.name
            for node in self._state.nodes.values()
            if node.status is NodeStatus.READY
            and node.availability is not Availability.ACTIVE
            and self._suits(node.name)
        ]
        remedy = "`orbctl get nodes` shows them; repeat the command when one is ready"
        if closed:
            remedy = f"`orbctl uncordon {min(closed)}` lets it receive images"
        elif self._state.nodes and not any(map(self._suits, self._state.nodes)):
            remedy = "give the service the `platform` of your nodes, and build the image again"
        platform = self._start.platform or "images"
        return Conflict(f"no node for {platform} is connected and has room", remedy=remedy)

    def _suits(self, node: NodeName) -> bool:
        facts = self._state.nodes[node].facts
        return self._start.platform in {"", f"{facts.os}/{facts.arch}"}

    async def _from_person(
        self, parts: Parts, node: NodeName, requests: AsyncIterator[pb.PushImageInput]
    ) -> None:
        start = agent_pb2.StartReceiveImage(pin=self._start.pin, image=self._start.image)
        setattr(start, "from", "orbctl")
        about = types_pb2.ImageAbout(layers=self._start.layers)
        async with parts.dispatcher.relays.sink(node, start) as into:
            await into.outgoing.put(types_pb2.ImagePart(about=about))
            try:
                await run_until_first_ends(_hand_on(requests, into), self._follow(into))
            except Unavailable as error:
                await self._write(pb.PushImageOutput(failure=error.message))
                await asyncio.sleep(HEARD_WITHIN_S)
                raise
        self._images.hold(self._start.pin, node)
        # An engine with another image store has given it another ID, and sends it only by that.
        await self._ask([node])

    async def _follow(self, into: SinkRelay) -> None:
        """Report the start offset and the progress to the caller until the image is there."""
        received: list[int] = []
        async for word in words_of(into):
            if word.HasField("wish"):
                await self._write(pb.PushImageOutput(wish=word.wish))
            if is_loaded(word, received.append):
                return
            if received:
                await self._tell(into.node, "orbctl", received.pop())

    async def _from_node(self, source: NodeName, node: NodeName) -> bool:
        """Copy the image to a further seed. A failure here does not fail the push."""
        received: asyncio.Queue[int] = asyncio.Queue()

        async def tell() -> None:
            while True:
                await self._tell(node, source, await received.get())

        work = self._images.bring(
            self._start.pin, self._start.image, (source, node), received.put_nowait
        )
        try:
            await run_until_first_ends(work, tell())
        except SourceFailed, Unavailable:
            return False
        return True

    async def _tell(self, node: NodeName, source: str, received: int) -> None:
        progress = pb.ImageProgress(node=node, received_bytes=received)
        setattr(progress, "from", source)
        await self._write(pb.PushImageOutput(progress=progress))


async def _start(requests: AsyncIterator[pb.PushImageInput]) -> pb.PushImageStart:
    """The first message, checked."""
    try:
        async with asyncio.timeout(START_WITHIN_S):
            first = await anext(requests, None)
    except TimeoutError:
        raise InvalidInput(f"no `start` message arrived within {START_WITHIN_S:.0f} s") from None
    if first is None or first.WhichOneof("input") != "start":
        raise InvalidInput("the first message must be `start`")
    if not is_identity(first.start.pin):
        raise InvalidInput(f"{first.start.pin[:80]!r} is not an image digest")
    if len(first.start.layers) > LAYERS_MAX:
        raise InvalidInput(f"an image has at most {LAYERS_MAX} layers")
    if not 0 < len(first.start.image) <= NAME_CHARACTERS_MAX:
        raise InvalidInput(f"an image's name has 1 to {NAME_CHARACTERS_MAX} characters")
    return first.start


async def _hand_on(requests: AsyncIterator[pb.PushImageInput], into: SinkRelay) -> None:
    async for message in requests:
        if message.HasField("part"):
            if message.part.HasField("error"):
                raise Unavailable(message.part.error)
            await into.outgoing.put(message.part)
    await asyncio.Event().wait()  # the node ends the transfer


def _nodes(images: Images, suits: Callable[[NodeName], bool] = lambda _: True) -> list[NodeName]:
    """Connected nodes that *suits* accepts. Raises Unavailable if no node is connected."""
    nodes = images.nodes()
    if not nodes:
        raise Unavailable(
            "no node that runs images is connected",
            remedy="`orbctl get nodes` shows them; `orbctl status` what is wrong",
        )
    return [node for node in nodes if suits(node)]


def _silent(
    nodes: Sequence[NodeName], answers: Sequence[Answer], excused: Sequence[NodeName] = ()
) -> list[NodeName]:
    """The nodes that have not answered."""
    others = {*excused, *(answer.node for answer in answers)}
    return [node for node in nodes if node not in others]


def _best_first(state: State, answers: dict[NodeName, agent_pb2.ImageFound]) -> list[NodeName]:
    """Nodes without the image: those that have parts of it, then those with the most disk space."""
    active = [
        node
        for node, found in answers.items()
        if not found.pin and state.nodes[node].availability is Availability.ACTIVE
    ]
    return sorted(active, key=lambda n: (-answers[n].partial_bytes, -answers[n].free_bytes, n))
