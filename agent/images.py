"""Gets the images that tasks wait for: from registries, or from other nodes."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from agent.image_cleanup import LOOK_EVERY_SECONDS, ImageCleanup, ImageLedger
from agent.partials import Partials
from agent.received_names import ReceivedNames
from agent.received_tags import ReceivedTags
from agent.receiving import Receiving, name_for
from agent.registry_answers import RegistryAnswers
from agent.restarts import restart_on_failure
from agent.runtime.base import ImageStore, RuntimeFailure, without_room
from orb.clock import Clock
from orb.contents import digest_of
from orb.errors import InvalidInput
from orb.ids import TaskId
from orb.images import Login, host_of, is_identity, pinned_name, read_login, short, with_tag
from orb.logs import Logger
from orb.spec import ContainerSpec
from orb.v1 import agent_pb2 as pb
from orb.work import Assignment

ASK_AGAIN_SECONDS: Final = 10.0
"""An image that has not arrived after this time is requested again: the server may not have known
the task yet. The wait doubles with each transfer that this node could not use."""
ASK_AGAIN_SECONDS_MAX: Final = 600.0
NO_NODE_AFTER_SECONDS: Final = 30.0
"""If the registry fails and no node offers the image for this long, the request fails."""
DAYS_UNUSED: Final = 7
"""An image that no release needs is removed this many days after the last task that needed it."""
RECEIVING_MAX: Final = 4
"""Images received at the same time; a further one replaces an abandoned one, or is refused."""
SAY_EVERY_SECONDS: Final = 3.0
"""The interval in which a task reports the progress of its image: each report is a Raft entry."""
NOT_PULLED: Final = "`pull_policy` is never: remove it, or send the image with `apply --from-here`"

Say = Callable[[str], None]
"""Tells users what a task waits for."""
log = Logger("images")


@dataclass(eq=False, slots=True)
class _Wait:
    """One task that waits for an image from another node."""

    pin: str
    task: TaskId
    over: asyncio.Event = field(default_factory=asyncio.Event)
    failure: str = ""
    """Why no node can send the image."""
    no_room: str = ""
    """Which disk of this node has no room for it."""
    asked_s: float = 0.0
    """When the image was last requested, or last arrived in vain."""
    pause_s: float = ASK_AGAIN_SECONDS
    """The wait before the next request."""
    problem: str = ""
    """Why the last transfer failed on this node."""


class Images:
    """Tracks waiting tasks, images in transfer, and requests to the servers."""

    def __init__(
        self,
        store: ImageStore | None,
        partials: Partials,
        wake: Callable[[], None],
        clock: Clock,
        days: int = DAYS_UNUSED,
    ) -> None:
        """Without *store* this machine has no images and no task waits for one. Images that no
        release needs are removed *days* after their last use."""
        self._store = store
        self._partials = partials
        self._wake = wake
        self._clock = clock
        self._receiving: dict[str, Receiving] = {}
        self._waits: list[_Wait] = []
        self._logins: dict[tuple[TaskId, str], asyncio.Future[bytes]] = {}
        self._registries = RegistryAnswers(self._put, clock)
        self._outbox: list[pb.AgentMessage] = []
        self._ledger = ImageLedger(partials.folder)
        self._tags = ReceivedTags(self._ledger, partials.folder)
        self._names = ReceivedNames(self._ledger, partials.folder, self._tags.pins_of)
        self._cleanup = store and ImageCleanup(store, self._ledger, clock, self._put, days)
        if self._cleanup:
            self._cleanup.further_names = self._names.further
        self._group = asyncio.TaskGroup()

    async def run(self) -> None:
        """Load received images into the engine, until cancelled."""
        async with self._group:
            if self._cleanup:
                cleanup = restart_on_failure("old images", self._cleanup.run, self._clock)
                self._group.create_task(cleanup, name="old images")
            if self._store is not None:
                note = partial(self._tags.note_all, self._store, self._clock)
                tags = restart_on_failure("received tags", note, self._clock)
                self._group.create_task(tags, name="received tags")
            await restart_on_failure("partial images", self._remove_partials, self._clock)

    async def _remove_partials(self) -> None:
        while True:
            await self._clock.sleep(LOOK_EVERY_SECONDS)
            self._partials.remove_abandoned(self._clock.now(), self._receiving)

    @property
    def store(self) -> ImageStore | None:
        """The images of this machine."""
        return self._store

    @property
    def folder(self) -> Path:
        """The folder for temporary archives; it may not exist yet."""
        return self._partials.folder

    async def have(self, assignment: Assignment, say: Say) -> None:
        """Provide the image of a task, unless the runtime can do so itself. Has no timeout. Raises
        RuntimeFailure."""
        if (store := self._store) is None:
            return
        container = assignment.spec.container
        exact = pinned_name(with_tag(container.image), container.image_digest)
        await self._tags.restore(store, container.image_digest)
        if await store.is_there(exact, assignment.spec.placement.platform):
            self._ledger.runs(container.image_digest, container.image, self._clock.now())
        elif container.pull_policy != "never" and not is_identity(container.image_digest):
            await self._pull(store, assignment, say)
        elif container.image_digest:
            await self._receive(assignment, say)
        brought = self._ledger.images.get(container.image_digest)
        if brought is not None and not brought.name:
            name = name_for(brought.pin, container.image)
            await store.tag(brought.pin, name)
            self._ledger.brought(brought.pin, name, self._clock.now())
        await self._tags.note(store, container.image_digest)

    async def _pull(self, store: ImageStore, assignment: Assignment, say: Say) -> None:
        """Pull the image from its registry, or a pinned one from another node. Raises
        RuntimeFailure."""
        container, environment = assignment.spec.container, assignment.replica.environment
        image, pin = with_tag(container.image), container.image_digest
        host = host_of(image)
        login, used = await self._login(assignment.task, host)
        say(f"pulling the image {image} from {host}")
        try:
            await store.pull(pinned_name(image, pin), assignment.spec.placement.platform, login)
        except asyncio.CancelledError:
            if pin:  # the pull outlives its task
                self._ledger.brought(pin, pinned_name(image, pin), self._clock.now())
            raise
        except RuntimeFailure as failure:
            self._make_room(0 if failure.no_room else None)
            if failure.temporary and not failure.image_missing:  # an error of the engine
                raise
            self._registries.heard(environment, host, used, failure)
            if not pin:
                raise
            await self._receive_instead(assignment, say, failure)
        else:
            self._registries.heard(environment, host, used)
            if pin:
                self._ledger.brought(pin, pinned_name(image, pin), self._clock.now())

    async def _fetch(self, store: ImageStore, question: pb.AskImage, found: pb.ImageFound) -> None:
        """Pull an image that a release is about to need. Raises RuntimeFailure, InvalidInput."""
        pin, image, environment = question.pin, question.fetch.image, question.fetch.environment
        if await store.identity(pin):
            return
        if not image:
            is_busy = any(one.is_open for one in self._receiving.values())
            found.lack = pb.LACK_RECEIVING if is_busy else pb.LACK_MISSING
            return
        login = read_login(question.login) if question.login else None
        exact, used = pinned_name(with_tag(image), pin), digest_of(question.login) if login else ""
        self._ledger.brought(pin, exact, self._clock.now())  # the pull outlives this session
        try:
            await store.pull(exact, question.platform, login)
        except RuntimeFailure as failure:
            self._make_room(0 if failure.no_room else None)
            if failure.image_missing or not failure.temporary:  # no error of the engine
                self._ledger.gone(pin)
                self._registries.heard(environment, host_of(image), used, failure)
                found.lack = pb.LACK_REGISTRY_AWAY if failure.temporary else pb.LACK_PULL_FAILED
            raise
        self._registries.heard(environment, host_of(image), used)

    def _make_room(self, free_bytes: int | None) -> None:
        if free_bytes is not None and self._cleanup:
            self._cleanup.make_room(free_bytes)

    # --- from other nodes ---------------------------------------------------------------------
    async def _receive_instead(
        self, assignment: Assignment, say: Say, failure: RuntimeFailure
    ) -> None:
        """Get an image from another node because its registry failed. Raises RuntimeFailure."""
        try:
            async with asyncio.timeout(NO_NODE_AFTER_SECONDS) as patience:
                await self._receive(assignment, say, patience)
        except (RuntimeFailure, TimeoutError) as error:
            if isinstance(error, RuntimeFailure) and not error.image_missing:
                raise  # there is no room for it
            failed = RuntimeFailure(
                f"{failure}; no other node has it",
                image_missing=failure.image_missing,
                temporary=failure.temporary,
            )
            raise (without_room(failed) if failure.no_room else failed) from failure

    async def _receive(
        self, assignment: Assignment, say: Say, patience: asyncio.Timeout | None = None
    ) -> None:
        """Wait until the image has arrived; *patience* limits the time without progress. Raises
        RuntimeFailure if no node has it, or if this one has no room: others may have."""
        container = assignment.spec.container
        wait = _Wait(container.image_digest, assignment.task)
        say(f"waiting for the image {container.image} from another node")
        self._waits.append(wait)
        self._ask(wait)
        try:
            while not await self._is_over(wait):
                coming = self._coming(wait.pin)
                if coming is not None and coming.is_open:
                    say(coming.words)
                    wait.asked_s = self._clock.monotonic()
                    if patience is not None:
                        now_s = asyncio.get_running_loop().time()
                        patience.reschedule(now_s + NO_NODE_AFTER_SECONDS)
                elif self._clock.monotonic() - wait.asked_s >= wait.pause_s:
                    self._ask(wait)
                elif wait.problem:
                    say(f"the image {container.image} did not arrive, retrying: {wait.problem}")
        finally:
            self._waits.remove(wait)
        if wait.no_room:
            raise without_room(RuntimeFailure(wait.no_room))
        if wait.failure:
            raise _unavailable(container, wait.failure)

    def _coming(self, pin: str) -> Receiving | None:
        return next((one for one in self._receiving.values() if one.wanted_as == pin), None)

    async def _is_over(self, wait: _Wait) -> bool:
        try:
            async with asyncio.timeout(SAY_EVERY_SECONDS):
                await wait.over.wait()
        except TimeoutError:
            return False
        return True

    def receive(self, wanted: pb.StartReceiveImage) -> Receiving:
        """Receive an image from another node and resume where the last transfer ended. Raises
        RuntimeFailure if that is not possible now."""
        if self._store is None:
            raise RuntimeFailure("this machine has no images")
        if not is_identity(wanted.pin):
            raise RuntimeFailure(f"{wanted.pin[:80]!r} is not an image digest")
        coming = self._receiving.get(wanted.pin)
        if coming is None:
            others = self._receiving.values()
            if len(others) >= RECEIVING_MAX and not any(one.give_way() for one in others):
                raise RuntimeFailure(f"this node already receives {RECEIVING_MAX} images")
            coming = Receiving(wanted, self._store, self._partials, self._clock)
            self._receiving[wanted.pin] = coming
            self._group.create_task(self._take_in(coming), name=f"image {wanted.image}")
        coming.begin(str(getattr(wanted, "from")))
        return coming

    async def _take_in(self, coming: Receiving) -> None:
        try:
            await coming.run()
        finally:
            del self._receiving[coming.pin]
        self._make_room(coming.engine_needs)
        if coming.is_loaded:
            self._ledger.brought(coming.wanted_as, coming.name, self._clock.now())
        for wait in [wait for wait in self._waits if wait.pin == coming.wanted_as]:
            if coming.is_loaded or coming.lacks_room:
                wait.no_room = coming.failure
                wait.over.set()
            elif coming.is_outdated:
                self._ask(wait)
            else:  # the next transfer may fail in the same way
                wait.asked_s, wait.problem = self._clock.monotonic(), coming.failure
                wait.pause_s = min(2 * wait.pause_s, ASK_AGAIN_SECONDS_MAX)

    # --- questions to the servers and their answers --------------------------------------------
    def questions(self) -> list[pb.AgentMessage]:
        """The next messages for the server; they count as sent."""
        told, self._outbox = self._outbox, []
        return told

    def restart(self) -> None:
        """Request everything again: a new session knows nothing of earlier requests."""
        self._outbox.clear()
        self._registries.repeat()
        for wait in self._waits:
            self._ask(wait)
        for task, host in self._logins:
            self._put(pb.AgentMessage(need_login=pb.NeedLogin(task=task, host=host)))

    def take(self, message: pb.ServerMessage) -> None:
        """Accept a server's answer."""
        match message.WhichOneof("message"):
            case "login":
                login = message.login
                answer = self._logins.get((TaskId(login.task), login.host))
                if answer is not None and not answer.done():
                    answer.set_result(login.content)
            case "no_image":
                for wait in self._waits:
                    if wait.pin == message.no_image.pin:
                        wait.failure = message.no_image.why
                        wait.over.set()
            case "unneeded_images":
                if self._cleanup:
                    told = message.unneeded_images
                    self._cleanup.answered(told.pins, told.spare)
            case _:
                return

    async def answer(self, question: pb.AskImage) -> None:
        """Tell the server what this machine knows of an image."""
        found = pb.ImageFound(question=question.question)
        try:
            if self._store is not None:
                await self._look(self._store, question, found)
        except RuntimeFailure as failure:
            found.why = str(failure)
        except InvalidInput as error:
            found.why = error.message
        if found.pin:  # a release that no server knows yet may be about to use it
            self._ledger.needed(found.pin, self._clock.now())
        self._put(pb.AgentMessage(image_found=found))

    async def _look(self, store: ImageStore, question: pb.AskImage, found: pb.ImageFound) -> None:
        await self._tags.restore(store, question.pin)
        if question.HasField("fetch"):
            await self._fetch(store, question, found)
        if question.pin:
            if identity := await store.identity(question.pin):
                found.pin, found.identity = question.pin, identity
                await self._names.give(store, question.pin, question.image)
            elif is_identity(question.pin):
                found.partial_bytes = self._partials.size(question.pin)
                found.free_bytes = self._partials.free_bytes()
        elif question.registry:
            login = read_login(question.login) if question.login else None
            found.pin = await store.in_registry(question.image, login)
        else:
            found.pin, found.platform = await store.find(question.image, question.platform)
            found.received = self._names.is_given(found.pin, question.image)
        if question.image and is_identity(found.pin):  # its first task may start much later
            await store.reserve(found.pin, question.image)

    async def _login(self, task: TaskId, host: str) -> tuple[Login | None, str]:
        """The credentials for the registry, and their digest. Waits until a server answers. Raises
        RuntimeFailure."""
        key = task, host
        answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._logins[key] = answer
        try:
            while not answer.done():
                self._put(pb.AgentMessage(need_login=pb.NeedLogin(task=task, host=host)))
                await asyncio.wait({answer}, timeout=ASK_AGAIN_SECONDS)
            content = answer.result()
        finally:
            del self._logins[key]
        try:
            return (read_login(content), digest_of(content)) if content else (None, "")
        except InvalidInput as error:
            raise RuntimeFailure(f"{host}: {error.message}", image_missing=True) from None

    def _ask(self, wait: _Wait) -> None:
        wait.asked_s = self._clock.monotonic()
        self._put(pb.AgentMessage(need_image=pb.NeedImage(pin=wait.pin, task=wait.task)))

    def _put(self, message: pb.AgentMessage) -> None:
        self._outbox.append(message)
        self._wake()


def _unavailable(container: ContainerSpec, why: str) -> RuntimeFailure:
    """The failure of a task whose image no node can send."""
    pin = container.image_digest
    name = f"{container.image} ({short(pin)})"
    message = f"the image {name} is not on this node and not available elsewhere: {why}"
    if container.pull_policy == "never" and not is_identity(pin):
        message += f"; {NOT_PULLED}"
    return RuntimeFailure(message, image_missing=True)
