"""Keeps an image that no registry has on two nodes.

A push makes two copies, but nodes are retired and pruned. A replica could not start again after
the loss of the node with the last copy.
"""

import asyncio
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final

from controlplane.dispatcher.image_questions import Answer
from controlplane.dispatcher.image_transfers import SourceFailed
from controlplane.dispatcher.images import Images
from controlplane.state.agent_versions import has_first_agent
from controlplane.state.former_revisions import in_last_done
from controlplane.state.homes import has_local_data
from controlplane.state.suitability import Suitability
from controlplane.state.tables import State
from orb.clock import Clock
from orb.errors import Unavailable
from orb.ids import NodeName
from orb.images import is_identity
from orb.lifecycle import Availability, ReleaseStatus
from orb.logs import Logger
from orb.spec import TaskSpec
from orb.v1 import agent_pb2 as pb

EVERY_S: Final = 300.0
"""The pause between two rounds over all images, in seconds."""
DOUBLINGS_MAX: Final = 6
"""The rounds until the next try for an image double after each failure, this many times."""
COPY_S_MAX: Final = 1_800.0
"""A copy that takes longer, in seconds, has failed: the other images wait for it."""
ASKED_MAX: Final = 200
"""Nodes that are asked for an image; a copy on a further one only causes a third."""
RECEIVERS_MAX: Final = 3
"""Nodes that are offered an image one after the other; the first may lack room."""

log = Logger("images")


class SecondCopies:
    """Copies one image at a time, so releases keep most of the bandwidth."""

    def __init__(self, state: State, images: Images, clock: Clock) -> None:
        self._state, self._images, self._clock = state, images, clock
        self._round = 0
        self._failed: dict[str, tuple[int, int]] = {}
        """By pin: the failures in a row, and the round of the next try."""

    async def run(self) -> None:
        """Until cancelled. Only the leader has connected nodes."""
        while True:
            await self._clock.sleep(EVERY_S)
            await self.restore()

    async def restore(self) -> None:
        """Make the missing copies."""
        self._round += 1
        built = self._built() if self._images.nodes() else {}
        self._failed = {pin: one for pin, one in self._failed.items() if pin in built}
        for pin, users in built.items():
            failures, due = self._failed.get(pin, (0, 0))
            if due > self._round:
                continue
            self._failed.pop(pin, None)
            if why := await self._restore(pin, users):
                log.warning("an image has no second copy", image=users[0].container.image, why=why)
                doublings = min(failures + 1, DOUBLINGS_MAX)
                self._failed[pin] = doublings, self._round + 2**doublings
            await self._clock.sleep(0)

    def _built(self) -> dict[str, list[TaskSpec]]:
        """The specs that can move to another node, by the pins of such images. Until a release is
        done, the version before it counts too."""
        state, found = self._state, dict[str, list[TaskSpec]]()
        for service in state.services.values():
            if service.spec.is_global or has_local_data(state, service):
                continue
            app = state.apps[service.key.owner]
            is_done = state.releases[app.key][app.release].status is ReleaseStatus.DONE
            for spec in (service.spec, None if is_done else in_last_done(state, service)):
                if spec is not None and is_identity(pin := spec.task.container.image_digest):
                    found.setdefault(pin, []).append(spec.task)
        return found

    async def _restore(self, pin: str, users: Sequence[TaskSpec]) -> str:
        """Make the copy if one is missing and a node could use it. Returns why that has failed."""
        known = [*self._images.holders(pin)]
        if len(_having(pin, await self._ask(pin, self._staying(known)[:2]))) == 2:
            return ""
        usable = self._usable(users)
        answers = await self._ask(pin, [*dict.fromkeys((*known[:ASKED_MAX], *usable))])
        holders = _having(pin, answers)
        if not holders:  # a new leader does not know the copies on nodes that take no tasks
            rest = [one for one in self._images.nodes() if one not in usable][:ASKED_MAX]
            holders = _having(pin, await self._ask(pin, rest))
        staying = self._staying(holders)
        # An agent of 0.1 does not check its room before it sends.
        senders = (one for one in (*staying, *holders) if not has_first_agent(self._state, one))
        if (source := next(senders, None)) is None or len(staying) > 1:
            return ""
        lacking = [x for x in answers if x.node in usable and not (x.found.pin or x.found.why)]
        return await self._copy(pin, users[0].container.image, source, lacking)

    async def _copy(self, pin: str, image: str, source: NodeName, lacking: list[Answer]) -> str:
        """Prefer the nodes with the most room."""
        nodes = [one.node for one in sorted(lacking, key=lambda one: -one.found.free_bytes)]
        why = ""
        for node in receivers(self._state, source, nodes):
            try:
                async with asyncio.timeout(COPY_S_MAX):
                    await self._images.bring_early(pin, image, (source, node), is_optional=True)
            except Unavailable as error:
                why = f"{node}: {error.message}"
            except (SourceFailed, TimeoutError) as error:
                return f"{source}: {str(error) or 'the copy takes too long'}"
            else:
                log.info("copied an image that too few nodes had", image=image, node=node)
                return ""
        return why

    async def _ask(self, pin: str, nodes: Sequence[NodeName]) -> list[Answer]:
        answers = await self._images.questions.ask_all(nodes, pb.AskImage(pin=pin))
        for node, found in answers:
            if found.pin == pin:
                self._images.hold(pin, node, found.identity)
        return answers

    def _staying(self, names: Iterable[NodeName]) -> list[NodeName]:
        nodes = filter(None, map(self._state.nodes.get, names))
        return [one.name for one in nodes if one.availability is not Availability.DRAINING]

    def _usable(self, users: Sequence[TaskSpec]) -> list[NodeName]:
        """Connected nodes that could run one of the specs."""
        state, suitability = self._state, Suitability(self._state.nodes)
        placements = {one.placement for one in users}
        found = (
            name
            for name in self._images.nodes()
            if state.nodes[name].schedulable and not state.nodes[name].facts.disk_full
            if not has_first_agent(state, name)
            if any(suitability.suits(one, name) for one in placements)
        )
        return [*islice(found, ASKED_MAX)]


def receivers(state: State, source: NodeName, nodes: Sequence[NodeName]) -> list[NodeName]:
    """The few of these *nodes* that are offered a copy, in turn; one of another zone first."""
    zones = {name: node.zone for name, node in state.nodes.items()}
    apart = [name for name in nodes if zones.get(name) != zones.get(source)]
    return [*dict.fromkeys((*apart[:1], *nodes))][:RECEIVERS_MAX]


def _having(pin: str, answers: Iterable[Answer]) -> list[NodeName]:
    return [one.node for one in answers if one.found.pin == pin]
