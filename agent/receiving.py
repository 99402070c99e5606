"""Receives one image: writes its parts to disk and loads them into the engine at the same time."""

import asyncio
from collections.abc import Sequence
from contextlib import aclosing, suppress
from typing import Final

from agent.partials import Partial, Partials
from agent.runtime.base import ImageStore, RuntimeFailure
from orb.clock import Clock
from orb.concurrency import run_until_first_ends
from orb.image_archive import digests_in
from orb.images import is_identity, received_name, repository_of, short, with_tag
from orb.logs import Logger
from orb.v1 import agent_pb2 as pb
from orb.v1 import types_pb2

ROOM_LEFT_BYTES: Final = 256 * 1024 * 1024
"""The free space that must remain on every disk that an image uses."""
OPTIONAL_ROOM_LEFT_BYTES: Final = 2 * 1024**3
"""The same for a copy that nothing waits for. Databases may need that room."""
ENGINE_COPIES: Final = 2
"""An engine unpacks an archive before it stores the layers, so it needs this many times its
size."""
IDLE_SECONDS_MAX: Final = 600.0
"""Without new data for this long, the transfer into the engine ends; the received data stay on
disk."""
IDLE_LOOK_SECONDS: Final = 5.0
ABANDONED: Final = "the rest of it is not being sent"
OUTDATED: Final = "the received part belongs to another archive: the transfer restarts"

log = Logger("images")


def name_for(pin: str, image: str) -> str:
    """The name of a received image. An ID in the manifest cannot become a tag."""
    has_tag = is_identity(pin) and repository_of(image) != "sha256"
    return with_tag(image) if has_tag else received_name(pin)


class Receiving:
    """One image transfer. It may outlive a stream or a server, as long as more data can be
    expected."""

    def __init__(
        self,
        wanted: pb.StartReceiveImage,
        store: ImageStore,
        partials: Partials,
        clock: Clock,
    ) -> None:
        self.pin = wanted.pin
        self.registry_pin = wanted.registry_pin
        """The digest that was requested, if the sender's engine uses another one."""
        self.is_loaded = False
        """Whether the engine has the image."""
        self.is_open = False
        """Whether a stream is sending data."""
        self.failure = ""
        """Why the image cannot be received."""
        self.is_outdated = False
        """Whether the received part belongs to another archive, so that it was deleted."""
        self.lacks_room = False
        """Whether a disk of this node has no room for the image, or takes no new file."""
        self.engine_needs: int | None = None
        """If it is the engine's disk: the free bytes that the image needs there; 0 if unknown."""
        self.over = asyncio.Event()
        """Set once the image is loaded or has failed."""
        self._image = wanted.image
        self._is_early, self._is_optional = wanted.is_early, wanted.is_optional
        self._source = ""
        self._store = store
        self._partials = partials
        self._clock = clock
        self._heard_s = clock.monotonic()
        self._size = 0
        self._resumed = 0
        """The offset at which the last stream resumed."""
        self._partial: Partial | None = None
        self._ready = asyncio.Event()
        self._unusable: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        """Why this node cannot take what the stream offers."""

    # --- the side of the engine ---------------------------------------------------------------
    async def run(self) -> None:
        """Load the arriving data into the engine until the image is complete or has failed."""
        try:
            self._partial = self._partials.open(self.pin)
        except OSError as error:
            self.lacks_room = True
            self._fail(f"the agent cannot create a file for the image {self._image}: {error}")
            return
        self._ready.set()
        try:
            load = self._load(self._partial)
            await run_until_first_ends(
                load, self._until_idle(), self._until_unusable(self._partial)
            )
        except RuntimeFailure as failure:
            if not failure.temporary:  # the engine has rejected the data
                with suppress(OSError):
                    self._partial.clear()
            self.lacks_room = failure.no_room
            self.engine_needs = 0 if failure.no_room else None
            self._fail(str(failure))
        except OSError as error:
            self._fail(f"the disk does not give it back: {error}")
        except Exception as error:  # noqa: BLE001 - the agent must go on
            log.failure("an image met an unexpected error", error, image=self._image)
            self._fail(f"unexpected error in the agent: {error}")
        finally:
            self._partial.close()
            if self.is_loaded:
                with suppress(OSError):  # a read-only disk: `Partials` removes it later
                    self._partial.remove()
            self.over.set()

    async def _load(self, partial: Partial) -> None:
        async with aclosing(partial.read()) as archive:
            loaded = await self._store.load(archive)
        if not await self._store.is_there(self.pin, ""):
            await self._name_other(partial, loaded)
        if self.registry_pin or self._is_optional:  # a prune removes images without a tag
            await self._store.tag(self.pin, received_name(self.wanted_as))
        if is_identity(self.wanted_as) and self.name:
            await self._store.tag(self.pin, self.name)
            await self._store.reserve(self.pin, self.name)
        self.is_loaded = True
        log.info(
            "an image was received",
            image=self._image,
            source=self._source,
            bytes=self._size,
            resumed=self._resumed,
        )

    async def _name_other(self, partial: Partial, loaded: Sequence[str]) -> None:
        """Tag the image so that it is found by its requested digest if this engine identifies it
        differently: some use the digest of the configuration, others that of the manifest. Raises
        RuntimeFailure."""

        def digests() -> frozenset[str]:
            with partial.path.open("rb") as file:
                return digests_in(file)

        if len(loaded) != 1 or self.pin not in await asyncio.to_thread(digests):
            raise RuntimeFailure(f"what came is not {short(self.pin)}")
        await self._store.tag(loaded[0], received_name(self.pin))

    async def _until_idle(self) -> None:
        while self.is_open or self._clock.monotonic() - self._heard_s < IDLE_SECONDS_MAX:
            await self._clock.sleep(IDLE_LOOK_SECONDS)
        self._fail(ABANDONED)

    async def _until_unusable(self, partial: Partial) -> None:
        why = await self._unusable
        if self.is_outdated:
            partial.clear()
        self._fail(why)

    def _fail(self, why: str) -> None:
        self.failure = self.failure or why
        self.over.set()
        log.warning("an image was not received", image=self._image, why=self.failure)

    # --- the side of the stream ---------------------------------------------------------------
    def begin(self, source: str) -> None:
        """Attach a stream. Raises RuntimeFailure if another one is attached."""
        if self.is_open:
            raise RuntimeFailure(f"{self._image} is already being received from {self._source}")
        self.is_open, self._source = True, source

    def leave(self) -> None:
        """Detach the stream, which has ended normally or with an error."""
        self.is_open = False
        self._heard_s = self._clock.monotonic()

    def give_way(self) -> bool:
        """End the transfer if it only waits for a stream; return whether it did. The received data
        stay on disk."""
        is_complete = self._partial is not None and self._partial.complete
        if self.is_open or is_complete or self._unusable.done():
            return False
        self._unusable.set_result(ABANDONED)
        return True

    async def wish(self, layers: Sequence[str]) -> types_pb2.ImageWish:
        """The offset to resume at, and the layers that are not needed. Raises RuntimeFailure,
        OSError."""
        partial = await self._opened()
        wish = types_pb2.ImageWish(held_layers=await self._store.held_layers(layers))
        digest = await partial.digest()  # it waits for the last write of a broken stream
        if partial.written:
            wish.offset, wish.sha256 = partial.written, digest
        return wish

    async def head(self, head: types_pb2.ImageHead) -> None:
        """Accept the offset at which the data begin. Raises RuntimeFailure if there is no room."""
        partial = await self._opened()
        self.is_outdated = head.offset != partial.written
        if self.is_outdated:
            await self._refuse(OUTDATED)
        self._size, self._resumed = head.size_bytes, head.offset
        if why := await self._missing_room(head.size_bytes - partial.written, head.size_bytes):
            self.lacks_room = not self._is_optional
            await self._refuse(why)

    async def _refuse(self, why: str) -> None:
        """End the transfer, not only its stream. Raises RuntimeFailure."""
        if not self._unusable.done():
            self._unusable.set_result(why)
        await self.over.wait()
        raise RuntimeFailure(why, temporary=True)

    async def write(self, data: bytes) -> None:
        """Append data. Raises RuntimeFailure, OSError."""
        await (await self._opened()).write(data)

    async def end(self, size_bytes: int) -> None:
        """Mark the image as complete. Raises RuntimeFailure if data are missing."""
        partial = await self._opened()
        if partial.written != size_bytes:
            raise RuntimeFailure(f"{partial.written} of {size_bytes} bytes were received")
        self._size = size_bytes
        partial.end()

    @property
    def wanted_as(self) -> str:
        """The digest that tasks wait for."""
        return self.registry_pin or self.pin

    @property
    def name(self) -> str:
        """The name of the image in this engine; empty if it must not take its name yet."""
        wanted = self.wanted_as
        return "" if self._is_early and is_identity(wanted) else name_for(wanted, self._image)

    @property
    def received(self) -> int:
        """Bytes received so far."""
        return 0 if self._partial is None else self._partial.written

    @property
    def words(self) -> str:
        """The progress as text for users."""
        if self._partial is not None and self._partial.complete:
            return f"unpacking the image {self._image}"
        share = min(99, 100 * self.received // self._size) if self._size else 0
        return f"receiving image {self._image} from {self._source}: {share} %"

    async def _opened(self) -> Partial:
        if self._partial is None:
            await run_until_first_ends(self._ready.wait(), self.over.wait())
        if self._partial is None or self.over.is_set():
            raise RuntimeFailure(self.failure or "it is over", temporary=True)
        return self._partial

    async def _missing_room(self, missing: int, whole: int) -> str:
        """Which disk has no room for the image; empty if all have."""
        root, _ = await self._store.folders()
        for_engine = ENGINE_COPIES * whole
        shared = self._partials.are_on_the_disk_of(root)
        left = OPTIONAL_ROOM_LEFT_BYTES if self._is_optional else ROOM_LEFT_BYTES
        for folder, more in (("", missing + (for_engine if shared else 0)), (root, for_engine)):
            free, needed = self._partials.free_bytes(folder), more + left
            if 0 <= free < needed:
                self.engine_needs = needed if (folder or shared) and not self._is_optional else None
                return (
                    f"the image {self._image} needs {needed >> 20} MiB of free space on the disk of"
                    f" {folder or 'the agent'}, which has {free >> 20} MiB"
                )
        return ""
