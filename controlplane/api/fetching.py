"""Has nodes get the images of replicas that stop first, before a release or drain stops them.

Nothing is written to the log. A node that is left out gets its image when its task needs it.
"""

import asyncio
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from controlplane.api.checks import check_undo
from controlplane.api.early_images import EarlyImage, early_images, places
from controlplane.api.former_images import SEARCH_WITHIN_S, check_former_images
from controlplane.api.moving_images import moving_images
from controlplane.api.requests import apply_command, undo_command
from controlplane.dispatcher import logins
from controlplane.dispatcher.image_questions import HERE_WITHIN_S
from controlplane.dispatcher.image_transfers import SourceFailed
from controlplane.dispatcher.images import Images
from controlplane.state import restored
from controlplane.state.tables import State
from orb.concurrency import one_at_a_time, run_all, run_until_first_ends
from orb.errors import Unavailable
from orb.ids import NodeName, ServiceKey
from orb.images import host_of, is_identity
from orb.lifecycle import NodeStatus
from orb.spec import AppSpec, TaskSpec
from orb.v1 import agent_pb2
from orb.v1 import control_pb2 as pb
from orb.work import MESSAGE_CHARACTERS_MAX

WITHIN_S: Final = 600.0
"""The limit for all images, in seconds. Agents give up a stalled pull in half of it."""
PULLS_AT_ONCE: Final = 32
COPIES_AT_ONCE: Final = 4
"""Transfers between nodes, beside those for tasks."""
COPY_TRIES: Final = 3
REGISTRY_PATIENCE_S: Final = 15.0
"""For this long after the start, a registry that is away is tried again, and so is a node that may
have an image that no registry has."""
PAUSE_S: Final = 3.0
HELPERS_MAX: Final = 3
"""Nodes of each kind that pull an image in turn for those that cannot."""
NAMED_MAX: Final = 5
"""Missing images in one message."""
DRAIN_IMAGES_MAX: Final = 100
"""Images that are fetched before a drain; each counts once for each node."""
DRAIN_PULL_S: Final = 30.0
"""After a pull of this length, the node that is to be drained sends the image."""


@dataclass(eq=False, slots=True)
class _Need:
    """An image that a node may lack."""

    early: EarlyImage
    platform: tuple[str, str]
    """That of the node."""
    why: str = ""
    needs_copy: bool = False
    """Whether it is certain that the node cannot pull it, and that a missing source is final."""
    refuses_copy: bool = False
    """Whether every transfer has failed on this node."""

    @property
    def pin(self) -> str:
        return self.early.task.container.image_digest

    @property
    def image(self) -> str:
        return self.early.task.container.image

    @property
    def may_pull(self) -> bool:
        return _may_pull(self.early.task)


def _may_pull(task: TaskSpec) -> bool:
    return task.container.pull_policy != "never" and not is_identity(task.container.image_digest)


async def fetch_images(
    images: Images,
    state: State,
    request: pb.FetchImagesRequest,
    write: Callable[[pb.FetchImagesReply], Awaitable[object]],
) -> None:
    """Bring the images, and report which are missing. Raises InvalidInput, and what an undo
    would raise anyway."""
    fetch: _Fetch
    if request.drain:
        fetch = _ForDrain(images, state, moving_images(state, {*map(NodeName, request.drain)}))
        groups = await fetch.lacking(SEARCH_WITHIN_S)
    elif request.HasField("undo"):
        undo = undo_command(request.undo)
        if (then := restored.target(state, undo)) is None:
            return
        fetch = _ForRelease(images, state, undo.app.environment, then.spec)
        if groups := await fetch.lacking(SEARCH_WITHIN_S):  # an undo is urgent
            await check_former_images(state, images, undo)
            await check_undo(state, undo)
    else:
        apply = apply_command(pb.ApplyRequest(environment=request.environment, spec=request.spec))
        fetch = _ForRelease(images, state, apply.environment, apply.spec)
        groups = await fetch.lacking(HERE_WITHIN_S)
    await fetch.run(groups, one_at_a_time(write))


class _Fetch(ABC):
    """The images of one command."""

    _OLD_AGENT = ""
    """What is said of a node whose agent cannot fetch."""

    def __init__(self, images: Images, state: State, wanted: Sequence[EarlyImage]) -> None:
        self._images = images
        self._state = state
        self._platforms = {
            name: (node.facts.os, node.facts.arch)
            for name, node in sorted(state.nodes.items())
            if node.facts.runtime == "docker" and not node.facts.trouble
            if node.status is not NodeStatus.DOWN
        }
        """Also of nodes whose agents have not found a new leader yet."""
        self._missing = dict.fromkeys(
            _Need(one, self._platforms[one.node]) for one in wanted if one.node in self._platforms
        )
        self._pulls = asyncio.Semaphore(PULLS_AT_ONCE)
        self._copies = asyncio.Semaphore(COPIES_AT_ONCE)
        self._turns = defaultdict[NodeName, asyncio.Lock](asyncio.Lock)
        """A node receives one image at a time: it checks its free space for each one alone."""
        self._patient_until_s = asyncio.get_running_loop().time() + REGISTRY_PATIENCE_S

    async def run(
        self, groups: list[list[_Need]], write: Callable[[pb.FetchImagesReply], Awaitable[object]]
    ) -> None:
        """Bring the images that are `lacking` within WITHIN_S."""

        async def tell() -> None:
            while True:
                await write(self._reply(()))
                await asyncio.sleep(PAUSE_S)

        with suppress(TimeoutError):
            async with asyncio.timeout(WITHIN_S):
                if groups:
                    await run_until_first_ends(run_all(*map(self._get, groups)), tell())
        for need in self._missing:
            need.why = need.why or f"it has not arrived within {WITHIN_S / 60:.0f} minutes"
        if self._missing:
            reply = self._reply(self._failing(groups))
            reply.done = True
            await write(reply)

    async def lacking(self, within_s: float) -> list[list[_Need]]:
        """The images that nodes say they lack, grouped by image and platform."""
        needs = [need for need in self._missing if not need.why]
        groups = dict[tuple[str, tuple[str, str]], list[_Need]]()
        lacks = await asyncio.gather(*(self._look(need, within_s) for need in needs))
        for need, lack in zip(needs, lacks, strict=True):
            if lack:
                groups.setdefault((need.pin, need.platform), []).append(need)
        return list(groups.values())

    async def _look(self, need: _Need, within_s: float = HERE_WITHIN_S) -> agent_pb2.Lack:
        """Why the node lacks the image; nothing if it has it, or cannot tell. Older agents are left
        alone."""
        question = agent_pb2.AskImage(pin=need.pin, fetch=agent_pb2.FetchImage())
        try:
            found = await self._images.questions.ask(need.early.node, question, within_s=within_s)
        except Unavailable as error:
            found = agent_pb2.ImageFound(why=error.message)
        if not (found.pin or found.lack or found.why):
            found.why = self._OLD_AGENT
        need.why = need.why or found.why
        if found.pin or not (found.lack or found.why):
            self._missing.pop(need, None)
        return agent_pb2.LACK_UNSPECIFIED if found.pin else found.lack

    @abstractmethod
    async def _get(self, needs: Sequence[_Need]) -> None:
        """Bring one image to nodes of one platform."""

    @abstractmethod
    def _failing(self, groups: list[list[_Need]]) -> list[_Need]:
        """The missing images because of which the command should not go on."""

    async def _pull(self, need: _Need) -> None:
        async with self._pulls:
            found = await self._pull_on(need.early.node, need)
            while found.lack == agent_pb2.LACK_REGISTRY_AWAY and self._is_patient():
                await asyncio.sleep(PAUSE_S)
                found = await self._pull_on(need.early.node, need)
        need.why, need.needs_copy = found.why[:MESSAGE_CHARACTERS_MAX], bool(found.lack)
        if found.pin:
            del self._missing[need]

    def _is_patient(self) -> bool:
        return asyncio.get_running_loop().time() < self._patient_until_s

    async def _pull_on(self, node: NodeName, need: _Need) -> agent_pb2.ImageFound:
        # `status` must not name a helper for a registry that its own tasks may never need.
        environment = need.early.environment if node == need.early.node else ""
        question = agent_pb2.AskImage(
            pin=need.pin,
            platform=need.early.task.placement.platform,
            login=logins.stored(self._state, need.early.environment, host_of(need.image)),
            fetch=agent_pb2.FetchImage(image=need.image, environment=environment),
        )
        try:
            found = await self._images.questions.wait_for(node, question)
        except Unavailable as error:
            return agent_pb2.ImageFound(why=error.message)
        if found.pin:
            self._images.hold(need.pin, node, found.identity)
        return found

    def _sources(self, need: _Need) -> list[NodeName]:
        """The nodes that are known to have the image for the platform."""
        holders = self._images.holders(need.pin)
        suiting = (one for one in holders if self._platforms.get(one) == need.platform)
        return list(holders if is_identity(need.pin) else suiting)

    async def _copy(self, need: _Need, sources: list[NodeName]) -> None:
        """Copy the image from the *sources*, which take turns, and add the node to them."""
        failures: list[Exception] = []
        async with self._turns[need.early.node], self._copies:
            while lack := await self._look(need):
                if lack == agent_pb2.LACK_MISSING:
                    if len(failures) == COPY_TRIES:
                        need.refuses_copy = all(isinstance(x, Unavailable) for x in failures)
                        need.why = "; ".join(filter(None, (need.why, str(failures[-1]))))
                        return
                    sources.append(sources.pop(0))
                    ends = sources[-1], need.early.node
                    try:
                        await self._images.bring_early(need.pin, need.image, ends)
                    except (SourceFailed, Unavailable) as error:
                        failures.append(error)
                    else:
                        sources.append(need.early.node)
                        del self._missing[need]
                        return
                await asyncio.sleep(PAUSE_S)

    def _reply(self, fatal: Sequence[_Need]) -> pb.FetchImagesReply:
        named = list(dict.fromkeys([*fatal, *self._missing]))[:NAMED_MAX]
        missing = [
            pb.MissingImage(node=x.early.node, image=x.image, why=x.why, fails_release=x in fatal)
            for x in named
        ]
        return pb.FetchImagesReply(missing=missing, count=len(self._missing))


class _ForRelease(_Fetch):
    """The images of one release."""

    def __init__(self, images: Images, state: State, environment: str, spec: AppSpec) -> None:
        super().__init__(images, state, early_images(state, environment, spec, state.nodes))
        self._environment = environment
        self._spec = spec

    async def _get(self, needs: Sequence[_Need]) -> None:
        await run_all(*(self._pull(need) for need in needs if need.may_pull))
        needs = [need for need in needs if need.needs_copy or not need.may_pull]
        if not needs:
            return
        sources, unsure = await self._find_sources(needs)
        for need in needs:
            need.needs_copy = bool(sources or not unsure)
            if not sources:
                why = f"{unsure[0]} may get it and pass it on" if unsure else "no other node has it"
                need.why = "; ".join(filter(None, (need.why, why)))
        if sources:
            await run_all(*(self._copy(need, sources) for need in needs))

    async def _find_sources(self, needs: Sequence[_Need]) -> tuple[list[NodeName], list[NodeName]]:
        """Nodes that can send the image, and nodes that may still pull it during the release. If
        none has it, some try to pull it: perhaps only those of the *needs* have no access."""
        need = max(needs, key=lambda one: one.may_pull)
        lacking = {one.early.node for one in needs}
        failed = {one.early.node for one in needs if one.may_pull}

        def others() -> list[NodeName]:
            return [one for one in self._sources(need) if one not in lacking]

        async def ask(node: NodeName) -> None:
            if (await self._pull_on(node, need)).lack:
                failed.add(node)

        # Known holders are asked too: a prune may have deleted their image.
        await self._search(need.pin, is_enough=lambda: need.may_pull or bool(others()))
        if sources := others():
            return sources, []
        helpers, users = self._helpers(need, failed)
        further = [node for node in users if node not in helpers][:PULLS_AT_ONCE]
        for nodes in (*([node] for node in helpers), further):
            if need.may_pull and not others():
                await run_all(*map(ask, nodes))
        return others(), [node for node in users if node not in failed]

    async def _search(self, pin: str, is_enough: Callable[[], bool]) -> None:
        """Ask the nodes for the image; again for a while if the agent of one may be about to
        connect."""
        while True:
            absent = self._platforms.keys() - self._images.nodes()
            await self._images.find_holders(pin)
            if not absent or is_enough() or not self._is_patient():
                return
            await asyncio.sleep(PAUSE_S)

    def _helpers(self, need: _Need, failed: set[NodeName]) -> tuple[list[NodeName], list[NodeName]]:
        """A few nodes on which a service that pulls this image has run or could run, and all on
        which the release may start one. The image may fill the disks of the others."""
        nodes = [
            x for x, its in self._platforms.items() if its == need.platform and x not in failed
        ]
        helpers, users = list[NodeName](), list[NodeName]()
        for one in self._spec.services:
            if one.task.container.image_digest == need.pin and _may_pull(one.task):
                key = ServiceKey(self._environment, self._spec.name, one.name)
                found = places(self._state, key, one, nodes)
                helpers += found.used[:HELPERS_MAX] + found.suiting[:HELPERS_MAX]
                users += found.used + ([] if found.is_bound else found.suiting)
        return list(dict.fromkeys(helpers)), list(dict.fromkeys(users))

    def _failing(self, groups: list[list[_Need]]) -> list[_Need]:
        # Meanwhile the app may have changed, or the agents may have left for another leader.
        still = early_images(self._state, self._environment, self._spec, {*self._images.nodes()})
        kept = {(one.node, one.task.container.image_digest) for one in still}
        fatal = (one for group in groups for one in self._fatal(group))
        return [one for one in fatal if (one.early.node, one.pin) in kept]

    def _fatal(self, needs: Sequence[_Need]) -> list[_Need]:
        """Those of one image and platform by which the release would fail. A replica that can move
        may run on a node that has the image, or on one of another platform."""
        has_source = bool(
            {*self._sources(needs[0])}
            - {need.early.node for need in needs if need in self._missing}
        )
        is_mixed = len({*self._platforms.values()}) > 1
        return [
            need
            for need in needs
            if need in self._missing and need.needs_copy and not need.early.may_fail
            if (need.early.is_bound and need.refuses_copy)
            or (not has_source and (need.early.is_bound or not is_mixed))
        ]


class _ForDrain(_Fetch):
    """The images of replicas that move. Their present nodes have them, so no other is searched."""

    _OLD_AGENT = "its agent is too old to fetch images ahead"

    async def lacking(self, within_s: float) -> list[list[_Need]]:
        for need in list(self._missing)[DRAIN_IMAGES_MAX:]:
            need.why = f"a drain fetches at most {DRAIN_IMAGES_MAX} images ahead"
        return await super().lacking(within_s)

    async def _get(self, needs: Sequence[_Need]) -> None:
        await run_all(*map(self._bring, needs))

    async def _bring(self, need: _Need) -> None:
        is_slow = False
        try:
            async with asyncio.timeout(DRAIN_PULL_S):
                if need.may_pull:
                    await self._pull(need)
        except TimeoutError:  # the agent goes on with it
            is_slow, need.why = True, "the pull is slow"
        if need in self._missing and (source := await self._source(need)):
            await self._copy(need, [source])
        if need in self._missing and is_slow:
            await self._pull(need)
        if need in self._missing:
            need.why = need.why or f"{need.early.origin} cannot send it"

    async def _source(self, need: _Need) -> NodeName | None:
        """The node that the replica leaves, if that has the image for the platform."""
        asked = filter(None, [need.early.origin])
        question = agent_pb2.AskImage(pin=need.pin)
        for node, found in await self._images.questions.ask_all(asked, question):
            if found.pin:
                self._images.hold(need.pin, node, found.identity)
                return node if node in self._sources(need) else None
        return None

    def _failing(self, groups: list[list[_Need]]) -> list[_Need]:
        del groups
        return []
