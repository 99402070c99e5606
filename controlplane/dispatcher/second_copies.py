"""Keeps an image that no registry has on two nodes.

A push makes two copies, but nodes are retired and pruned. A replica could not start again after
the loss of the node with the last copy.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from controlplane.dispatcher.image_questions import Answer
from controlplane.dispatcher.image_transfers import SourceFailed
from controlplane.dispatcher.images import Images
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.clock import Clock
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.images import is_identity
from orb.lifecycle import Availability
from orb.logs import Logger
from orb.spec import TaskSpec
from orb.v1 import agent_pb2 as pb

EVERY_S: Final = 300.0
"""The pause between two rounds over all images, in seconds. It also limits failing copies."""
ASKED_MAX: Final = 200
"""Nodes that are asked for an image; a copy on a further one only causes a third."""

log = Logger("images")


class SecondCopies:
    """Copies one image at a time, so releases keep most of the bandwidth."""

    def __init__(self, state: State, images: Images, clock: Clock) -> None:
        self._state, self._images, self._clock = state, images, clock

    async def run(self) -> None:
        """Until cancelled. Only the leader has connected nodes."""
        while True:
            await self._clock.sleep(EVERY_S)
            await self.restore()

    async def restore(self) -> None:
        """Make the missing copies."""
        for task in [*self._built()] if self._images.nodes() else ():
            await self._restore(task)
            await self._clock.sleep(0)

    def _built(self) -> Iterator[TaskSpec]:
        """A spec for each such image of a service that can move to another node."""
        seen: set[str] = set()
        for service in self._state.services.values():
            pin = service.spec.task.container.image_digest
            can_move = not (service.is_stateful or service.spec.is_global)
            if can_move and is_identity(pin) and pin not in seen:
                seen.add(pin)
                yield service.spec.task

    async def _restore(self, task: TaskSpec) -> None:
        pin, image = task.container.image_digest, task.container.image
        known = [*self._images.holders(pin)]
        if len(await self._having(pin, self._staying(known)[:2])) == 2:
            return
        others = self._staying(self._images.nodes())[:ASKED_MAX]
        answers = await self._ask(pin, [*dict.fromkeys((*known[:ASKED_MAX], *others))])
        sources = [one.node for one in answers if one.found.pin == pin]
        if not sources or len(self._staying(sources)) > 1:
            return
        if (node := self._receiver(task, sources, answers)) is None:
            return
        try:
            await self._images.bring_early(pin, image, (sources[0], node))
        except (SourceFailed, Unavailable) as error:
            log.warning("an image has no second copy", image=image, node=node, why=str(error))
        else:
            log.info("copied an image that too few nodes had", image=image, node=node)

    async def _having(self, pin: str, nodes: Sequence[NodeName]) -> list[NodeName]:
        return [one.node for one in await self._ask(pin, nodes) if one.found.pin == pin]

    async def _ask(self, pin: str, nodes: Sequence[NodeName]) -> list[Answer]:
        answers = await self._images.questions.ask_all(nodes, pb.AskImage(pin=pin))
        for node, found in answers:
            if found.pin == pin:
                self._images.hold(pin, node, found.identity)
        return [one for one in answers if one.node in self._state.nodes]

    def _staying(self, names: Sequence[NodeName]) -> list[NodeName]:
        nodes = filter(None, map(self._state.nodes.get, names))
        return [one.name for one in nodes if one.availability is not Availability.DRAINING]

    def _receiver(
        self, task: TaskSpec, sources: Sequence[NodeName], answers: Sequence[Answer]
    ) -> NodeName | None:
        """A node that could run it: in another zone if possible, and with the most room."""
        nodes, suitability = self._state.nodes, Suitability(self._state.nodes)
        zones = {nodes[name].zone for name in self._staying(sources)}
        ranked = [
            (nodes[name].zone in zones, -found.free_bytes, name)
            for name, found in answers
            if not (found.pin or found.why or nodes[name].facts.disk_full)
            if nodes[name].schedulable and not has_first_agent(self._state, name)
            if suitability.suits(task.placement, name)
        ]
        return min(ranked)[-1] if ranked else None
