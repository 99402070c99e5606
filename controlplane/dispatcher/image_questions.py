"""Asks agents about images and matches the answers by number.

Also answers nodes that ask which old images the kept releases need.
"""

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from controlplane.dispatcher.recent_images import recent_pins
from controlplane.dispatcher.relays import Tell
from controlplane.state.tables import State
from controlplane.state.untried import ways_back
from orb.clock import Clock
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.spec import AppSpec
from orb.v1 import agent_pb2 as pb

QUESTIONS_MAX: Final = 5_000
"""Questions without an answer yet; at the limit, further ones wait."""
HERE_WITHIN_S: Final = 5.0
"""The timeout for looking at the node's own engine, in seconds."""
REGISTRY_WITHIN_S: Final = 20.0
"""The timeout for asking a registry, in seconds."""

KNOWN_FOR_S: Final = 600.0
"""How long the list of needed images is reused, in seconds; nodes keep images longer than that
anyway (agent.image_cleanup.FRESH_MS)."""
APPS_AT_ONCE: Final = 200
"""Apps that are read before other work gets a turn."""
PINS_PER_NODE_MAX: Final = 1_000


class Answer(NamedTuple):
    """The answer of a node's agent."""

    node: NodeName
    found: pb.ImageFound


class Questions:
    """The open questions of this server."""

    def __init__(self, tell: Tell) -> None:
        self._tell = tell
        self._open: dict[int, tuple[NodeName, asyncio.Future[pb.ImageFound]]] = {}
        self._last = 0
        self._room = asyncio.Semaphore(QUESTIONS_MAX)

    async def ask(
        self, node: NodeName, question: pb.AskImage, *, within_s: float = HERE_WITHIN_S
    ) -> pb.ImageFound:
        """The agent's answer. Raises Unavailable after *within_s*, or the time for a registry."""
        within = REGISTRY_WITHIN_S if question.registry else within_s
        async with self._room:
            with self._asked(node, question) as answer:
                try:
                    async with asyncio.timeout(within):
                        return await answer
                except TimeoutError:
                    raise Unavailable(
                        f"the agent of {node} has not answered within {within:g} s",
                        remedy=f"look at the node with `orbctl describe {node}`",
                    ) from None

    async def wait_for(self, node: NodeName, question: pb.AskImage) -> pb.ImageFound:
        """The agent's answer, however long it takes. Raises Unavailable if the agent leaves."""
        with self._asked(node, question) as answer:
            return await answer

    async def ask_all(
        self, nodes: Iterable[NodeName], question: pb.AskImage, *, within_s: float = HERE_WITHIN_S
    ) -> list[Answer]:
        """The answers that arrive in time, in the order of *nodes*."""

        async def one(node: NodeName) -> Answer | None:
            own = pb.AskImage()
            own.CopyFrom(question)
            try:
                return Answer(node, await self.ask(node, own, within_s=within_s))
            except Unavailable:
                return None

        answers = await asyncio.gather(*map(one, nodes))
        return [answer for answer in answers if answer is not None]

    def answered(self, node: NodeName, found: pb.ImageFound) -> None:
        """Process an answer; ignores it after the timeout."""
        asked, answer = self._open.get(found.question, (None, None))
        if asked == node and answer is not None and not answer.done():
            answer.set_result(found)

    def node_left(self, node: NodeName) -> None:
        """Fail the open questions to this node."""
        for asked, answer in self._open.values():
            if asked == node and not answer.done():
                answer.set_exception(Unavailable(f"the agent of {node} has left"))

    @contextmanager
    def _asked(
        self, node: NodeName, question: pb.AskImage
    ) -> Iterator[asyncio.Future[pb.ImageFound]]:
        self._last += 1
        number = question.question = self._last
        answer: asyncio.Future[pb.ImageFound] = asyncio.get_running_loop().create_future()
        self._open[number] = node, answer
        try:
            self._tell(node, pb.ServerMessage(ask_image=question))
            yield answer
        finally:
            del self._open[number]
            answer.cancel()


class ImageNeeds:
    """Tells nodes which of their images no release needs, or only an older one."""

    def __init__(self, state: State, tell: Tell, clock: Clock) -> None:
        self._state = state
        self._tell = tell
        self._clock = clock
        self._asked: dict[NodeName, tuple[str, ...]] = {}
        self._wake = asyncio.Event()
        self._needed: frozenset[str] = frozenset()
        self._spare: frozenset[str] = frozenset()
        self._known_at_s: float | None = None

    def ask(self, node: NodeName, pins: Iterable[str]) -> None:
        """Queue the question of a node; it replaces an older one."""
        self._asked[node] = tuple(pins)[:PINS_PER_NODE_MAX]
        self._wake.set()

    def node_left(self, node: NodeName) -> None:
        """Drop the node's question; the node will repeat it."""
        self._asked.pop(node, None)

    def clear(self) -> None:
        """Drop all questions when this server no longer leads."""
        self._asked.clear()
        self._known_at_s = None

    async def run(self) -> None:
        """Answer until cancelled."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            await self._refresh()
            newest: frozenset[str] | None = None
            while self._asked:
                node, pins = self._asked.popitem()
                unneeded = [pin for pin in pins if pin not in self._needed]
                spare = [pin for pin in pins if pin in self._spare]
                if (unneeded or spare) and newest is None:
                    newest = self._in_specs()  # no await follows until all are answered
                answer = pb.UnneededImages(
                    pins=[pin for pin in unneeded if pin not in (newest or ())],
                    spare=[pin for pin in spare if pin not in (newest or ())],
                )
                try:
                    self._tell(node, pb.ServerMessage(unneeded_images=answer))
                except Unavailable:
                    continue  # the node has disconnected

    def _in_specs(self) -> frozenset[str]:
        """The digests in current specs: a release since the last refresh may need an old image."""
        return frozenset(spec.container.image_digest for spec in self._state.specs.values())

    async def _refresh(self) -> None:
        now_s = self._clock.monotonic()
        if self._known_at_s is not None and now_s - self._known_at_s < KNOWN_FOR_S:
            return
        needed: set[str] = set()
        recent: set[str] = set()
        for number, app in enumerate(list(self._state.releases)):
            releases = self._state.releases.get(app, {})
            for release in releases.values():
                needed |= _pins(release.spec)
            recent |= recent_pins(releases, ways_back(self._state, app))
            if number % APPS_AT_ONCE == 0:
                await asyncio.sleep(0)
        self._needed, self._known_at_s = frozenset(needed) | self._in_specs(), now_s
        self._spare = frozenset(needed - recent)


def _pins(spec: AppSpec) -> set[str]:
    return {service.task.container.image_digest for service in spec.services}
