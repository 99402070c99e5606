"""Manages the images of an engine: pulls them as the service requires, and reads their
configuration."""

import asyncio
import json
import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import takewhile
from posixpath import join
from typing import Any, Final, cast

import docker.errors

from agent.runtime.base import RuntimeFailure
from agent.runtime.containers.engine import ARCHIVE_SECONDS_MAX, Engine, closing, refusal
from agent.runtime.containers.host_config import exposed_ports
from agent.runtime.containers.image_config import ImageConfigs, lacks_content
from agent.runtime.containers.image_flushes import ImageFlushes
from agent.runtime.containers.image_folder import image_folder
from agent.runtime.containers.image_health import healthcheck_of
from agent.runtime.containers.image_tags import NEXT, ImageTags, base_name, protects
from agent.runtime.containers.logins import LOOKUP_HELPER_SECONDS, Logins
from agent.runtime.containers.pulls import Pulls, error_in
from orb.images import (
    RECEIVED,
    Login,
    digest_in,
    full_name,
    is_identity,
    is_same_name,
    pinned_name,
    platform_of,
    received_name,
    registry_pins,
    repository_of,
    short,
    with_tag,
)
from orb.spec import DEFAULT_ENVIRONMENT, ContainerSpec, Healthcheck, TaskSpec
from orb.validate.container import plain_target

CONTAINERD: Final = "io.containerd.snapshotter"
"""Shows in the engine's status that containerd stores its images."""
COMPARED_MAX: Final = 1_000
"""Images whose layers are compared to find common ones; the newest are used."""
ORIGIN_SECONDS_MAX: Final = 12
"""A registry that is silent for this long lacks a local image: the servers wait for the answer."""
_LOADED: Final = re.compile(r"Loaded image(?: ID)?: (\S+)")
READ_BYTES: Final = 256 * 1024
"""Bytes of an archive that are read at a time."""
WITHOUT_LAYERS: Final = (
    "the sender's Docker Engine has exported it without layers; use a registry, or build it with "
    "buildx"
)


@dataclass(frozen=True, slots=True)
class OfImage:
    """The settings that a container inherits from its image."""

    healthcheck: Healthcheck | None = None
    stop_signal: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    program: tuple[Sequence[str], Sequence[str]] = ((), ())
    """The entrypoint and the command."""

    def port_of(self, container: Mapping[str, Any]) -> int | None:
        """The first TCP port that the image exposes, if the container with this configuration runs
        the program of the image, perhaps with more arguments. Another program, such as a worker,
        may not use the port."""
        entrypoint, command = container.get("Entrypoint") or [], container.get("Cmd") or []
        usual = list(self.program[1])
        is_longer = bool(usual) and command[: len(usual)] == usual
        is_own = command == usual or is_longer or "".join(command[:1]).startswith("-")
        if entrypoint != list(self.program[0]) or not is_own:
            return None
        return min((port for port, kind in exposed_ports(container) if kind == "tcp"), default=None)


class Images:
    """The images of one engine."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._brought: dict[str, OfImage] = {}
        """The settings of images, which never change; dropped when no container uses the image."""
        self._tags = ImageTags(engine, self)
        self._configs = ImageConfigs(engine)
        self._logins = Logins()
        self._pulls = Pulls(engine, self._logins)
        self._flushes = ImageFlushes(self.folders)

    async def have(
        self, spec: TaskSpec, environment: str = DEFAULT_ENVIRONMENT, service: str = ""
    ) -> None:
        """Ensure that the image exists here, for the requested platform. Raises RuntimeFailure."""
        container, platform = spec.container, spec.placement.platform
        image, pin = with_tag(container.image), container.image_digest
        if pin:
            await self._have_pinned(image, pin, platform, container.pull_policy)
            await self._tags.protect(image, pin, environment, service)
            return
        there = await self.is_there(image, platform)
        if container.pull_policy == "never" and not there:
            raise _missing(image, "`pull_policy` is never")
        if container.pull_policy == "always" or not there:
            await self.pull(image, platform)

    async def _have_pinned(self, image: str, pin: str, platform: str, policy: str) -> None:
        """Ensure that exactly this digest exists, whatever the name refers to now."""
        exact = pinned_name(image, pin)
        if await self.is_there(exact, platform):
            return
        if is_identity(pin):
            raise _missing(f"{image} ({short(pin)})", "it is in no registry")
        if policy == "never":
            raise _missing(exact, "`pull_policy` is never")
        await self.pull(exact, platform)

    async def reserve(self, identity: str, image: str) -> None:
        """Keep the image if a build takes its name, which deletes it in the containerd image store.
        An image whose last tag is moved stays there until a prune, so one tag for each name is
        enough."""
        with suppress(RuntimeFailure):  # a release can run without it
            if await self._has_containerd_store():
                await self.tag(identity, base_name(with_tag(image)) + NEXT)

    async def _has_containerd_store(self) -> bool:
        api = await self._engine.connect()
        return CONTAINERD in str((await self._engine.read(api.info)).get("DriverStatus"))

    async def name_of(self, container: ContainerSpec) -> str:
        """The image reference of a container: the readable name if it refers to this digest."""
        name, pin = with_tag(container.image), container.image_digest
        if is_identity(pin):
            found, identity = await self._inspect_named(name), await self.identity(pin)
            return name if found is not None and found["Id"] == identity else identity or pin
        exact = pinned_name(name, pin)
        if digest_in(exact) and await self._inspect_named(exact) is None:
            return received_name(exact)
        return exact

    async def find(self, image: str, platform: str) -> tuple[str, str]:
        """The digest of a local image, and its platform. Raises RuntimeFailure."""
        if (found := await self._inspect(with_tag(image))) is None:
            return "", ""
        theirs = platform_of(found["Os"], found["Architecture"])
        if platform and theirs not in {"", platform}:
            return "", ""
        identity = str(found["Id"])
        for pin in registry_pins(image, found.get("RepoDigests") or ()):
            # Some engines assign such a digest to images that were built here and are in no
            # registry.
            if pin.partition("@")[2] != identity or await self._is_in_registry(pin):
                return pin, theirs
        return identity, theirs

    async def in_registry(self, image: str, login: Login | None) -> str:
        """The registry's current digest for that name. Raises RuntimeFailure."""
        api = await self._engine.pulls()
        ask: Callable[..., Mapping[str, Any]] = api.inspect_distribution

        def look_up() -> Mapping[str, Any]:
            with self._logins.attempt(image, login, LOOKUP_HELPER_SECONDS) as auth:
                return ask(with_tag(image), auth)

        try:
            found = await self._engine.look_up(look_up)
        except docker.errors.NotFound as missing:
            raise RuntimeFailure(str(missing.explanation), image_missing=True) from missing
        return f"{repository_of(image)}@{found['Descriptor']['digest']}"

    async def _is_in_registry(self, image: str) -> bool:
        with suppress(RuntimeFailure, TimeoutError):
            async with asyncio.timeout(ORIGIN_SECONDS_MAX):
                return bool(await self.in_registry(image, None))
        return False

    async def size(self, identity: str) -> int:
        """The approximate size of its archive in bytes. Raises RuntimeFailure."""
        found = await self._inspect(identity)
        return 0 if found is None else int(found.get("Size") or 0)

    async def layers(self, identity: str) -> Sequence[str]:
        """The digests of its layers, the lowest first. Raises RuntimeFailure."""
        found = await self._inspect(identity)
        return () if found is None else _layers(found)

    async def held_layers(self, layers: Sequence[str]) -> int:
        """How many of the lowest of these layers exist here. Raises RuntimeFailure."""
        if await self._has_containerd_store():
            return 0  # it stores layers differently, and needs complete archives
        api = await self._engine.connect()
        listed = await self._engine.read(api.images, all=True)
        known = sorted(listed, key=lambda each: -int(each["Created"]))[:COMPARED_MAX]
        found = await asyncio.gather(*(self._inspect(str(each["Id"])) for each in known))
        return max((_common(layers, _layers(each)) for each in found if each), default=0)

    async def save(self, identity: str) -> AsyncGenerator[bytes]:
        """The archive of the image: the same bytes each time. Raises RuntimeFailure."""
        reader, writer = await self._engine.open(
            "GET", "/images/get", {"names": identity}, None, ARCHIVE_SECONDS_MAX
        )
        async with closing(writer):
            try:
                while block := await reader.read(READ_BYTES):
                    yield block
            except OSError as error:
                why = f"the Docker Engine closed the connection: {error}"
                raise RuntimeFailure(why, temporary=True) from error

    async def load(self, archive: AsyncIterator[bytes]) -> Sequence[str]:
        """Load an archive while it arrives; return the engine's IDs of its images. Raises
        RuntimeFailure."""
        answer = await self._engine.upload("/images/load?quiet=1", archive)
        said = ""
        for line in answer.splitlines():
            if line.startswith(b"{"):
                step = json.loads(line)
                if error := error_in(step):
                    raise refusal(error)
                said += str(step.get("stream", ""))
        loaded = tuple(dict.fromkeys(_LOADED.findall(said)))
        for identity in loaded:
            # The containerd store takes an archive without content. Nothing would replace such an
            # image later, as it counts as present.
            if lacks_content(await self._inspect_named(identity) or {}):
                await self.remove(identity, "")
                raise RuntimeFailure(WITHOUT_LAYERS)
        await self._flushes.begin()
        return loaded

    async def tag(self, identity: str, image: str) -> None:
        """Make the name refer to this image. Raises RuntimeFailure."""
        api = await self._engine.connect()
        identity = await self.identity(identity) or identity
        repository = repository_of(image)
        tag = with_tag(image)[len(repository) + 1 :]
        try:
            await self._engine.change(api.tag, identity, repository, tag, force=True)
        except docker.errors.NotFound as missing:
            raise RuntimeFailure(str(missing.explanation), image_missing=True) from missing

    async def remove(self, pin: str, *names: str) -> bool:
        """Remove the names that Orb has given an image, and its own tags. The image is deleted too
        unless it has other names; return whether it was.

        Raises RuntimeFailure, also while a container uses the image.
        """
        if (found := await self._inspect(pin)) is None:
            return False
        # The containerd store lists the digest of a pull among the tags.
        tags = [tag for tag in found.get("RepoTags") or () if not digest_in(tag)]
        identity = str(found["Id"])
        api = await self._engine.connect()
        made = {"ancestor": identity}
        if await self._engine.read(api.containers, all=True, limit=1, filters=made):
            raise RuntimeFailure("a container is made of it")
        ours = [t for t in tags if _is_ours(t, pin) or any(is_same_name(t, one) for one in names)]
        if len(ours) == len(tags):
            digests, own = found.get("RepoDigests") or (), {*map(full_name, (pin, *names, *tags))}
            ours += [one for one in digests if full_name(one) in own]
            ours = ours or ([] if digests else [identity])
        for reference in ours:
            with suppress(docker.errors.NotFound):  # already removed with the previous one
                await self._engine.change(api.remove_image, reference)
        return await self._inspect_named(identity) is None

    async def folders(self) -> tuple[str, str]:
        """The folder of the images, and that of the engine's other data. Raises RuntimeFailure."""
        api = await self._engine.connect()
        info = await self._engine.read(api.info)
        root, is_apart = str(info["DockerRootDir"]), CONTAINERD in str(info.get("DriverStatus"))
        return image_folder(root, info["Driver"]) if is_apart else root, root

    async def identity(self, image: str) -> str:
        """The engine's ID of the image; empty if it does not exist. Raises RuntimeFailure."""
        found = await self._inspect(image)
        return "" if found is None else str(found["Id"])

    async def _inspect(self, image: str) -> Mapping[str, Any] | None:
        found = await self._inspect_named(image)
        if found is None and (digest_in(image) or is_identity(image)):
            return await self._inspect_named(received_name(image))
        return found

    async def _inspect_named(self, image: str) -> Mapping[str, Any] | None:
        api = await self._engine.connect()
        try:
            return cast("Mapping[str, Any]", await self._engine.read(api.inspect_image, image))
        except docker.errors.NotFound:
            return None

    async def brings(self, image: str) -> OfImage:
        """The settings of the image with that ID; empty if it is gone."""
        if image not in self._brought:
            if (found := await self._inspect(image)) is None:
                return OfImage()
            try:
                config = await self._configs.of(found)
            except RuntimeFailure as failure:
                if failure.temporary:
                    raise
                return OfImage()  # a full disk must not keep containers from being stopped
            self._brought[image] = OfImage(
                healthcheck_of(config.get("Healthcheck") or {}),
                config.get("StopSignal") or "",
                config.get("Labels") or {},
                (config.get("Entrypoint") or (), config.get("Cmd") or ()),
            )
        return self._brought[image]

    async def exposed(self, container: ContainerSpec) -> tuple[str, ...]:
        """The ports that an image exposes: `80/tcp`. Empty if it is gone."""
        found = exposed_ports(await self._config(container))
        return tuple(f"{port}/{kind}" for port, kind in sorted(found))

    async def volumes(self, container: ContainerSpec) -> tuple[str, ...]:
        """The folders that an image declares as volumes: `VOLUME data/` means `/data`."""
        folders = (await self._config(container)).get("Volumes") or ()
        return tuple(sorted({plain_target(join("/", folder)) for folder in folders}))

    async def _config(self, container: ContainerSpec) -> Mapping[str, Any]:
        """The image's configuration for containers."""
        return await self._configs.of(await self._inspect(await self.name_of(container)) or {})

    def keep(self, used: Iterable[str]) -> None:
        """Drop the settings of all other images."""
        known = frozenset(used)
        self._brought = {key: value for key, value in self._brought.items() if key in known}

    async def is_there(self, image: str, platform: str) -> bool:
        """Whether the engine has the image for that platform."""
        if (found := await self._inspect(image)) is None:
            return False
        return not platform or platform_of(found["Os"], found["Architecture"]) in {"", platform}

    async def pull(self, image: str, platform: str, login: Login | None = None) -> None:
        """Pull the image. Raises RuntimeFailure."""
        await self._pulls.pull(image, platform, login)
        await self._flushes.begin()

    async def close(self) -> None:
        """Give up the pulls that are under way."""
        await self._pulls.close()


def _is_ours(tag: str, pin: str) -> bool:
    """Whether Orb has given the tag for that pin. One image may be an old digest of a registry and
    also the ID that `undo` needs."""
    return protects(tag, pin) or tag.rpartition(":")[2].startswith(RECEIVED)


def _layers(found: Mapping[str, Any]) -> Sequence[str]:
    return tuple((found.get("RootFS") or {}).get("Layers") or ())


def _common(first: Sequence[str], second: Sequence[str]) -> int:
    """The number of equal layers from the beginning."""
    return sum(
        1 for _ in takewhile(lambda pair: pair[0] == pair[1], zip(first, second, strict=False))
    )


def _missing(image: str, why: str) -> RuntimeFailure:
    return RuntimeFailure(f"the image {image} is not on this node, and {why}", image_missing=True)
