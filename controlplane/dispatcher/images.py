"""Brings images that no registry has to the nodes that need them, from nodes that have them.

Who has which image is only in memory. A new leader derives it from the running tasks, and asks the
agents for the rest.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from controlplane.dispatcher import logins
from controlplane.dispatcher.image_questions import ImageNeeds, Questions
from controlplane.dispatcher.image_transfers import SourceFailed, Told, transfer
from controlplane.dispatcher.registries import Refusal, Registries
from controlplane.dispatcher.relays import Relays, Tell
from controlplane.state import fillers
from controlplane.state.tables import State, Task
from orb.clock import Clock
from orb.errors import OrbError, Unavailable
from orb.ids import NodeName, ReplicaKey, TaskId
from orb.images import is_identity, short
from orb.lifecycle import Desired, TaskState
from orb.logs import Logger
from orb.v1 import agent_pb2 as pb

TRANSFERS_MAX: Final = 16
"""Transfers between nodes through this server at the same time; further ones wait."""
SENDS_PER_NODE_MAX: Final = 2
"""Transfers that a node sends at the same time; each receiver can send the image on."""
RECEIVES_PER_NODE_MAX: Final = 2
"""Transfers that a node receives at the same time."""
NEEDS_MAX: Final = 10_000
"""Requests for images that are kept; agents repeat the others."""
PINS_KNOWN_MAX: Final = 1_000
"""Images whose holders are remembered; for the others, nodes are asked again."""
ASK_AGAIN_S: Final = 3.0
"""The pause between two searches for an image, in seconds."""
NOBODY_AFTER_S: Final = 15.0
"""If no connected node has had the image for this long, in seconds, the request fails. Agents need
a while to connect to a new leader."""
FAILING_S_MAX: Final = 300.0
"""The request fails if senders keep failing without progress for this long, in seconds."""
TRY_AGAIN_S: Final = 1.0
OTHERS_FIRST_S: Final = 60.0
"""After a node failed to send an image, others are preferred for this long, in seconds."""
FAILURES_KEPT_MAX: Final = 10_000
"""Failed senders that are remembered, so that all holders get their turn."""

log = Logger("images")


@dataclass(slots=True)
class _Need:
    """A node that waits for an image."""

    image: str
    searched_s: float = 0.0
    """How long the image has been searched for in vain."""
    looked_s: float | None = None
    """When that time was last counted; None if no search has begun."""
    failing_s: float | None = None
    """When a sender first failed after the last progress."""
    received_bytes: int = 0
    again_s: float = 0.0

    def searching(self, now: float) -> None:
        """Count the time of a search. A longer gap was a wait for a free slot."""
        if self.looked_s is not None:
            self.searched_s += min(now - self.looked_s, ASK_AGAIN_S)
        self.looked_s = now

    def received(self, size_bytes: int) -> None:
        """Note how much the node has; more than ever before is progress."""
        if size_bytes > self.received_bytes:
            self.received_bytes, self.failing_s = size_bytes, None


def _name_for(state: State, task: Task, pin: str) -> str:
    """The name of that image if the task runs it, or if it fills its volumes; else empty."""
    container = state.spec_of(task).container
    if container.image_digest == pin:
        return container.image
    return next((one.image for one in fillers.possible(state, task) if one.image_digest == pin), "")


class _Room:
    """The free transfer slots of the server and its nodes."""

    def __init__(self, running: Mapping[tuple[str, NodeName], NodeName]) -> None:
        self._count = len(running)
        self._sends = Counter(running.values())
        self._receives = Counter(node for _, node in running)

    @property
    def is_full(self) -> bool:
        return self._count >= TRANSFERS_MAX

    def receives(self, node: NodeName) -> bool:
        """Whether the node may receive one more image."""
        return self._receives[node] < RECEIVES_PER_NODE_MAX

    def source(self, holders: Iterable[NodeName]) -> NodeName | None:
        """The holder with the fewest transfers; None if all are at the limit."""
        source = min(holders, key=lambda each: self._sends[each])
        return source if self._sends[source] < SENDS_PER_NODE_MAX else None

    def take(self, source: NodeName, node: NodeName) -> None:
        """Count a transfer from *source* to *node*."""
        self._count += 1
        self._sends[source] += 1
        self._receives[node] += 1


class Images:
    """Transfers images from node to node through this server."""

    def __init__(
        self,
        state: State,
        relays: Relays,
        tell: Tell,
        connected: Callable[[], Iterable[NodeName]],
        clock: Clock,
    ) -> None:
        self.questions: Final = Questions(tell)
        self._state = state
        self._relays = relays
        self._tell = tell
        self._connected = connected
        self._clock = clock
        self._registries = Registries(state)
        self.needs: Final = ImageNeeds(state, tell, clock)
        self._known: dict[str, dict[NodeName, str]] = {}
        """The nodes that have each pin, with the image's name in their engine."""
        self._needs: dict[tuple[str, NodeName], _Need] = {}
        self._running: dict[tuple[str, NodeName], NodeName] = {}
        """The sender of each running transfer, by pin and receiver."""
        self._failed: dict[tuple[str, NodeName], float] = {}
        """Until when other senders are preferred, by pin and failed sender; the oldest first."""
        self._asking: dict[str, float] = {}
        """When nodes were last asked for each pin."""
        self._wake = asyncio.Event()

    async def run(self) -> None:
        """Send images to the nodes that need them, until cancelled."""
        async with asyncio.TaskGroup() as group:
            while True:
                self._wake.clear()
                self._begin(group)
                try:
                    async with asyncio.timeout(TRY_AGAIN_S if self._needs else None):
                        await self._wake.wait()
                except TimeoutError:
                    continue

    @property
    def known(self) -> Mapping[str, Mapping[NodeName, str]]:
        """The nodes that have received or reported each pin."""
        return self._known

    def nodes(self) -> list[NodeName]:
        """The connected nodes that run containers, by name."""
        nodes = self._state.nodes
        there = (name for name in self._connected() if name in nodes)
        return sorted(name for name in there if nodes[name].facts.runtime == "docker")

    def heard(self, node: NodeName, message: pb.AgentMessage) -> None:
        """Process a message about images from an agent."""
        match message.WhichOneof("message"):
            case "need_image":
                self._need(node, message.need_image)
            case "image_found":
                self.questions.answered(node, message.image_found)
            case "held_images":
                self.needs.ask(node, message.held_images.pins)
            case "registry_answer":
                self._registries.heard(node, message.registry_answer, self._clock.monotonic())
            case "need_login":
                wanted = message.need_login
                content = logins.for_task(self._state, node, wanted.task, wanted.host)
                login = pb.Login(task=wanted.task, host=wanted.host, content=content)
                self._say(node, pb.ServerMessage(login=login))
            case _:
                return

    def hold(self, pin: str, node: NodeName, identity: str = "") -> None:
        """Record that the node has the image; *identity* is its name in the engine, if another."""
        if pin not in self._known and len(self._known) >= PINS_KNOWN_MAX:
            del self._known[next(iter(self._known))]
        self._known.setdefault(pin, {})[node] = identity or pin
        self._wake.set()

    def refusals(self) -> list[tuple[NodeName, Refusal]]:
        """Registries that refuse images to nodes."""
        return list(self._registries.refusals(self._clock.monotonic()))

    def node_left(self, node: NodeName) -> None:
        """Drop the requests and holdings of a disconnected node."""
        self.questions.node_left(node)
        self._registries.node_left(node)
        self.needs.node_left(node)
        for holders in self._known.values():
            holders.pop(node, None)
        for key in [key for key in self._needs if key[1] == node]:
            del self._needs[key]

    def stop_serving(self) -> None:
        """Drop all data when this server no longer leads."""
        self._needs.clear()
        self._known.clear()
        self._registries.clear()
        self.needs.clear()

    def holders(self, pin: str) -> dict[NodeName, str]:
        """The connected nodes known to have the image, with its name in their engines."""
        known = dict(self._known.get(pin, {}))
        specs = self._state.specs.items()
        for service in {key[0]: None for key, spec in specs if spec.container.image_digest == pin}:
            for replica in self._state.replicas_in(service):
                known |= self._runs_with(pin, replica.key)
        there = frozenset(self.nodes())
        return {node: identity for node, identity in known.items() if node in there}

    def _runs_with(self, pin: str, replica: ReplicaKey) -> Iterator[tuple[NodeName, str]]:
        """The nodes on which the replica runs with that image, and its name in their engines."""
        for task in self._state.tasks_in(replica):
            if task.node is None or task.state is not TaskState.RUNNING:
                continue
            container = self._state.spec_of(task).container
            is_it = task.image_id == pin or not is_identity(pin)
            if container.image_digest == pin and is_it and is_identity(task.image_id):
                yield task.node, task.image_id

    async def find_holders(self, pin: str) -> list[NodeName]:
        """Ask the nodes for the image, and remember which of them have it."""
        before = set(self._known.get(pin, ()))
        answers = await self.questions.ask_all(self.nodes(), pb.AskImage(pin=pin))
        for node, said in answers:
            if node in before and not (said.pin or said.why):  # as after a prune
                self._known.get(pin, {}).pop(node, None)
        found = [answer for answer in answers if answer.found.pin == pin]
        for answer in found:
            if answer.found.identity or is_identity(pin):
                self.hold(pin, answer.node, answer.found.identity)
        return [answer.node for answer in found]

    async def bring(
        self, pin: str, image: str, ends: tuple[NodeName, NodeName], told: Told
    ) -> None:
        """Copy the image from the first node to the second. Raises SourceFailed or Unavailable."""
        await self._copy(pin, pb.StartReceiveImage(image=image), ends, told)

    async def bring_early(
        self, pin: str, image: str, ends: tuple[NodeName, NodeName], *, is_optional: bool = False
    ) -> None:
        """Like `bring`, but the image takes its name only when a task needs it."""
        start = pb.StartReceiveImage(image=image, is_early=True, is_optional=is_optional)
        await self._copy(pin, start, ends, lambda _: None)

    async def _copy(
        self, pin: str, start: pb.StartReceiveImage, ends: tuple[NodeName, NodeName], told: Told
    ) -> None:
        source, sink = ends
        identity = self.holders(pin).get(source, "")
        if not is_identity(identity):
            raise SourceFailed(f"{source} no longer has it")
        start.pin = identity
        start.registry_pin = "" if identity == pin else pin
        await transfer(self._relays, ends, start, told)
        self.hold(pin, sink, identity)

    def _need(self, node: NodeName, need: pb.NeedImage) -> None:
        """Queue a request for an image, if a task of that node uses it."""
        task = self._state.tasks.get(TaskId(need.task))
        if task is None or task.node != node or task.desired is not Desired.RUN:
            return
        key, image = (need.pin, node), _name_for(self._state, task, need.pin)
        if need.pin and image and key not in self._needs and len(self._needs) < NEEDS_MAX:
            self._needs[key] = _Need(image)
            self._wake.set()

    def _begin(self, group: asyncio.TaskGroup) -> None:
        """Start transfers in the order of the requests, as far as the limits allow."""
        room = _Room(self._running)
        now = self._clock.monotonic()
        holders: dict[str, dict[NodeName, str]] = {}
        # A removed node may still have a session.
        self._needs = {k: need for k, need in self._needs.items() if k[1] in self._state.nodes}
        for key, need in list(self._needs.items()):
            pin, node = key
            if room.is_full:
                return
            if key in self._running or now < need.again_s or not room.receives(node):
                continue
            if pin not in holders:
                holders[pin] = self.holders(pin)
            others = [each for each in holders[pin] if self._suits(each, key)]
            if not others:
                self._search(group, key, now)
                continue
            need.searched_s, need.looked_s = 0.0, None
            if all((pin, one) in self._failed for one in others):
                self._ask_again(group, pin, now)  # nodes that do not run it may have it too
            if source := room.source(self._likely(pin, others, now)):
                room.take(source, node)
                self._running[key] = source
                group.create_task(self._serve(key, need, source), name=f"image to {node}")

    def _likely(self, pin: str, holders: list[NodeName], now: float) -> list[NodeName]:
        """The holders without those that failed recently, unless all did. Those that have never
        failed come first, then the one that failed longest ago."""
        in_turn = sorted(holders, key=lambda one: self._failed.get((pin, one), -math.inf))
        return [one for one in in_turn if self._failed.get((pin, one), now) <= now] or in_turn

    def _all_failed(self, key: tuple[str, NodeName]) -> bool:
        """Whether every known holder that suits the node has failed to send the image."""
        pin, node = key
        others = (one for one in self.holders(pin) if self._suits(one, key))
        return node not in self._state.nodes or all((pin, one) in self._failed for one in others)

    def _suits(self, source: NodeName, key: tuple[str, NodeName]) -> bool:
        """Whether the image of *source* has the platform that the node needs: a registry may have
        several under one pin."""
        pin, node = key
        ours, theirs = self._state.nodes[node].facts, self._state.nodes[source].facts
        return source != node and (
            is_identity(pin) or (ours.os, ours.arch) == (theirs.os, theirs.arch)
        )

    async def _serve(self, key: tuple[str, NodeName], need: _Need, source: NodeName) -> None:
        pin, node = key
        try:
            await self.bring(pin, need.image, (source, node), need.received)
            self._needs.pop(key, None)
            self._failed.pop((pin, source), None)
        except SourceFailed as error:
            log.warning("an image was not received", image=need.image, source=source, why=error)
            self._known.get(pin, {}).pop(source, None)
            now = self._clock.monotonic()
            self._put_last((pin, source), now + OTHERS_FIRST_S)
            need.again_s = now + TRY_AGAIN_S
            if need.failing_s is None:
                need.failing_s = now
            elif now - need.failing_s > FAILING_S_MAX and self._all_failed(key):
                self._refuse(key, f"{source} has it and cannot send it: {error}")
        except OrbError as error:
            log.warning("an image did not arrive", image=need.image, node=node, why=error)
            self._needs.pop(key, None)  # its agent repeats the request while a task waits
            # The data may have been damaged. The sender stays in use, but others get their turn.
            self._put_last((pin, source), self._clock.monotonic())
        finally:
            del self._running[key]
            self._wake.set()

    def _put_last(self, sender: tuple[str, NodeName], until: float) -> None:
        """Note a failed transfer of a pin from a node; others are preferred *until* then."""
        until = max(until, self._failed.pop(sender, until))
        if len(self._failed) >= FAILURES_KEPT_MAX:
            del self._failed[next(iter(self._failed))]
        self._failed[sender] = until

    def _search(self, group: asyncio.TaskGroup, key: tuple[str, NodeName], now: float) -> None:
        """Ask nodes for the image from time to time; reject the request if none has it."""
        pin, need = key[0], self._needs[key]
        if any(running == pin for running, _ in self._running):
            return
        need.searching(now)
        if need.searched_s > NOBODY_AFTER_S:
            self._refuse(key, f"no connected node has {short(pin)}")
        self._ask_again(group, pin, now)

    def _ask_again(self, group: asyncio.TaskGroup, pin: str, now: float) -> None:
        """Ask all nodes for the image, unless that was just done."""
        if now - self._asking.get(pin, -ASK_AGAIN_S) >= ASK_AGAIN_S:
            self._asking[pin] = now
            group.create_task(self._ask(pin), name="image search")

    def _refuse(self, key: tuple[str, NodeName], why: str) -> None:
        """Tell a node that it cannot have the image."""
        pin, node = key
        self._needs.pop(key, None)
        self._say(node, pb.ServerMessage(no_image=pb.NoImage(pin=pin, why=why)))

    async def _ask(self, pin: str) -> None:
        await self.find_holders(pin)
        needed = {key[0]: None for key in self._needs}
        self._asking = {key: at for key, at in self._asking.items() if key in needed}

    def _say(self, node: NodeName, message: pb.ServerMessage) -> None:
        try:
            self._tell(node, message)
        except Unavailable:
            return  # it has disconnected, or will ask again
